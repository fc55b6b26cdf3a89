//! The commands of the Sentinel port, as `COMMAND` lists them.

use crate::resp::{
    command::CommandError,
    wire::{request::Request, writer::Writer},
};
use shoal_commands::is;

/// A name and its arity. A negative one is the least number of words.
type Row = (&'static str, i64);

const ROWS: [Row; 14] = [
    ("auth", -2),
    ("client", -2),
    ("command", -1),
    ("echo", 2),
    ("hello", -1),
    ("info", -1),
    ("ping", -1),
    ("psubscribe", -2),
    ("punsubscribe", -1),
    ("quit", -1),
    ("role", 1),
    ("sentinel", -2),
    ("subscribe", -2),
    ("unsubscribe", -1),
];

pub(super) fn find(name: &[u8]) -> Option<Row> {
    ROWS.into_iter().find(|row| is(name, row.0))
}

/// `COMMAND [COUNT | LIST | INFO [name ...]]`
pub(super) fn describe(request: &Request, writer: &mut Writer<'_>) -> Result<(), CommandError> {
    match (&request.argument(1).to_ascii_uppercase()[..], request.len()) {
        (_, 1) | (b"INFO", 2) => write_rows(ROWS.map(Some).into_iter(), writer),
        (b"INFO", _) => write_rows(request.arguments().skip(2).map(find), writer),
        (b"COUNT", 2) => writer.integer(ROWS.len() as i64),
        (b"LIST", 2) => {
            writer.array(ROWS.len());
            ROWS.iter().for_each(|(name, _)| writer.bulk(name.as_bytes()));
        }
        _ => return Err(CommandError::subcommand("COMMAND", request)),
    }
    Ok(())
}

/// The six fields that every version of Redis has. None of these commands has flags or keys.
fn write_rows(rows: impl ExactSizeIterator<Item = Option<Row>>, writer: &mut Writer<'_>) {
    writer.array(rows.len());
    for row in rows {
        let Some((name, arity)) = row else {
            writer.null_array();
            continue;
        };
        writer.array(6);
        writer.bulk(name.as_bytes());
        writer.integer(arity);
        writer.set(0);
        (0..3).for_each(|_| writer.integer(0));
    }
}
