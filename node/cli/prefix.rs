//! A key prefix on the command line, which users of Redis tend to write as a pattern.

use crate::output;
use anyhow::bail;
use clap::Args;

/// The flag that goes with a prefix.
#[derive(Debug, Args)]
pub(crate) struct Literal {
    /// The keys really begin with the prefix as it is written, although it looks like a pattern
    #[arg(long)]
    literal: bool,
}

impl Literal {
    /// Refuses a prefix that ends in a star. Other signs of a pattern are usual in keys, so they only get a warning.
    pub(crate) fn check(&self, prefix: &str) -> anyhow::Result<()> {
        if self.literal {
            return Ok(());
        }
        let shown = output::printable(prefix.as_bytes());
        if prefix.ends_with('*') {
            bail!(
                "a prefix is no pattern: leave out the star, or pass --literal if the keys really begin with '{shown}'"
            );
        }
        if prefix.contains(['*', '?']) || prefix.find('[').is_some_and(|at| prefix[at..].contains(']')) {
            output::note(&format!(
                "warning: '{shown}' looks like a pattern, but concerns only keys that begin with exactly this text"
            ));
        }
        Ok(())
    }
}
