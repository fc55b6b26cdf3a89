//! Pure: what the nodes have said of their commands.

use bytes::Bytes;
use shoal_proto::wire::commands::v1::{Command, command::FirstKey};
use std::collections::BTreeMap;

pub(crate) struct Table(BTreeMap<Vec<u8>, Command>);

impl Table {
    pub(super) fn new(rows: Vec<Command>) -> Self {
        Self(rows.into_iter().map(|row| (row.name.clone().into(), row)).collect())
    }

    /// The row of a command, or of its subcommand.
    pub(super) fn find(&self, arguments: &[Bytes]) -> Option<&Command> {
        let row = |words| self.0.get(&arguments.get(..words)?.join(&b'|').to_ascii_uppercase());
        row(2).or_else(|| row(1))
    }
}

pub(super) fn first_key<'a>(row: &Command, arguments: &'a [Bytes]) -> Option<&'a Bytes> {
    match row.first_key? {
        FirstKey::At(place) => arguments.get(place as usize),
        FirstKey::CountedAt(place) => {
            let (count, keys) = arguments.get(place as usize..)?.split_first()?;
            keys.get(..str::from_utf8(count).ok()?.parse().ok()?)?.first()
        }
        FirstKey::StreamsFrom(place) => {
            arguments.iter().skip(place as usize).skip_while(|it| !it.eq_ignore_ascii_case(b"STREAMS")).nth(1)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_key_is_found_wherever_it_stands() {
        let rows = [
            ("GET", FirstKey::At(1)),
            ("XINFO|STREAM", FirstKey::At(2)),
            ("EVAL", FirstKey::CountedAt(2)),
            ("XREADGROUP", FirstKey::StreamsFrom(4)),
        ];
        let table = Table::new(
            rows.map(|(name, key)| Command { name: name.into(), first_key: Some(key), ..Command::default() })
                .into(),
        );
        let key = |line: &'static str| {
            let arguments = Vec::from_iter(line.split_whitespace().map(Bytes::from));
            first_key(table.find(&arguments)?, &arguments).cloned()
        };
        for line in [
            "get k",
            "XInfo stream k",
            "EVAL text 2 k other 1",
            "XREADGROUP GROUP streams me NOACK streams k >",
        ] {
            assert_eq!(key(line), Some("k".into()), "{line}");
        }
        for line in ["", "GET", "NEW k", "EVAL text 0 k", "EVAL text 2 k", "EVAL text -1 k"] {
            assert_eq!(key(line), None, "{line}");
        }
    }
}
