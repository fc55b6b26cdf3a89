use super::units::{ByteSize, HostName, HostPort, LogFilter, LogFormat, Name, PipelineOrder};
use shoal_node::{
    config::OnLoss,
    rdb::Format,
    store::{Codec, MemoryPolicy},
};
use shoal_proto::types::{Consistency, Database, EventClasses, NodeId};
use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, str::FromStr, time::Duration};

/// A value that is read from text wherever it stands, so that `replicas = 3`, `SHOAL_REPLICAS=3` and `--replicas 3`
/// go the same way and fail with the same words.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Text<T>(pub(crate) T);

/// What can be read from the text of a setting.
pub(crate) trait FromText: Sized {
    /// Reads the value; the error says what was expected.
    fn from_text(text: &str) -> Result<Self, String>;
}

/// Reads the value of a flag that is no setting.
pub(crate) fn read<T: FromText>(text: &str) -> Result<T, String> {
    T::from_text(text)
}

/// Reads settings, and goes on after a fault, so that all faults are reported at once.
pub(super) struct Reader<'a> {
    /// The text of a setting; `None` for a table.
    text_of: &'a dyn Fn(&str) -> Option<String>,
    /// What was expected, by setting.
    pub(super) faults: BTreeMap<&'static str, String>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(text_of: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { text_of, faults: BTreeMap::new() }
    }

    /// The value of a setting, or its `default` after a fault.
    pub(super) fn read<T: FromText>(&mut self, name: &'static str, default: &str) -> Text<T> {
        let read = match (self.text_of)(name) {
            Some(text) => T::from_text(text.trim()),
            None => Err("expected a value or a list".into()),
        };
        Text(read.unwrap_or_else(|why| {
            self.faults.insert(name, why);
            T::from_text(default).expect("every start reads the defaults")
        }))
    }
}

/// Empty text is no value.
impl<T: FromText> FromText for Option<T> {
    fn from_text(text: &str) -> Result<Self, String> {
        if text.is_empty() { Ok(None) } else { T::from_text(text).map(Some) }
    }
}

/// Separated by commas.
impl FromText for Vec<HostPort> {
    fn from_text(text: &str) -> Result<Self, String> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        parts.map(HostPort::from_text).collect()
    }
}

impl FromText for Vec<Name> {
    fn from_text(text: &str) -> Result<Self, String> {
        text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(Name::from_text).collect()
    }
}

impl FromText for Database {
    fn from_text(text: &str) -> Result<Self, String> {
        let number = text.trim().parse::<u8>().ok();
        number.and_then(Self::new).ok_or_else(|| "expected the number of a database, 0 to 15".into())
    }
}

impl FromText for Vec<Database> {
    fn from_text(text: &str) -> Result<Self, String> {
        text.split(',').filter(|part| !part.trim().is_empty()).map(Database::from_text).collect()
    }
}

impl FromText for Duration {
    fn from_text(text: &str) -> Result<Self, String> {
        humantime::parse_duration(text).map_err(|_| "expected a time such as 500ms, 2s or 15m".into())
    }
}

impl FromText for OnLoss {
    fn from_text(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "reset" => Ok(Self::Reset),
            "stop" => Ok(Self::Stop),
            _ => Err("expected reset or stop".into()),
        }
    }
}

impl FromText for MemoryPolicy {
    fn from_text(text: &str) -> Result<Self, String> {
        let names = || Vec::from_iter(Self::all().map(Self::name)).join(", ");
        Self::named(text).ok_or_else(|| format!("expected one of {}", names()))
    }
}

macro_rules! from_str {
    ($($type:ty: $expected:expr),* $(,)?) => {$(
        impl FromText for $type {
            fn from_text(text: &str) -> Result<Self, String> {
                Self::from_str(text).map_err(|_| $expected.into())
            }
        }
    )*};
}

from_str! {
    Name: "expected 1 to 64 letters, digits or any of .:-_[]@",
    NodeId: "expected 1 to 64 letters, digits or any of .:-_[]@",
    HostPort: "expected a host and a port, such as cache-1.example.org:7382 or 10.0.0.1:7382",
    SocketAddr: "expected an IP address and a port, such as 127.0.0.1:7379",
    ByteSize: "expected a size such as 512MiB or 4GiB",
    LogFilter: "expected error, warn, info, debug, trace, or a filter such as warn,shoal_node=debug",
    LogFormat: "expected text or json",
    PipelineOrder: "expected connection or slot",
    Consistency: Consistency::EXPECTED,
    EventClasses: "expected letters out of Ag$lshzxetdKE",
    Format: "expected valkey, redis or portable",
    Codec: "expected off, lz4 or zstd",
    PathBuf: "expected a path",
    HostName: "expected a host name or an IP address",
    bool: "expected true or false",
    u16: "expected a whole number up to 65535",
    u32: "expected a whole number up to 4294967295",
    usize: "expected a whole number",
    f64: "expected a number",
}
