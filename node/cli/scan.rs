//! `shoal scan`.

use crate::{NOTHING, key_argument::Named, key_commands::Target, output, remote::Remote};
use clap::Args;
use shoal_client::{Key, Scanned};
use std::{ffi::OsString, os::unix::ffi::OsStringExt as _, process::ExitCode};

/// Keys that are looked at in one step.
const COUNT: u32 = 1_000;

/// `shoal scan`.
#[derive(Debug, Args)]
pub(crate) struct Scan {
    /// Only the keys that match, with * for any bytes, ? for any one, [a-z] and \
    #[arg(value_name = "PATTERN")]
    pattern: Option<OsString>,
    #[command(flatten)]
    target: Target,
}

impl Scan {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let remote = Remote::connect(&self.target, None).await?;
        let pattern = self.pattern.map(OsString::into_vec);
        let (mut cursor, mut found) = (0, false);
        loop {
            let Scanned { keys, cursor: next } = remote.scan(cursor, pattern.as_deref(), COUNT).await?;
            found |= !keys.is_empty();
            let is_read = output::offer(&self.target.lines(&keys)?)?;
            cursor = next;
            if cursor == 0 || !is_read {
                return Ok(if found { ExitCode::SUCCESS } else { ExitCode::from(NOTHING) });
            }
        }
    }
}

impl Target {
    /// A key a line. Each page is printed as it comes: there may be more keys than fit memory.
    fn lines(&self, keys: &[Key]) -> anyhow::Result<Vec<u8>> {
        let (mut lines, is_terminal) = (Vec::new(), output::is_terminal());
        for key in keys {
            if self.json {
                serde_json::to_writer(&mut lines, &Named::from(key))?;
            } else if is_terminal {
                lines.extend_from_slice(output::printable(key.as_bytes()).as_bytes());
            } else {
                lines.extend_from_slice(key.as_bytes());
            }
            lines.push(b'\n');
        }
        Ok(lines)
    }
}
