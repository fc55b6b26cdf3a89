//! `shoal backup --every`: takes backups into a directory, and removes the oldest. The last one before a loss of keys stays.

use super::{
    export::{Audience, Dump},
    loss, partial,
    report::Progress,
    shelf::{Shelf, Taken},
};
use crate::{output, remote::Remote, run::Signals};
use anyhow::{Context as _, Result, ensure};
use shoal_membership::{Clock as _, env::SystemClock};
use std::{convert::Infallible, fs, num::NonZeroUsize, path::Path, process::ExitCode, time::Duration};
use tokio::{task::spawn_blocking, time::sleep};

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
        output::never_block();
        partial::remove_abandoned(directory);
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
        let (now, shelf) = (SystemClock::default().wall().0 / 1_000, Shelf(&self.dump.file));
        let (last, target) = (shelf.list(now)?.pop(), &self.dump.cluster.target);
        let (newest, remote) = (last.map_or(0, |it| it.at), Remote::connect(target, None).await?);
        // A metric is no reason to miss a backup.
        if let Err(error) = remote.client().note_backup(newest, self.every.as_secs()).await {
            progress.say(&format!("warning: the node does not take the time of the newest backup: {error}"));
        }
        let left = self.every.as_secs().saturating_sub(now - newest);
        if left > 0 {
            return Ok(Duration::from_secs(left));
        }
        let check = async |new: &Path| {
            let Some(last) = last else { return Ok(()) };
            // The alert on old backups then tells of a cluster that stays empty.
            ensure!(progress.report().keys > 0, "the cluster is empty, so the older backups stay");
            self.mark_if_lost(last, new, remote.status().await?.vnodes.try_into()?, progress).await
        };
        let path = shelf.path(now, false);
        self.dump.save(&path, Audience::Shoal, progress, check).await?;
        progress.finish(&format!("{}: wrote", path.display()), target.json)?;
        shelf.prune(now, self.keep)?;
        Ok(Duration::ZERO)
    }

    /// Takes the `last` backup out of the rotation if the `new` one lacks many of its keys. That precedes the new file's appearance, so
    /// no crash can skip it.
    async fn mark_if_lost(&self, last: Taken, new: &Path, vnodes: u16, progress: &Progress) -> Result<()> {
        let shelf = Shelf(&self.dump.file);
        let (old, marked) = (shelf.path(last.at, last.precedes_loss), shelf.path(last.at, true));
        let (files, now) = ((old.clone(), new.to_owned()), SystemClock::default().wall());
        match spawn_blocking(move || loss::between(&files.0, &files.1, vnodes, now)).await? {
            Ok(None) => {}
            Ok(Some(share)) => {
                fs::rename(&old, &marked).with_context(|| format!("cannot rename {}", old.display()))?;
                let (percent, marked) = ((1_000.0 * share).ceil() / 10.0, marked.display());
                progress.say(&format!(
                    "warning: about {percent} % of the last backup's keys are gone, so it stays beyond --keep as {marked}"
                ));
            }
            // A damaged file must not hold up all later backups.
            Err(error) => {
                progress.say(&format!(
                    "warning: cannot compare with {}: {}",
                    old.display(),
                    output::one_line(&error)
                ));
            }
        }
        Ok(())
    }
}
