//! `shoal import`, `export`, `backup` and `restore`.
//!
//! ```text
//! Redis ──> replica ──> changes ──┐
//!              └──> file ──> load ┴──> cluster ──> export ──> file
//! ```

mod acl_file;
mod cluster;
mod connection;
mod export;
mod functions;
mod import;
mod instant;
mod load;
mod loss;
mod namespace;
mod partial;
mod replica;
mod report;
mod schedule;
mod shelf;
mod source;
mod users;
mod write;

pub(super) use export::{Backup, Export};
pub(super) use import::{Import, Restore};

use bytes::Bytes;
use std::str::FromStr;

const NO_ROOM: &str = "cannot keep the snapshot in a temporary file (TMPDIR says where)";
/// The name of a file that stands for standard input or output.
const PIPE: &str = "-";

/// A key in its database.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    database: u64,
    key: Bytes,
}

fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
