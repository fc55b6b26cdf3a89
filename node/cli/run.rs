use crate::{
    heap, log_format,
    node_start::Bound,
    output, reload,
    settings::{LogFormat, Setup},
    snapshot_space,
};
use anyhow::{Context as _, anyhow};
use futures::{
    StreamExt as _,
    stream::{FuturesUnordered, select_all},
};
use shoal_node::{RunningNode, admin::ClusterInfo, limits};
use std::{
    collections::BTreeMap,
    convert::Infallible,
    future::pending,
    io::{self, IsTerminal as _},
    sync::Arc,
    time::Duration,
};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time,
};
use tokio_stream::wrappers::WatchStream;
use tracing::{info, warn};
use tracing_subscriber::EnvFilter;

/// How long a node may take to stop before it is dropped: longer than all steps of a stop together.
const SHUTDOWN_PATIENCE: Duration = Duration::from_secs(30);
/// How often it is asked whether the nodes are ready.
const READY_POLL: Duration = Duration::from_millis(10);

/// Raises the limit on open files as far as the system allows. Returns where it is.
pub(crate) fn raise_open_files() -> io::Result<u64> {
    rlimit::increase_nofile_limit(u64::MAX)
}

/// The same for a node in earnest: says so where that is less than its clients may need.
pub(crate) fn allow_open_files(setup: &Setup) {
    let wanted = files_needed(setup);
    match raise_open_files() {
        Ok(allowed) if allowed < wanted => warn!(
            allowed,
            wanted,
            "the system allows fewer open files than clients may need: raise it (ulimit -n), or lower max_clients"
        ),
        Ok(_) => {}
        Err(error) => warn!(%error, "cannot raise the limit on open files"),
    }
}

/// Files that a node has open when every frontend has as many clients as it may.
fn files_needed(Setup { node, options, .. }: &Setup) -> u64 {
    // Clients of memcached and of Sentinel have as many places of their own.
    let frontends =
        1 + u64::from(node.listen.memcached.is_some()) + u64::from(options.failover.sentinel.is_some());
    let others = (limits::HTTP_CLIENTS + limits::GRPC_CLIENTS) as u64 + limits::OTHER_FILES;
    (node.clients.max_clients as u64).saturating_mul(frontends).saturating_add(others)
}

/// Changes the level of the log. `None` restores the filter that it started with.
pub(crate) type SetLogLevel = Box<dyn Fn(Option<&str>)>;

/// Writes logs to standard error. Lines that its reader does not take in time are dropped.
pub(crate) fn start_logs(filter: EnvFilter, format: LogFormat) -> SetLogLevel {
    output::never_block();
    if format == LogFormat::Json {
        output::wrap_notes(log_format::json_error);
    }
    let first = filter.to_string();
    let colours = io::stderr().is_terminal();
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(colours)
        .with_writer(|| output::Stderr)
        .log_internal_errors(false)
        .event_format(format)
        .with_filter_reloading();
    let handle = logs.reload_handle();
    logs.init();
    Box::new(move |level| {
        if let Err(error) = handle.reload(EnvFilter::new(level.unwrap_or(&first))) {
            warn!(%error, "cannot change the level of the log");
        }
    })
}

/// Runs a node until a signal asks to stop or it cannot go on; calls `on_ready` once it is ready. Another signal makes it read its
/// files again. After a signal to stop, the node serves until `before_stop` returns.
///
/// # Errors
/// When the node cannot start, cannot go on or loses its snapshot.
pub(crate) async fn run(
    node: Bound,
    set_log_level: SetLogLevel,
    on_ready: impl AsyncFnOnce(&RunningNode),
    before_stop: impl AsyncFnOnce(&RunningNode),
) -> anyhow::Result<()> {
    let mut signals = Signals::install()?;
    let mut hangup = signal(SignalKind::hangup())?;
    let snapshot_dir = node.snapshot_dir();
    let (node, files) = tokio::select! {
        biased;
        () = signals.received() => return Ok(()),
        node = node.start() => node?,
    };
    let serve = async {
        until_ready(&[node.info()]).await;
        on_ready(&node).await;
        pending::<Infallible>().await
    };
    let outcome = tokio::select! {
        biased;
        () = signals.received() => Ok(()),
        error = watch(vec![&node], &set_log_level) => Err(error),
        never = reload::follow(files, &node, &mut hangup) => match never {},
        never = serve => match never {},
        never = snapshot_space::watch(&node, snapshot_dir.as_deref()) => match never {},
    };
    info!("stopping");
    let stopped = async {
        if outcome.is_ok() {
            before_stop(&node).await;
        }
        stop(node).await
    };
    let stopped = tokio::select! {
        biased;
        stopped = stopped => stopped,
        () = signals.received() => {
            warn!("stopping at once");
            match snapshot_dir {
                Some(_) => Err(anyhow!("a second signal has ended the node before its snapshot was written")),
                None => Ok(()),
            }
        }
    };
    if let (Err(_), Err(error)) = (&outcome, &stopped) {
        warn!(%error, "the stop has failed, too");
    }
    outcome.and(stopped)
}

/// Stops a node in order, and writes its snapshot.
pub(crate) async fn stop(node: RunningNode) -> anyhow::Result<()> {
    node.leave().await;
    let stopped = time::timeout(SHUTDOWN_PATIENCE, node.shutdown()).await;
    let stopped = stopped.context("the node did not stop in time, and leaves no snapshot")?;
    let written = tokio::task::spawn_blocking(|| stopped.try_leave_memory()).await;
    written.context("the snapshot was not written")??;
    Ok(())
}

/// Looks after the memory and the log of the process until one of its nodes cannot go on.
pub(crate) async fn watch(nodes: Vec<&RunningNode>, set_log_level: &SetLogLevel) -> anyhow::Error {
    let mut failures = FuturesUnordered::from_iter(nodes.iter().map(|node| node.wait_fatal()));
    tokio::select! {
        biased;
        Some(error) = failures.next() => error.into(),
        never = heap::watch(&nodes) => match never {},
        never = follow_log_levels(&nodes, set_log_level) => match never {},
        never = count_dropped_lines(&nodes) => match never {},
    }
}

/// Shows in the metrics of each node how many lines the log of the process has lost.
async fn count_dropped_lines(nodes: &[&RunningNode]) -> Infallible {
    if let Some(mut counts) = output::dropped_lines().map(WatchStream::new) {
        while let Some(count) = counts.next().await {
            nodes.iter().for_each(|node| node.note_dropped_log_lines(count));
        }
    }
    pending().await
}

/// Lets the log of the process follow what its nodes are told, whichever was told last.
async fn follow_log_levels(nodes: &[&RunningNode], set: &SetLogLevel) -> Infallible {
    let lives: Vec<_> = nodes.iter().map(|node| node.live()).collect();
    let mut changes =
        select_all(lives.iter().map(|live| WatchStream::new(live.changes()).map(move |()| live)));
    let mut levels = BTreeMap::new();
    while let Some(live) = changes.next().await {
        let level = live.log();
        if levels.insert(Arc::as_ptr(live), level).flatten() != level {
            set(level);
        }
    }
    pending().await
}

pub(crate) async fn until_ready(nodes: &[Arc<dyn ClusterInfo>]) {
    let mut polls = time::interval(READY_POLL);
    while !nodes.iter().all(|node| node.is_ready()) {
        polls.tick().await;
    }
}

/// The signals that ask a process to stop.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    pub(crate) fn install() -> io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    pub(crate) async fn received(&mut self) {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
