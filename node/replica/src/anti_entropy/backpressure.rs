//! Tells all nodes how fast this owner can take guarded writes, once their tombstones come faster than passes settle them.
//!
//! The rate is in proportion to the room that is left, so the room never runs out. It applies only while passes go on. Without an owner,
//! no wait would make room, and writes are refused at once.

use super::{MARGIN, SKEW, decide};
use crate::Replicas;
use futures::{StreamExt as _, stream::FuturesUnordered};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, runtime_config::RuntimeConfig};
use shoal_peer::message::LimitWrites;
use std::{convert::Infallible, pin::pin, time::Duration};

const EVERY: Duration = Duration::from_millis(100);
/// A call that takes longer is out of date. That bounds the calls under way.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Passes count as stalled once a vnode is so many steps behind.
const STALLED_STEPS: u32 = 3;
/// With longer steps, no delay of an answer bridges the time until a pass. Tombstones would displace all values, and be refused anyway.
const LONGEST_STEP: Duration = Duration::from_secs(60);

/// Limits writers whenever that is needed.
pub(super) async fn apply(replicas: &Replicas, live: &RuntimeConfig, step: Duration) -> Infallible {
    let (local, mut calls) = (&replicas.local, FuturesUnordered::new());
    loop {
        let mut tick = pin!(replicas.peers.cores.ticks.next(EVERY));
        loop {
            tokio::select! {
                biased;
                Some(_) = calls.next() => {}
                () = &mut tick => break,
            }
        }
        let view = local.store.is_crowded().then(|| local.cluster.view());
        let view = view.filter(|view| {
            is_settling(replicas, view, live.request_timeout(), step) && are_all_reached(replicas, view)
        });
        local.store.set_backpressure(view.is_some());
        let Some(view) = view else { continue };
        let Some(bytes_per_second) = rate(local.store.guarded_share(), local.store.max_bytes()) else {
            continue;
        };
        for node in view.nodes().values().filter(|node| node.live) {
            let (node, call) =
                (node.node_id.clone(), LimitWrites { owner: view.me().clone(), bytes_per_second });
            calls.push(async move { replicas.ask(&node, call, TIMEOUT).await });
        }
    }
}

/// Whether all nodes can be told a rate. The writers of any other would displace all values, and use up the rate of the rest.
fn are_all_reached(replicas: &Replicas, view: &ClusterView) -> bool {
    let others = view.nodes().values().filter(|node| node.live && node.node_id != *view.me());
    // Counting them dials each gateway, and not only the first.
    others.filter(|node| !replicas.peers.takes_write_limits(&node.node_id)).count() == 0
}

/// Whether passes will soon free the tombstones of all vnodes of this node.
fn is_settling(replicas: &Replicas, view: &ClusterView, request_timeout: Duration, step: Duration) -> bool {
    let stalled =
        decide::horizon(replicas.local.now(), request_timeout, SKEW + MARGIN + step * STALLED_STEPS);
    let is_absent = Vec::from_iter(
        (0..view.members().len() as u16)
            .map(|it| !view.member(it).left_behind && !replicas.can_ask(view, it)),
    );
    step <= LONGEST_STEP
        && view.my_vnodes().into_iter().all(|vnode| {
            replicas.local.store.watermarks(vnode).settled.is_none_or(|settled| settled.millis() > stalled)
                && !view.owners(vnode).iter().any(|owner| is_absent[usize::from(*owner)])
        })
}

/// The bytes of tombstones that each coordinator may add in a second, if they take this `share` of the memory. `None` for any number.
fn rate(share: f64, max_bytes: u64) -> Option<u64> {
    let room = (limits::GUARDED_PERCENT_FOR_VALUES as f64 / 100.0 - share).max(0.0) * max_bytes as f64;
    (share >= limits::BACKPRESSURE_AT_SHARE)
        .then_some((room / limits::BACKPRESSURE_SPAN.as_secs_f64()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_falls_with_the_room_that_is_left() {
        assert_eq!(
            [0.125, 0.25, 0.375, 0.5, 0.9].map(|it| rate(it, 1_600)),
            [None, Some(200), Some(100), Some(0), Some(0)]
        );
    }
}
