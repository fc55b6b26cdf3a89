//! Which owners are late with their answers, so that reads and rounds can ask others. `shoal_membership::Lateness` has the rule.
//!
//! Writes and pings keep going to a late owner. They tell when it is prompt again, so no client's read has to find that out.

use crate::Coordinator;
use shoal_node_base::{limits, mutant};
use shoal_node_replica::Links;
use shoal_peer::Link;
use shoal_proto::types::Vnode;
use std::time::Duration;
use tokio::time::Instant;

/// The links that carry one vnode's operations to its owners.
#[derive(Clone, Copy)]
pub(crate) struct LateOwners<'a> {
    /// `None` if no owner counts as late.
    links: Option<&'a Links>,
    vnode: Vnode,
}

impl Coordinator {
    #[inline]
    pub(crate) fn late_owners<'a>(&self, links: &'a Links, vnode: Vnode) -> LateOwners<'a> {
        LateOwners::new(links, vnode, self.config.read_patience)
    }
}

impl<'a> LateOwners<'a> {
    /// Whoever has raised `read_patience` wants reads to wait that long for the owners that they would ask anyway.
    #[inline]
    pub(crate) fn new(links: &'a Links, vnode: Vnode, read_patience: Duration) -> Self {
        let heeds_links = read_patience <= limits::READ_PATIENCE && !mutant::active("wait_for_late_owners");
        Self { links: heeds_links.then_some(links), vnode }
    }

    /// Counts no owner as late if the request `is_bound` to the first one.
    #[inline]
    pub(crate) fn unless(self, is_bound: bool) -> Self {
        Self { links: self.links.filter(|_| !is_bound), ..self }
    }

    /// How late `owner` is; zero if it is prompt.
    #[inline]
    pub(crate) fn lateness(self, owner: u16, now: Instant) -> Duration {
        self.link(owner).map_or(Duration::ZERO, |link| link.lateness(now))
    }

    pub(crate) fn is_late(self, owner: u16, now: Instant) -> bool {
        !self.lateness(owner, now).is_zero()
    }

    /// For how long all these `owners` have been stalled; zero if one is not.
    ///
    /// A request that waits for more owners than its level needs counts this as time waited. So it sits out a short stall, and a long one
    /// holds up only the requests of its beginning.
    pub(crate) fn stalled_for(self, owners: impl Iterator<Item = u16>, now: Instant) -> Duration {
        let overdue = |owner| self.link(owner).map_or(Duration::ZERO, |link| link.overdue(now));
        let stalled = owners.map(overdue).min().unwrap_or_default();
        self.links.map_or(stalled, |links| links.witnessed(stalled))
    }

    /// How long the last answer of `owner` took.
    pub(crate) fn last_delay(self, owner: u16) -> Duration {
        self.link(owner).map_or(Duration::ZERO, Link::last_delay)
    }

    /// How long an answer of `owner` may take before it is late; `None` if it never is.
    #[inline]
    pub(crate) fn timeout(self, owner: u16) -> Option<Duration> {
        self.link(owner).map(Link::answer_timeout)
    }

    #[inline]
    fn link(self, owner: u16) -> Option<&'a Link> {
        Some(self.links?.to(owner)?.of(self.vnode))
    }
}
