//! `shoal backup --every`: takes backups into a directory, and removes the oldest.

use super::{
    export::{Audience, Dump},
    report::Progress,
};
use crate::cli::{output, remote::Remote, run::Signals};
use anyhow::{Context as _, Result, ensure};
use shoal_membership::{Clock as _, env::SystemClock};
use std::{
    convert::Infallible,
    fs,
    num::NonZeroUsize,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, UNIX_EPOCH},
};
use tokio::time::sleep;

/// How soon a failed backup is tried again, and a node that has restarted is told of the newest.
const LOOK: Duration = Duration::from_secs(60);

/// The directory is its only state, so it goes on where an earlier process has stopped.
pub(super) struct Schedule<'a> {
    /// Its file is the directory.
    pub(super) dump: &'a Dump,
    pub(super) every: Duration,
    pub(super) keep: NonZeroUsize,
}

impl Schedule<'_> {
    /// Runs until a signal.
    pub(super) async fn run(&self) -> Result<ExitCode> {
        let directory = &self.dump.file;
        ensure!(directory.is_dir(), "{} is no directory", directory.display());
        ensure!(self.every.as_secs() > 0, "--every must be at least 1s");
        let mut signals = Signals::install()?;
        tokio::select! {
            biased;
            () = signals.received() => Ok(ExitCode::SUCCESS),
            never = Box::pin(self.repeat()) => match never {},
        }
    }

    async fn repeat(&self) -> Infallible {
        loop {
            let progress = Progress::new();
            let pause = self.step(&progress).await.unwrap_or_else(|error| {
                progress.say(&format!("error: {}", output::one_line(&error)));
                self.every
            });
            sleep(pause.min(LOOK)).await;
        }
    }

    /// Takes a backup if one is due. Returns the time until the next step.
    async fn step(&self, progress: &Progress) -> Result<Duration> {
        let now = SystemClock::default().wall().0 / 1_000;
        let mut taken = self.list(now).context("cannot list the backups")?;
        let (newest, target) = (taken.last().copied().unwrap_or(0), &self.dump.cluster.target);
        Remote::connect(target, None).await?.client().note_backup(newest, self.every.as_secs()).await?;
        let left = self.every.as_secs().saturating_sub(now - newest);
        if left > 0 {
            return Ok(Duration::from_secs(left));
        }
        // A cluster that has lost everything must not push the backups out that would restore it.
        let check = || {
            ensure!(
                taken.is_empty() || progress.report().keys > 0,
                "the cluster is empty, so the older backups stay"
            );
            Ok(())
        };
        let path = self.path(now);
        self.dump.save(&path, Audience::Shoal, progress, check).await?;
        taken.push(now);
        progress.finish(&format!("{}: wrote", path.display()), target.json)?;
        for old in taken.iter().rev().skip(self.keep.get()).map(|at| self.path(*at)) {
            fs::remove_file(&old).with_context(|| format!("cannot remove {}", old.display()))?;
        }
        Ok(Duration::ZERO)
    }

    /// When the backups in the directory began, in Unix seconds and in order. It overlooks other files, and those of a clock that was ahead.
    fn list(&self, now: u64) -> Result<Vec<u64>> {
        let mut taken = Vec::new();
        for entry in fs::read_dir(&self.dump.file)? {
            let path = entry?.path();
            let at = path.file_name().and_then(|name| time_of(name.to_str()?));
            taken.extend(at.filter(|at| *at <= now && self.path(*at) == path));
        }
        taken.sort_unstable();
        Ok(taken)
    }

    /// Some file systems and `kubectl cp` take no colons.
    fn path(&self, at: u64) -> PathBuf {
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(at));
        self.dump.file.join(format!("shoal-{time}.rdb").replace(':', "."))
    }
}

fn time_of(name: &str) -> Option<u64> {
    let time = name.strip_prefix("shoal-")?.strip_suffix(".rdb")?.replace('.', ":");
    Some(humantime::parse_rfc3339(&time).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
