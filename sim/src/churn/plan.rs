//! Pure: the settings and the episodes of a run, drawn from its seed.

use crate::{full::plan::pick, options::Options, scripts::calm, skew::Skew};
use rand::RngExt as _;
use std::{fmt, time::Duration};

pub(super) const COPIES: usize = 3;
/// No machine is used twice, unless an episode wants that.
const MACHINES: usize = 24;
/// No run lasts so long.
const LONG_GRACE: Duration = Duration::from_secs(900);

/// What happens to the members in one part of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Episode {
    /// Several nodes join, leave and replace others at the same time. At a random step of the change, some die, restart, are cut off or
    /// accept no connections.
    Change,
    /// Up to half of the members are cut off or frozen, usually for longer than `dead_node_grace`.
    Split,
    /// A minority dies. Newcomers may take its places, and one of the dead may return afterwards.
    Deaths,
    /// Members stop one after another, each when it reports that it is safe to stop. They may return with an empty disk, or at another
    /// address.
    Restarts,
    /// A member or a gateway restarts about twenty times.
    CrashLoop,
    /// No node can connect to a certain member or new node, and meanwhile another member stops.
    Undialable,
    /// A member restarts from an old image of its disk.
    Rollback,
    /// Nodes start from copies of the members' disks, at other addresses.
    Clones,
    /// A node of a second cluster starts at the address of a dead member. The clusters may use the same names.
    Neighbours,
}

/// What nodes are called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Names {
    Addresses,
    Short,
    /// They fill a datagram sooner.
    Long,
}

pub(super) struct Plan {
    pub(super) options: Options,
    pub(super) founders: usize,
    /// So many of them start after the founding.
    pub(super) late: usize,
    pub(super) names: Names,
    /// Whether the first members have `--join`.
    pub(super) founders_join: bool,
    pub(super) capacities: Vec<u32>,
    pub(super) grace: Duration,
    pub(super) accept_loss: bool,
    pub(super) loses_fragments: bool,
    /// No client calls while the cluster is founded or settles. Requests and copies of keys spread ring records, and would hide
    /// that nothing else does.
    pub(super) is_idle: bool,
    pub(super) episodes: Vec<Episode>,
}

impl Plan {
    pub(super) fn draw(drawn: Options) -> Self {
        use Episode::{Change, Clones, CrashLoop, Deaths, Neighbours, Restarts, Rollback, Split, Undialable};
        let rng = &mut drawn.stream("churn");
        let kinds = [Change, Change, Change, Change, Split, Split, Deaths];
        let kinds = [&kinds[..], &[Restarts, CrashLoop, Undialable, Rollback, Clones, Neighbours]].concat();
        let episodes = Vec::from_iter((0..pick(rng, &[1, 1, 1, 2])).map(|_| pick(rng, &kinds)));
        let has = |kinds: &[Episode]| episodes.iter().any(|it| kinds.contains(it));
        // A minority holds a quorum only among five or more. Other episodes are cheaper with fewer.
        let sizes: &[usize] = if has(&[Change, Split, Deaths]) { &[3, 4, 5, 5, 5, 6] } else { &[3, 3, 4] };
        let founders = pick(rng, sizes);
        let late = if rng.random_ratio(1, 5) { rng.random_range(1..=(founders - 1) / 2) } else { 0 };
        let founders_join: bool = rng.random();
        // Without `--join`, a first member that is later than the grace has lost its seat.
        let is_patient = (late > 0 && !founders_join) || rng.random_ratio(1, 6);
        let names = [Names::Short, Names::Long, Names::Addresses];
        let capacities: &[u32] = if rng.random_ratio(1, 3) { &[100, 100, 150] } else { &[100] };
        let options = Options {
            nodes: MACHINES,
            zones: pick(rng, &[1, 2, 3, 3]),
            vnodes: 16,
            skews: vec![Skew::default(); MACHINES],
            memory: 1 << 20,
            request_timeout: Duration::from_secs(1),
            hint_window: Duration::from_secs(pick(rng, &[0, 600])),
            forget_after: Duration::from_secs(pick(rng, &[5, 600, 600])),
            gossip_interval: Duration::from_millis(500),
            settle_step: Duration::from_secs(if has(&[Rollback]) { 1 } else { 5 }),
            rebuild_patience: Duration::from_secs(8),
            ..calm(drawn)
        };
        Self {
            options,
            founders,
            late,
            names: pick(rng, if has(&[Clones, Neighbours]) { &names[..2] } else { &names }),
            founders_join,
            capacities: (0..MACHINES).map(|_| pick(rng, capacities)).collect(),
            grace: if is_patient { LONG_GRACE } else { Duration::from_secs(pick(rng, &[4, 10])) },
            accept_loss: rng.random_ratio(1, 4),
            loses_fragments: rng.random(),
            is_idle: rng.random_ratio(1, if late > 0 { 2 } else { 8 }),
            episodes,
        }
    }

    /// Whether the cluster waits for the dead longer than the run lasts.
    pub(super) fn is_patient(&self) -> bool {
        self.grace == LONG_GRACE
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            founders, late, names, founders_join, grace, accept_loss, loses_fragments, episodes, ..
        } = self;
        let Options { zones, forget_after, hint_window, .. } = self.options;
        write!(f, "plan: {episodes:?}, founders {founders}, late {late}, zones {zones}, names {names:?}, ")?;
        write!(f, "join {founders_join}, grace {grace:?}, accept_loss {accept_loss}, ")?;
        write!(f, "idle {}, ", self.is_idle)?;
        write!(
            f,
            "forget_after {forget_after:?}, hint_window {hint_window:?}, loses fragments {loses_fragments}"
        )
    }
}
