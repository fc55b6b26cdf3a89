//! The rules of the filter, on messages that are written by hand and a clock that is set.

use crate::{
    config::GossipConfig,
    gossip::{
        allegiance::Allegiance,
        claim::Claim,
        filter::{Filter, Verdict},
        message::{self, Entry, Kind, Message, NO_DELTA, Start},
        parts::{self, Assembly, BadPart, Origin, PART_BYTES, Sender},
        roster::Roster,
    },
};
use proptest::prelude::*;
use std::{net::SocketAddr, time::Duration};

const OURS: u64 = 1 << 40;
const THEIRS: u64 = 1 << 50;
const SECOND: Duration = Duration::from_secs(1);
const SENIOR: Duration = Duration::from_secs(3_600);
const JUNIOR: Duration = Duration::ZERO;

fn address(host: u16) -> SocketAddr {
    let [high, low] = host.to_be_bytes();
    ([10, 0, high, low], 7382).into()
}

fn entry(name: &str, number: u64, host: u16, heartbeat: u64) -> Entry<'_> {
    Entry { name, start: Start { number, address: address(host) }, heartbeat, collected: 0, version: 8 }
}

/// The fifth start of `me` on host 1, as the others have accepted it.
fn me() -> Entry<'static> {
    entry("me", 5, 1, 1)
}

struct Node {
    filter: Filter,
    now: Duration,
}

impl Node {
    fn new(cluster_id: Option<u64>, has_moved: bool) -> Self {
        let timing = GossipConfig::lan();
        let claim = Claim::new("me", me().start, has_moved, timing.silence());
        let filter = Filter::new("c", claim, Allegiance::new(cluster_id), Roster::new(&timing));
        let mut node = Self { filter, now: Duration::from_millis(1) };
        node.tells(9, &[]);
        node
    }

    fn member() -> Self {
        Self::new(Some(OURS), false)
    }

    /// The digest that goes to `host` while chitchat holds `others`.
    fn tells(&mut self, host: u16, others: &[Entry]) -> Vec<(String, u64, u64)> {
        let syn = Message {
            kind: Kind::Syn,
            entries: [&[me()], others].concat(),
            rest: &message::rest_of_syn("c"),
        };
        let parts = self.filter.outgoing(address(host), &syn.encode(), self.now);
        let told = Message::decode(&parts[0]).unwrap().entries;
        told.iter().map(|it| (it.name.to_owned(), it.start.number, it.heartbeat)).collect()
    }

    fn receives(&mut self, origin: Origin, payload: Vec<u8>) -> Verdict {
        let mut assembly = Assembly::new(Duration::ZERO);
        assembly.add(origin, payload, self.now).unwrap();
        self.filter.incoming(&assembly.next(self.now).unwrap(), self.now)
    }

    /// A message from the start of the first entry.
    fn hears_from(&mut self, cluster_id: u64, age: Duration, kind: Kind, entries: &[Entry]) -> Verdict {
        let Start { number, address } = entries[0].start;
        let message = Message { kind, entries: entries.to_vec(), rest: NO_DELTA };
        self.receives(
            Origin { address, source: address },
            parts::whole(&message, Sender { cluster_id, number, age }),
        )
    }

    fn hears(&mut self, age: Duration, entries: &[Entry]) -> Verdict {
        self.hears_from(OURS, age, Kind::SynAck, entries)
    }

    fn counts(&self, name: &str) -> Option<u64> {
        self.filter.roster.entry(name).map(|it| it.start.number)
    }

    fn rival(&self) -> Option<u64> {
        self.filter.claim.rival().map(|it| it.number)
    }

    fn is_probing(&mut self) -> bool {
        self.filter.claim.is_probing(self.now)
    }
}

#[test]
fn an_ack_is_sent_only_if_it_tells_something() {
    let mut node = Node::member();
    let datagrams = [NO_DELTA, &[2, 1, 0, 7, 0]].map(|rest| {
        let ack = Message { kind: Kind::Ack, entries: Vec::new(), rest };
        node.filter.outgoing(address(2), &ack.encode(), node.now).len()
    });
    assert_eq!(datagrams, [0, 1]);
}

#[test]
fn a_later_start_counts_at_once_at_the_same_address_and_elsewhere_after_a_silence() {
    let mut node = Node::member();
    node.hears(SENIOR, &[entry("a", 1, 2, 10)]);
    node.hears(JUNIOR, &[entry("a", 2, 2, 1)]);
    assert_eq!(node.counts("a"), Some(2));
    for beat in 2..10 {
        node.now += SECOND;
        node.hears(JUNIOR, &[entry("a", 2, 2, beat)]);
        node.hears(JUNIOR, &[entry("a", 3, 3, beat)]);
        node.hears(SENIOR, &[entry("b", 1, 4, beat), entry("a", 3, 3, beat)]);
        assert_eq!(node.counts("a"), Some(2));
    }
    node.now += 2 * SECOND;
    node.hears(JUNIOR, &[entry("a", 3, 3, 10)]);
    assert_eq!(node.counts("a"), Some(3));
}

#[test]
fn an_original_counts_again_after_its_copy_has_died_unless_this_node_can_tell_it_to_end() {
    for (younger_by, counts) in [(Duration::from_millis(5), 1), (5 * SECOND, 2)] {
        let mut node = Node::member();
        node.hears(JUNIOR, &[entry("a", 2, 3, 1)]);
        node.now += 10 * SECOND;
        node.hears(node.now - younger_by, &[entry("a", 1, 2, 10)]);
        assert_eq!(node.counts("a"), Some(counts), "younger by {younger_by:?}");
    }
}

#[test]
fn a_copy_that_advertises_the_address_of_its_original_does_not_count() {
    let mut node = Node::member();
    node.hears(SENIOR, &[entry("a", 1, 2, 10)]);
    let syn = Message { kind: Kind::Syn, entries: vec![entry("a", 2, 2, 1)], rest: NO_DELTA };
    let payload = parts::whole(&syn, Sender { cluster_id: OURS, number: 2, age: JUNIOR });
    node.receives(Origin { address: address(2), source: address(3) }, payload);
    assert_eq!(node.counts("a"), Some(1));
}

#[test]
fn only_the_start_that_counts_is_told_and_only_the_living_are_vouched_for() {
    let mut node = Node::member();
    let held = [entry("a", 1, 2, 10), entry("a", 2, 2, 1), entry("dead", 1, 3, 7)];
    node.hears(SENIOR, &[held[0], held[2]]);
    node.hears(JUNIOR, &[held[1]]);
    assert_eq!(node.tells(9, &held), [("me".into(), 5, 1), ("a".into(), 2, 1), ("dead".into(), 1, 0)]);

    let mut newcomer = Node::member();
    newcomer.hears(SENIOR, &[entry("b", 1, 4, 1), entry("dead", 1, 3, 0)]);
    assert_eq!((newcomer.counts("b"), newcomer.counts("dead")), (Some(1), None));
}

#[test]
fn the_dead_are_shown_for_the_grace_and_a_member_that_has_lost_count_is_told_later_too() {
    let mut node = Node::member();
    node.hears(SENIOR, &[entry("a", 7, 2, 10)]);
    node.hears(SENIOR, &[entry("gateway", 1, 3, 10)]);
    for (minutes, shown) in [(14, 2), (2, 0)] {
        node.now += minutes * 60 * SECOND;
        node.filter.roster.forget(|name| name == "a", node.now);
        assert_eq!(node.filter.roster.review(|_, _| false, node.now).len(), shown);
    }
    assert_eq!(node.counts("gateway"), None);
    assert_eq!(node.tells(2, &[]), [("me".into(), 5, 1), ("a".into(), 7, 0)]);
    let Verdict::Pass(passed) = node.hears_from(0, JUNIOR, Kind::Syn, &[entry("a", 1, 8, 1)]) else {
        panic!()
    };
    assert_eq!(Message::decode(&passed.answer.unwrap()).unwrap().entries[0].start, entry("a", 7, 2, 0).start);
}

#[test]
fn nobody_that_started_later_ends_a_process() {
    for is_accepted in [false, true] {
        let mut node = Node::member();
        if is_accepted {
            node.hears(SENIOR, &[entry("a", 1, 2, 1), me()]);
        }
        for (beat, number) in (1..30).zip([4, 5, 6].into_iter().cycle()) {
            node.now += SECOND;
            node.hears(JUNIOR, &[entry("me", number, 7, beat)]);
            let fellow_copy = [entry("b", 2, 8, beat), entry("me", number, 7, beat)];
            assert_eq!(node.hears(JUNIOR, &fellow_copy), Verdict::Ignore);
        }
        assert_eq!((node.rival(), node.counts("b")), (None, None));
    }
}

#[test]
fn an_accepted_process_yields_only_to_the_answer_that_a_later_start_has_replaced_it() {
    let mut node = Node::member();
    node.hears(SENIOR, &[entry("a", 1, 2, 1), me()]);
    for beat in 2..10 {
        node.now += SECOND;
        node.hears(SENIOR, &[entry("a", 1, 2, beat), entry("me", 4, 7, beat)]);
        node.hears_from(OURS, SENIOR, Kind::Syn, &[entry("b", 1, 3, beat), entry("me", 6, 7, beat)]);
    }
    assert_eq!(node.rival(), None);
    node.hears(SENIOR, &[entry("a", 1, 2, 10), entry("me", 6, 7, 10)]);
    assert_eq!(node.rival(), Some(6));
}

#[test]
fn a_member_that_has_moved_names_itself_only_when_its_last_start_is_dead() {
    for last_beat in [2, 99] {
        let mut node = Node::new(Some(OURS), true);
        assert_eq!(node.tells(2, &[]), []);
        for beat in 1..8 {
            let digest = [entry("a", 1, 2, beat), entry("me", 4, 7, beat.min(last_beat))];
            node.hears(SENIOR, &digest);
            node.now += SECOND / 2;
        }
        let lives = last_beat > 8;
        assert_eq!((node.rival(), node.tells(2, &[]).is_empty()), (lives.then_some(4), lives));
    }
}

#[test]
fn a_probe_ends_at_once_on_the_word_of_a_node_that_knows_the_cluster() {
    let mut node = Node::new(Some(OURS), true);
    node.hears(SECOND, &[entry("a", 1, 2, 1)]);
    assert!(node.is_probing());
    node.hears(SENIOR, &[entry("b", 1, 3, 1), entry("me", 4, 7, 0)]);
    assert!(!node.is_probing());
}

#[test]
fn a_node_without_a_record_goes_by_the_cluster_of_its_seeds() {
    let mut node = Node::new(None, false);
    let greet = |node: &mut Node| node.hears_from(THEIRS, SENIOR, Kind::Syn, &[entry("stranger", 1, 3, 1)]);
    assert_eq!(greet(&mut node), Verdict::Ignore);
    node.hears(SENIOR, &[entry("seed", 1, 2, 1)]);
    assert_eq!(greet(&mut node), Verdict::OtherCluster(THEIRS));

    let mut unanswered = Node::new(None, false);
    unanswered.now += SECOND;
    greet(&mut unanswered);
    assert_eq!((node.counts("stranger"), unanswered.counts("stranger")), (None, Some(1)));
}

#[test]
fn chitchat_gets_no_more_starts_than_its_digest_holds() {
    let (mut node, names) = (Node::member(), Vec::from_iter((0..1_000).map(|it| format!("{it:064}"))));
    let entries = Vec::from_iter(names.iter().zip(2..).map(|(name, host)| entry(name, 1, host, 1)));
    let Verdict::Pass(passed) = node.hears(SENIOR, &entries) else { panic!() };
    assert!(passed.is_cut && (59_000..=60_000).contains(&passed.message.len()));
}

#[test]
fn a_message_without_a_trailer_is_refused_as_too_old() {
    let syn =
        Message { kind: Kind::Syn, entries: vec![entry("a", 1, 2, 1)], rest: &message::rest_of_syn("c") };
    let (mut assembly, origin) =
        (Assembly::new(Duration::ZERO), Origin { address: address(2), source: address(2) });
    assert_eq!(assembly.add(origin, syn.encode(), SECOND), Err(BadPart::NoTrailer));
    assert!(assembly.next(SECOND).is_none());
}

#[test]
fn a_part_counts_without_the_others_and_asks_for_no_keys_that_they_may_have_named() {
    let (mut node, names) = (Node::member(), Vec::from_iter((0..50).map(|it| format!("node-{it}"))));
    let digest = |beat| Vec::from_iter(names.iter().zip(2..).map(|(name, host)| entry(name, 1, host, beat)));
    node.hears(SENIOR, &digest(1));
    let message = Message { kind: Kind::SynAck, entries: digest(2), rest: b"a delta" };
    let first = parts::split(&message, Sender { cluster_id: OURS, number: 1, age: SENIOR }, 1).remove(0);
    let Verdict::Pass(passed) = node.receives(Origin { address: address(2), source: address(2) }, first)
    else {
        panic!()
    };
    let passed = Message::decode(&passed.message).unwrap();
    let last_word =
        |name| passed.entries.iter().rfind(|it| it.name == name).map(|it| (it.heartbeat, it.version));
    assert_eq!((last_word("node-1"), last_word("node-49")), (Some((2, 8)), Some((0, u64::MAX))));
    assert_eq!(passed.rest, NO_DELTA);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn parts_are_small_and_make_the_message_in_any_order(
        lengths in prop::collection::vec(1_usize..=64, 0..500),
        rest_bytes in 1_usize..30_000,
        first: prop::sample::Index,
    ) {
        let (names, rest) = ("n".repeat(64), Vec::from_iter((0..rest_bytes).map(|it| it as u8)));
        let far = Start { number: u64::MAX, address: "[2001:db8::1]:7382".parse().unwrap() };
        let entries = lengths.iter().map(|len| match len % 2 {
            0 => entry(&names[..*len], 1, 2, 3),
            _ => Entry::mention(&names[..*len], far),
        });
        let message = Message { kind: Kind::SynAck, entries: entries.collect(), rest: &rest };
        let sender = Sender { cluster_id: OURS, number: 1, age: SENIOR };
        let mut parts = parts::split(&message, sender, 7);
        let first = first.index(parts.len());
        parts.rotate_left(first);
        let mut assembly = Assembly::new(SECOND);
        for part in parts {
            prop_assert!(part.len() <= PART_BYTES && assembly.next(Duration::ZERO).is_none());
            let origin = Origin { address: address(2), source: address(2) };
            prop_assert!(assembly.add(origin, part, Duration::ZERO).is_ok());
        }
        let (arrival, mut joined) = (assembly.next(Duration::ZERO).unwrap(), Vec::new());
        prop_assert_eq!((arrival.sender, arrival.message(&mut joined)), (sender, Some(message)));
    }
}
