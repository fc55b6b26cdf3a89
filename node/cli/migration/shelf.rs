//! The directory of a schedule of backups: which files it holds, and which of them go.

use anyhow::{Context as _, Result};
use std::{
    fs,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

/// How many backups from before a loss stay beside the newest ones. A cluster that is flushed every night must not fill the volume.
const BEFORE_LOSSES: usize = 3;
/// Ends their names.
const MARK: &str = "-before-loss";

pub(super) struct Shelf<'a>(pub(super) &'a Path);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Taken {
    /// When it began, in Unix seconds.
    pub(super) at: u64,
    /// It is the last one before a loss of keys.
    pub(super) precedes_loss: bool,
    pub(super) bytes: u64,
}

impl Shelf<'_> {
    /// The backups that began by `now`, the oldest first. It overlooks other files, and those of a clock that was ahead.
    pub(super) fn list(&self, now: u64) -> Result<Vec<Taken>> {
        let mut taken = Vec::new();
        for entry in fs::read_dir(self.0).context("cannot list the backups")? {
            let path = entry.context("cannot list the backups")?.path();
            let named = path.file_name().and_then(|name| parse(name.to_str()?));
            if let Some((at, precedes_loss)) =
                named.filter(|(at, it)| *at <= now && self.path(*at, *it) == path)
            {
                taken.push(Taken { at, precedes_loss, bytes: path.metadata().map_or(0, |it| it.len()) });
            }
        }
        taken.sort_unstable();
        Ok(taken)
    }

    /// Some file systems and `kubectl cp` take no colons.
    pub(super) fn path(&self, at: u64, precedes_loss: bool) -> PathBuf {
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(at));
        let mark = if precedes_loss { MARK } else { "" };
        self.0.join(format!("shoal-{time}{mark}.rdb").replace(':', "."))
    }

    /// Removes the backups that need not stay.
    pub(super) fn prune(&self, now: u64, keep: NonZeroUsize) -> Result<()> {
        for old in surplus(self.list(now)?, keep).iter().map(|it| self.path(it.at, it.precedes_loss)) {
            fs::remove_file(&old).with_context(|| format!("cannot remove {}", old.display()))?;
        }
        Ok(())
    }
}

/// Of the backups from before losses, the newest and the largest stay: a cluster that keeps losing its few new keys must not push out
/// the one that has all the old ones.
fn surplus(taken: Vec<Taken>, keep: NonZeroUsize) -> Vec<Taken> {
    let (mut marked, plain): (Vec<_>, Vec<_>) = taken.into_iter().partition(|it| it.precedes_loss);
    marked.pop();
    marked.sort_by_key(|it| it.bytes);
    plain.into_iter().rev().skip(keep.get()).chain(marked.into_iter().rev().skip(BEFORE_LOSSES - 1)).collect()
}

fn parse(name: &str) -> Option<(u64, bool)> {
    let stem = name.strip_prefix("shoal-")?.strip_suffix(".rdb")?;
    let time = humantime::parse_rfc3339(&stem.trim_end_matches(MARK).replace('.', ":")).ok()?;
    Some((time.duration_since(UNIX_EPOCH).ok()?.as_secs(), stem.ends_with(MARK)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_backups_stay_and_of_those_before_losses_also_the_largest() {
        let sizes =
            [(true, 900), (true, 5), (false, 1), (true, 7), (true, 6), (true, 2), (false, 1), (false, 1)];
        let taken =
            sizes.into_iter().zip(0..).map(|((precedes_loss, bytes), at)| Taken { at, precedes_loss, bytes });
        let gone = surplus(taken.collect(), NonZeroUsize::new(2).unwrap());
        assert_eq!(Vec::from_iter(gone.iter().map(|it| it.at)), [2, 4, 1]);
    }
}
