//! The one place where a command starts a node.

use crate::{
    reload::Reload,
    settings::{self, Setup},
};
use anyhow::Context as _;
use rand::{TryRng as _, rngs::SysRng};
use shoal_membership::{
    Env, Seed,
    env::{DiskSnapshot, DiskState, SnapshotFile, SystemClock},
};
use shoal_node::{Node, RunningNode, Sockets};
use std::{path::PathBuf, sync::Arc};

/// A node whose sockets are bound.
pub(crate) struct Bound {
    setup: Setup,
    sockets: Sockets,
}

impl Bound {
    /// Binds the sockets of a node.
    ///
    /// # Errors
    /// Names the frontend and the address that cannot be had.
    pub(crate) async fn new(setup: Setup) -> anyhow::Result<Self> {
        let sockets = Sockets::bind(&setup.node.listen).await?;
        Ok(Self { setup, sockets })
    }

    pub(crate) fn snapshot_dir(&self) -> Option<PathBuf> {
        self.setup.snapshot_dir.clone()
    }

    /// Starts the node. Comes with what takes over changes in its files.
    ///
    /// # Errors
    /// When its state cannot be read or it cannot start.
    pub(crate) async fn start(self) -> anyhow::Result<(RunningNode, Reload)> {
        let node_id = self.setup.node.node_id.clone();
        let snapshot = self.setup.snapshot_dir.as_deref().map(|directory| {
            DiskSnapshot::open_exclusive(directory, &node_id)
                .with_context(|| format!("snapshot_dir {}", directory.display()))
        });
        let snapshot = snapshot.transpose()?.map(|file| Arc::new(file) as Arc<dyn SnapshotFile>);
        let env = Env {
            clock: Arc::new(SystemClock::default()),
            seed: Seed(SysRng.try_next_u64().context("no randomness from the operating system")?),
            state: Arc::new(DiskState::open(&self.setup.state_dir)?),
            snapshot,
        };
        let Setup { node, mut options, files, flash, .. } = self.setup;
        let flash =
            flash.map(|it| it.open().with_context(|| format!("flash_dir {}", it.directory.display())));
        options.flash = flash.transpose()?;
        let (secrets, tls) = (node.secrets.clone(), node.tls.clone());
        let region_secrets =
            files.region_secrets.clone().zip(options.regions.as_ref().map(|it| it.secrets.clone()));
        let node = Node::start_with(options, node, env, self.sockets).await;
        let node = node.with_context(|| format!("node {node_id}"))?;
        let reload = Reload::new(files, settings::environment(), secrets, tls, &node);
        Ok((node, reload.with_region_secrets(region_secrets)))
    }
}
