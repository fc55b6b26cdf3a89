//! Any value of the types that cross the wire.

use crate::atomic_strategies::{self, edit_ballot};
use proptest::collection::{btree_map, vec};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use shoal_proto::types::{
    Ballot, Cause, ClockReading, Consistency, DATABASES, Database, Entry, EventClasses, Fence, Generations,
    Handover, HotKey, Inspection, Key, KeyDigests, KeyListing, KeysPage, Keyspace, Listed, Listing, Member,
    Message, MessageBatch, MessageKind, Namespace, NamespaceLevels, NodeId, NodeReport, NodeState, NodeStats,
    OwnerTable, Phase, PlainWritesMut, PullCursor, ReadAnswer, RebuildPage, RebuildState, RebuildStates,
    Refusal, ReplicaAnswer, ReplicaOp, RingRecord, RingVote, Round, RoundAction, RoundState, Settings,
    SnapshotHead, SnapshotPage, Tag, Trust, UnixMillis, Value, Version, Vnode, WriteAnswer, WriterId,
};
use std::sync::Arc;

// ---- entries ----

pub(crate) fn key() -> impl Strategy<Value = Key> {
    vec(any::<u8>(), 0..64).prop_map(|bytes| Key::new(bytes).unwrap())
}

pub(crate) fn value() -> impl Strategy<Value = Value> {
    vec(any::<u8>(), 0..256).prop_map(|bytes| Value::new(bytes).unwrap())
}

pub(crate) fn tag() -> impl Strategy<Value = Tag> {
    prop_oneof![Just(1), Just(u64::MAX), 1..=u64::MAX].prop_map(|bits| Tag::from_bits(bits).unwrap())
}

fn expires_at() -> impl Strategy<Value = Option<UnixMillis>> {
    of(prop_oneof![Just(1), Just(UnixMillis::MAX.0), 1..=UnixMillis::MAX.0].prop_map(UnixMillis))
}

pub(crate) fn version() -> impl Strategy<Value = Version> {
    (tag(), any::<bool>(), any::<u16>(), expires_at(), of(tag()), any::<u64>()).prop_map(
        |(tag, dead, touch, expires_at, touched_at, value_hash)| Version {
            tag,
            dead,
            touch,
            expires_at,
            touched_at,
            value_hash,
        },
    )
}

pub(crate) fn stamped() -> impl Strategy<Value = Entry> {
    (tag(), any::<u16>(), expires_at(), of(tag()), of(value())).prop_map(
        |(tag, touch, expires_at, touched_at, value)| {
            let entry = match value {
                Some(value) => Entry::live(tag, touch, expires_at, value),
                None => Entry::marker(tag, touch, expires_at),
            };
            entry.touched_at(touched_at)
        },
    )
}

// ---- ring ----

fn node_id() -> impl Strategy<Value = NodeId> {
    "[a-zA-Z0-9.:_@\\[\\]-]{1,64}".prop_map(|text| NodeId::new(&text).unwrap())
}

fn phase() -> impl Strategy<Value = Phase> {
    select(vec![Phase::Old, Phase::WriteBothReadOld, Phase::WriteBothReadNew, Phase::New])
}

fn generations() -> impl Strategy<Value = Generations> {
    vec(any::<u64>(), 0..9).prop_map(Generations::from)
}

pub(crate) fn stamp() -> impl Strategy<Value = Fence> {
    (any::<u64>(), phase(), generations()).prop_map(|(epoch, phase, generations)| Fence {
        epoch,
        phase,
        generations,
    })
}

fn ballot() -> impl Strategy<Value = Ballot> {
    (any::<u64>(), node_id()).prop_map(|(round, proposer)| Ballot { round, proposer })
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    let rest = (any::<(u64, bool)>(), "[a-z0-9-]{0,12}", 1..=u32::MAX, "[a-z.]{0,12}(:[0-9]{1,5})?");
    let named = btree_map(node_id(), rest, 1..8);
    let writers = subsequence((1..=2_047).collect::<Vec<u16>>(), 8);
    (named, writers).prop_map(|(named, writers)| {
        let member = |((node_id, (floor, zone, capacity, peer_address)), writer): ((_, _), u16)| {
            let ((generation_floor, left_behind), writer_id) = (floor, WriterId::member(writer).unwrap());
            Member { node_id, generation_floor, writer_id, zone, capacity, peer_address, left_behind }
        };
        named.into_iter().zip(writers).map(member).collect()
    })
}

/// A table over `members` members, with up to 64 vnodes.
fn table(members: usize) -> impl Strategy<Value = OwnerTable> {
    (1..=members, 0..=6u32).prop_flat_map(move |(replicas, power)| {
        let everyone: Vec<u16> = (0..members as u16).collect();
        let row = subsequence(everyone, replicas).prop_shuffle();
        vec(row, 1usize << power).prop_map(move |rows| OwnerTable::new(replicas, rows.concat()).unwrap())
    })
}

/// A table of as many vnodes, with owners of its own.
fn other_table(members: usize, vnodes: u16) -> impl Strategy<Value = OwnerTable> {
    (1..=members).prop_flat_map(move |replicas| {
        let row = subsequence((0..members as u16).collect::<Vec<u16>>(), replicas).prop_shuffle();
        vec(row, usize::from(vnodes)).prop_map(move |rows| OwnerTable::new(replicas, rows.concat()).unwrap())
    })
}

pub(crate) fn record() -> impl Strategy<Value = RingRecord> {
    let sized = members().prop_flat_map(|members| {
        let tables = table(members.len()).prop_flat_map({
            let members = members.len();
            move |now| (of(other_table(members, now.vnodes())), Just(now))
        });
        (tables, Just(members))
    });
    (1..=u64::MAX, 1..=u64::MAX, phase(), sized, settings()).prop_map(
        |(cluster_id, epoch, phase, ((other, table), members), settings)| {
            let record = RingRecord::new(cluster_id, epoch, phase, members, table, settings).unwrap();
            let handover = other.map(|table| Handover { began: 1 + epoch / 2, table });
            match handover.filter(|_| [Phase::WriteBothReadOld, Phase::WriteBothReadNew].contains(&phase)) {
                Some(handover) => record.with_handover(handover).unwrap(),
                None => record,
            }
        },
    )
}

fn settings() -> impl Strategy<Value = Settings> {
    (namespaces(), vec((0..DATABASES, tag()), 0..3)).prop_map(|(settings, changes)| {
        changes.into_iter().fold(settings, |settings, (number, tag)| {
            let flushed = settings.with_keyspace_flush(Keyspace::new(number).unwrap(), tag).unwrap();
            flushed.with_swap(Database::default(), Database::new(number).unwrap(), tag)
        })
    })
}

fn namespaces() -> impl Strategy<Value = Settings> {
    let level = || of(select(Consistency::LEVELS.to_vec()));
    let levels = (level(), level(), level());
    let prefixes = btree_map(vec(any::<u8>(), 0..8), (levels, any::<u64>()), 0..4);
    (any::<u64>(), any::<u64>(), prefixes).prop_map(|(flush_tag, hash_seed, prefixes)| {
        let namespace = |(prefix, ((read, write, delete), flush_tag)): (Vec<u8>, _)| {
            let levels = NamespaceLevels { read, write, delete };
            Namespace { prefix: prefix.into(), levels, flush_tag }
        };
        Settings::new(flush_tag, hash_seed, prefixes.into_iter().map(namespace).collect()).unwrap()
    })
}

fn boxed() -> impl Strategy<Value = Box<RingRecord>> {
    record().prop_map(Box::new)
}

pub(crate) fn node_state() -> impl Strategy<Value = NodeState> {
    let numbers = (any::<u64>(), any::<u64>(), of(1..=u64::MAX));
    (node_id(), numbers, of(record()), of(ballot()), of((ballot(), record()))).prop_map(
        |(node_id, (generation, incarnation, snapshot), record, promised, accepted)| NodeState {
            node_id,
            generation,
            incarnation,
            snapshot,
            record,
            promised,
            accepted,
        },
    )
}

// ---- requests ----

fn vnodes() -> impl Strategy<Value = Vec<Vnode>> {
    vec(any::<u16>().prop_map(Vnode), 0..16)
}

fn cursor() -> impl Strategy<Value = PullCursor> {
    (any::<u16>(), any::<u64>()).prop_map(|(vnode, hash)| PullCursor { vnode: Vnode(vnode), hash })
}

fn voters() -> impl Strategy<Value = Vec<String>> {
    vec(".{0,20}", 0..4)
}

pub(crate) fn op() -> impl Strategy<Value = ReplicaOp> {
    let cause = select(vec![Cause::User, Cause::Repair, Cause::Hint, Cause::Round, Cause::Rebuild]);
    prop_oneof![
        atomic_strategies::op(),
        (key(), of(version())).prop_map(|(key, known)| ReplicaOp::Read { key, known }),
        (key(), of(version())).prop_map(|(key, known)| ReplicaOp::Peek { key, known }),
        (key(), stamped(), cause).prop_map(|(key, entry, cause)| ReplicaOp::Write { key, entry, cause }),
        (node_id(), any::<u64>(), vnodes()).prop_map(|(node, generation, vnodes)| ReplicaOp::RebuildBegin {
            node,
            generation,
            vnodes
        }),
        (node_id(), any::<u64>(), vnodes(), of(cursor()), any::<u32>(), any::<(u64, bool)>()).prop_map(
            |(node, generation, vnodes, after, max_bytes, (source_generation, popular))| {
                ReplicaOp::RebuildPull {
                    node,
                    generation,
                    vnodes,
                    after,
                    max_bytes,
                    source_generation,
                    popular,
                }
            }
        ),
        (any::<u64>(), ballot(), voters()).prop_map(|(epoch, ballot, voters)| ReplicaOp::RingPrepare {
            epoch,
            ballot,
            voters
        }),
        (ballot(), boxed(), voters()).prop_map(|(ballot, record, voters)| ReplicaOp::RingAccept {
            ballot,
            record,
            voters
        }),
        boxed().prop_map(ReplicaOp::RingLearn),
        Just(ReplicaOp::RingFetch),
        Just(ReplicaOp::Report),
        key().prop_map(|key| ReplicaOp::Inspect { key }),
        Just(ReplicaOp::ReadClock),
        key().prop_map(|key| ReplicaOp::ReadVersion { key }),
        listing().prop_map(ReplicaOp::ListKeys),
        round().prop_map(ReplicaOp::Round),
        (any::<u16>(), of(tag()), tag(), of(any::<u64>()), any::<u32>(), any::<bool>()).prop_map(
            |(vnode, above, through, after, limit, is_all)| {
                let listing = Listing { vnode: Vnode(vnode), above, through, after, limit };
                if is_all { ReplicaOp::List(listing) } else { ReplicaOp::ListEvictionRecords(listing) }
            }
        ),
        (any::<u16>(), vec(any::<u64>(), 0..8), any::<u32>()).prop_map(|(vnode, hashes, max_bytes)| {
            ReplicaOp::Fetch { vnode: Vnode(vnode), hashes, max_bytes }
        }),
        (any::<u16>(), vec((any::<u64>(), version()), 0..8))
            .prop_map(|(vnode, ghosts)| ReplicaOp::Ghosts { vnode: Vnode(vnode), ghosts }),
        (node_id(), key(), stamped()).prop_map(|(node, key, entry)| ReplicaOp::KeepHint { node, key, entry }),
        message_batch().prop_map(ReplicaOp::Publish),
        vec((key(), any::<u64>()), 0..8).prop_map(|keys| {
            let mut digests = KeyDigests::default();
            keys.iter().for_each(|(key, digest)| digests.push(key.as_bytes(), *digest));
            ReplicaOp::CompareDigests(digests)
        }),
        vec((key(), value(), tag(), expires_at(), any::<u64>()), 0..8).prop_map(|writes| {
            let mut plain = PlainWritesMut::default();
            for (key, value, tag, expires_at, digest) in writes {
                plain.push(&key, &Entry::live(tag, 0, expires_at, value), digest);
            }
            ReplicaOp::WriteEach(Arc::new(plain.freeze()))
        }),
    ]
}

fn round() -> impl Strategy<Value = Round> {
    let action =
        select(vec![RoundAction::Seal, RoundAction::Confirm, RoundAction::Settle, RoundAction::Compare]);
    (action, tag(), vnodes()).prop_map(|(action, through, vnodes)| Round { action, through, vnodes })
}

fn round_state() -> impl Strategy<Value = RoundState> {
    (any::<bool>(), of(tag()), any::<u64>(), any::<u64>())
        .prop_map(|(took_part, settled, sum, count)| RoundState { took_part, settled, sum, count })
}

fn listed() -> impl Strategy<Value = Listed> {
    (any::<u64>(), version(), any::<bool>()).prop_map(|(hash, version, ghost)| Listed {
        hash,
        version,
        ghost,
    })
}

fn listing() -> impl Strategy<Value = KeyListing> {
    (vnodes(), of(any::<u16>()), 0..DATABASES, of(cursor()), any::<u32>(), any::<u64>()).prop_map(
        |(vnodes, slot, keyspace, after, limit, source_generation)| KeyListing {
            value_type: shoal_proto::types::ValueType::from_number(u64::from(limit) % 6),
            vnodes,
            slot,
            keyspace: Keyspace::new(keyspace).unwrap(),
            after,
            limit,
            source_generation,
        },
    )
}

// ---- answers ----

pub(crate) fn answer() -> impl Strategy<Value = ReplicaAnswer> {
    prop_oneof![
        atomic_strategies::answer(),
        (any::<[bool; 2]>(), of(version()), of(value()), [of(tag()), of(tag()), of(tag())]).prop_map(
            |([votes, accepted], version, value, [ghost, confirmed, settled])| {
                ReplicaAnswer::Read(ReadAnswer { votes, version, value, ghost, confirmed, settled, accepted })
            }
        ),
        (of(version()), any::<bool>()).prop_map(|(superseded_by, was_live)| ReplicaAnswer::Write(
            WriteAnswer { superseded_by, was_live }
        )),
        rebuild_states().prop_map(ReplicaAnswer::RebuildStates),
        (vec((key(), stamped()), 0..8), vec(any::<u8>(), 0..8), of(cursor())).prop_map(
            |(entries, uses, next)| ReplicaAnswer::RebuildPage(RebuildPage { entries, uses, next })
        ),
        ring_vote().prop_map(ReplicaAnswer::RingVote),
        of(boxed()).prop_map(ReplicaAnswer::RingState),
        report().prop_map(|report| ReplicaAnswer::Report(Box::new(report))),
        inspection().prop_map(ReplicaAnswer::Inspection),
        (any::<u64>(), any::<bool>(), any::<u64>(), any::<bool>()).prop_map(
            |(ticks, ready, unix_us, trusted)| {
                ReplicaAnswer::Clock(ClockReading { ticks, ready, unix_us, trusted })
            }
        ),
        (vec(key(), 0..8), of(cursor()))
            .prop_map(|(keys, next)| ReplicaAnswer::Keys(KeysPage { keys, next })),
        vec(round_state(), 0..8).prop_map(ReplicaAnswer::Round),
        (vec(listed(), 0..8), any::<bool>()).prop_map(|(page, more)| ReplicaAnswer::Listed { page, more }),
        (vec((key(), stamped()), 0..8), any::<u32>())
            .prop_map(|(entries, answered)| ReplicaAnswer::Fetched { entries, answered }),
        Just(ReplicaAnswer::GhostsTaken),
        Just(ReplicaAnswer::HintKept),
        vec(any::<bool>(), 0..8).prop_map(ReplicaAnswer::DigestsCompared),
        vec(any::<bool>(), 0..8).prop_map(ReplicaAnswer::WrittenEach),
        refusal().prop_map(ReplicaAnswer::Refused),
    ]
}

fn rebuild_state() -> impl Strategy<Value = RebuildState> {
    // A vnode has owners, so a founding without generations does not exist and none is sent for none.
    let founding = of(generations().prop_filter("no owners", |generations| !generations.is_empty()));
    (any::<bool>(), founding, of(tag()), of(tag()), of(tag()), of(edit_ballot())).prop_map(
        |(ready, founding, sealed, confirmed, settled, promised)| RebuildState {
            regions: None,
            promised,
            ready,
            founding,
            sealed,
            confirmed,
            settled,
        },
    )
}

pub(crate) fn snapshot_head() -> impl Strategy<Value = SnapshotHead> {
    ((0..=UnixMillis::MAX.0).prop_map(UnixMillis), any::<i64>(), of(tag()))
        .prop_map(|(at, wall_ahead_us, latest)| SnapshotHead { at, wall_ahead_us, latest })
}

pub(crate) fn snapshot_page() -> impl Strategy<Value = SnapshotPage> {
    let entries = vec((key(), stamped()), 0..4);
    (any::<u16>().prop_map(Vnode), of(rebuild_state()), entries, vec(listed(), 0..4))
        .prop_map(|(vnode, state, entries, ghosts)| SnapshotPage { vnode, state, entries, ghosts })
}

fn rebuild_states() -> impl Strategy<Value = RebuildStates> {
    (any::<u64>(), (any::<u64>(), phase()), vec(rebuild_state(), 0..8))
        .prop_map(|(generation, number, states)| RebuildStates { generation, number, states })
}

fn rate() -> impl Strategy<Value = f64> {
    prop_oneof![Just(0.0), Just(f64::MAX), 0.0..1e9]
}

fn report() -> impl Strategy<Value = NodeReport> {
    let hot_key = (key(), rate()).prop_map(|(key, per_second)| HotKey { key, per_second });
    let stats = (any::<[u64; 16]>(), any::<[u32; 2]>(), any::<Option<i64>>());
    let stats = stats.prop_map(|(n, [vnodes_owned, vnodes_ready], wall_ahead_ms)| {
        let [entries, expiring, markers, bytes, max_bytes, hits, misses, evictions, ..] = n;
        let [.., expirations, hints, hint_bytes, connections, commands, requests, uptime_ms, settled_lag_ms] =
            n;
        NodeStats {
            entries,
            expiring,
            markers,
            bytes,
            max_bytes,
            hits,
            misses,
            evictions,
            expirations,
            vnodes_owned,
            vnodes_ready,
            hints,
            hint_bytes,
            connections,
            commands,
            requests,
            uptime_ms,
            wall_ahead_ms,
            settled_lag_ms,
        }
    });
    (stats, rate(), vec(hot_key, 0..4)).prop_map(|(stats, requests_per_second, hot_keys)| NodeReport {
        stats,
        requests_per_second,
        hot_keys,
    })
}

fn ring_vote() -> impl Strategy<Value = RingVote> {
    prop_oneof![
        of((ballot(), boxed())).prop_map(|accepted| RingVote::Granted { accepted }),
        ballot().prop_map(|promised| RingVote::Outbid { promised }),
        boxed().prop_map(RingVote::Chosen),
        ".{0,40}".prop_map(RingVote::Refused),
    ]
}

fn inspection() -> impl Strategy<Value = Inspection> {
    let trust = select(vec![Trust::Starting, Trust::Rebuilding, Trust::Ready]);
    let held = (of(version()), any::<u64>(), of(tag()), of(tag()));
    (any::<u64>(), any::<bool>(), trust, held, vec(node_id(), 0..4), of(any::<u32>())).prop_map(
        |(generation, owner, trust, (version, value_bytes, ghost, settled), hinted, uses)| Inspection {
            generation,
            owner,
            trust,
            version,
            value_bytes,
            value_type: shoal_proto::types::ValueType::from_number(value_bytes % 5).unwrap(),
            ghost,
            hinted,
            uses,
            settled,
        },
    )
}

fn refusal() -> impl Strategy<Value = Refusal> {
    prop_oneof![
        (of(boxed()), generations())
            .prop_map(|(record, generations)| Refusal::StaleStamp { record, generations }),
        (any::<u64>(), any::<u32>()).prop_map(|(epoch, phase)| Refusal::Behind { epoch, phase }),
        Just(Refusal::NotOwner),
        Just(Refusal::Late),
        Just(Refusal::Overloaded),
        Just(Refusal::Starting),
        tag().prop_map(|through| Refusal::Sealed { through }),
        Just(Refusal::Full),
        ".{0,40}".prop_map(Refusal::Invalid),
    ]
}

fn message_batch() -> impl Strategy<Value = MessageBatch> {
    let kind = prop_oneof![Just(MessageKind::Plain), Just(MessageKind::Sharded), Just(MessageKind::WakeUp)];
    let message = (kind, any::<[Vec<u8>; 2]>())
        .prop_map(|(kind, [channel, payload])| Message::new(kind, &channel, &payload));
    (any::<(u64, u64)>(), any::<u32>().prop_map(EventClasses::from_bits), vec(message, 0..3))
        .prop_map(|(sequence, events, messages)| MessageBatch { sequence, events, messages })
}
