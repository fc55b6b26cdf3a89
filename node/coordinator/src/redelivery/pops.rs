//! Pure: the blocking pops that this node keeps for their coordinators. Times count from a moment of the caller's choice.

use shoal_node_base::{limits, mutant};
use shoal_proto::types::{NodeId, OperationNumber, Program, UnixMillis};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use xxhash_rust::xxh3::xxh3_128;

/// A pop counts as delivered if its coordinator lives so much longer. Celery needs a further command before it is sure of a job.
const GRACE: Duration = Duration::from_secs(1);

/// One attempt of a client at a blocking pop, or the push that undoes it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pop {
    pub(super) client: u64,
    pub(super) number: OperationNumber,
    pub(super) program: Arc<Program>,
}

/// By start and client, each with its arrival. A client that pops again has handled the one before.
type LastPops = BTreeMap<(u64, u64), (Pop, Duration)>;

/// At most [`limits::KEPT_POP_BYTES`].
#[derive(Default)]
pub(super) struct Pops {
    kept: BTreeMap<NodeId, LastPops>,
    /// Their elements may have reached nobody.
    orphans: Vec<Pop>,
    bytes: usize,
}

impl Pop {
    /// The start of the coordinator that has numbered it.
    fn start(&self) -> u64 {
        (self.number.id >> 64) as u64
    }

    /// The operation that follows it. Every node derives the same number, so it runs once, however many undo the pop.
    pub(super) fn followed_by(&self, program: Arc<Program>, issued: UnixMillis) -> Self {
        let number =
            OperationNumber { id: xxh3_128(&self.number.id.to_le_bytes()), issued, is_repeat: false };
        Self { client: self.client, number, program }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.program.bytes()
    }
}

impl Pops {
    /// Returns whether it has room.
    pub(super) fn keep(&mut self, coordinator: &NodeId, pop: Pop, now: Duration) -> bool {
        let has_room = self.reserve(&pop);
        if has_room {
            let kept = self.kept.entry(coordinator.clone()).or_default();
            let handled = kept.insert((pop.start(), pop.client), (pop, now));
            self.bytes -= handled.map_or(0, |(pop, _)| pop.bytes());
        }
        has_room
    }

    /// Adds an orphan. Returns whether it has room.
    pub(super) fn adopt(&mut self, pop: Pop) -> bool {
        self.reserve(&pop).then(|| self.orphans.push(pop)).is_some()
    }

    pub(super) fn coordinators(&self) -> Vec<NodeId> {
        self.kept.keys().cloned().collect()
    }

    /// Takes the `start` that `coordinator` has named when it was `asked`; `None` if it has not answered.
    pub(super) fn hear(&mut self, coordinator: &NodeId, start: Option<u64>, asked: Duration) {
        let Some(kept) = self.kept.get_mut(coordinator) else { return };
        let is_over = |(pop, arrived): &(Pop, Duration)| match start == Some(pop.start()) {
            true => *arrived + GRACE <= asked,
            false => *arrived <= asked,
        };
        for (_, (pop, _)) in kept.extract_if(.., |_, it| is_over(it)) {
            match start == Some(pop.start()) && !mutant::active("undo_delivered_pop") {
                true => self.bytes -= pop.bytes(),
                false => self.orphans.push(pop),
            }
        }
        if kept.is_empty() {
            self.kept.remove(coordinator);
        }
    }

    /// The newest comes first, so that the oldest element ends up next in its list.
    pub(super) fn take_orphans(&mut self) -> Vec<Pop> {
        self.orphans.sort_by_key(|pop| std::cmp::Reverse((pop.number.issued, pop.number.id)));
        self.bytes -= self.orphans.iter().map(Pop::bytes).sum::<usize>();
        std::mem::take(&mut self.orphans)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    fn reserve(&mut self, pop: &Pop) -> bool {
        let has_room = self.bytes + pop.bytes() <= limits::KEPT_POP_BYTES;
        self.bytes += if has_room { pop.bytes() } else { 0 };
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::Key;

    fn pop(start: u64, client: u64, issued: u64) -> Pop {
        let number =
            OperationNumber { id: u128::from(start) << 64, issued: UnixMillis(issued), is_repeat: false };
        Pop {
            client,
            number,
            program: Arc::new(Program::on(Key::new("jobs").unwrap(), "BRPOP", ["0".into()])),
        }
    }

    #[test]
    fn the_last_pop_of_each_client_becomes_an_orphan_unless_its_coordinator_outlives_it() {
        let node = NodeId::new("a").unwrap();
        for (start, orphans) in [(Some(7), vec![]), (Some(8), vec![3, 2]), (None, vec![3, 2])] {
            let mut pops = Pops::default();
            for pop in [pop(7, 1, 1), pop(7, 2, 2), pop(7, 1, 3)] {
                assert!(pops.keep(&node, pop, Duration::ZERO));
            }
            pops.hear(&node, Some(7), GRACE / 2);
            assert_eq!(pops.coordinators(), std::slice::from_ref(&node));
            pops.hear(&node, start, GRACE);
            assert_eq!(Vec::from_iter(pops.take_orphans().iter().map(|pop| pop.number.issued.0)), orphans);
            assert!(pops.is_empty() && pops.coordinators().is_empty());
        }
    }

    #[test]
    fn a_restarted_coordinator_neither_replaces_old_pops_nor_loses_new_ones() {
        let (node, mut pops) = (NodeId::new("a").unwrap(), Pops::default());
        pops.keep(&node, pop(7, 1, 1), Duration::ZERO);
        pops.keep(&node, pop(8, 1, 2), 2 * GRACE);
        pops.hear(&node, None, GRACE);
        assert_eq!((pops.take_orphans(), pops.is_empty()), (vec![pop(7, 1, 1)], false));
    }

    #[test]
    fn pops_are_bounded() {
        let (node, mut pops) = (NodeId::new("a").unwrap(), Pops::default());
        let kept = (0..).take_while(|client| pops.keep(&node, pop(7, *client, 1), Duration::ZERO)).count();
        assert_eq!(kept, limits::KEPT_POP_BYTES / pop(7, 0, 1).bytes());
        assert!(!pops.adopt(pop(7, 0, 1)));
    }
}
