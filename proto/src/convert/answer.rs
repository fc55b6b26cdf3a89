//! What nodes answer each other.

use super::{
    DecodeError, atomic,
    entry::{entries, entries_to_wire, is_collection, lock_mark, value, value_to_wire},
    finite, phase,
    ring::{accepted, boxed_record, record_to_wire},
    tag_to_wire,
};
use crate::types::{
    ClockReading, HotKey, Inspection, Key, KeysPage, NodeId, NodeReport, NodeStats, ReadAnswer, RebuildPage,
    RebuildState, RebuildStates, Refusal, ReplicaAnswer, RingVote, RoundState, Tag, Trust, ValueType,
    WriteAnswer,
};
use crate::wire::replica::v1 as replica;

impl From<ReplicaAnswer> for replica::reply::Answer {
    fn from(answer: ReplicaAnswer) -> Self {
        match answer {
            ReplicaAnswer::Read(read) => Self::Read(replica::ReadAnswer {
                votes: read.votes,
                version: read.version.map(Into::into),
                collection: is_collection(read.value.as_ref()),
                lock: lock_mark(read.value.as_ref()),
                value: read.value.map(value_to_wire),
                ghost: tag_to_wire(read.ghost),
                confirmed: tag_to_wire(read.confirmed),
                settled: tag_to_wire(read.settled),
                accepted: read.accepted,
            }),
            ReplicaAnswer::Write(write) => Self::Write(replica::WriteAnswer {
                superseded_by: write.superseded_by.map(Into::into),
                was_live: write.was_live,
            }),
            ReplicaAnswer::RebuildStates(states) => {
                let (epoch, phase) = states.number;
                Self::RebuildStates(replica::RebuildStates {
                    generation: states.generation,
                    epoch,
                    phase: phase.number(),
                    states: states.states.into_iter().map(Into::into).collect(),
                })
            }
            ReplicaAnswer::RebuildPage(page) => Self::RebuildPage(replica::RebuildPage {
                entries: entries_to_wire(page.entries),
                uses: page.uses.into(),
                next: page.next.map(Into::into),
            }),
            ReplicaAnswer::RingVote(vote) => Self::RingVote(vote.into()),
            ReplicaAnswer::RingState(record) => {
                Self::RingState(replica::RingState { record: record_to_wire(record) })
            }
            ReplicaAnswer::Report(report) => Self::Report((*report).into()),
            ReplicaAnswer::Inspection(inspection) => Self::Inspection(inspection.into()),
            ReplicaAnswer::Clock(ClockReading { ticks, ready, unix_us, trusted }) => {
                Self::Clock(replica::ClockReading { ticks, ready, unix_us, trusted })
            }
            ReplicaAnswer::Keys(page) => Self::Keys(replica::KeysPage {
                keys: page.keys.into_iter().map(Key::into_bytes).collect(),
                next: page.next.map(Into::into),
            }),
            ReplicaAnswer::Round(states) => Self::Round(replica::RoundStates {
                took_part: states.iter().map(|state| state.took_part).collect(),
                settled: states.iter().map(|state| tag_to_wire(state.settled)).collect(),
                sum: states.iter().map(|state| state.sum).collect(),
                count: states.iter().map(|state| state.count).collect(),
            }),
            ReplicaAnswer::Listed { page, more } => {
                let page = page.into_iter().map(Into::into).collect();
                Self::Listed(replica::ListedPage { page, more })
            }
            ReplicaAnswer::Fetched { entries, answered } => {
                Self::Fetched(replica::Fetched { entries: entries_to_wire(entries), answered })
            }
            ReplicaAnswer::GhostsTaken => Self::GhostsTaken(replica::GhostsTaken {}),
            ReplicaAnswer::Summary(summary) => Self::Summary((*summary).into()),
            ReplicaAnswer::HintKept => Self::HintKept(replica::HintKept {}),
            ReplicaAnswer::DigestsCompared(same) => Self::DigestsCompared(replica::DigestsCompared { same }),
            ReplicaAnswer::WrittenEach(taken) => Self::WrittenEach(replica::WrittenEach { taken }),
            ReplicaAnswer::Lease(answer) => Self::Lease(answer.into()),
            ReplicaAnswer::Decision(decision) => Self::Decision(decision.into()),
            ReplicaAnswer::Promise(promise) => Self::Promise(promise.into()),
            ReplicaAnswer::Called(packed) => Self::Called(packed),
            ReplicaAnswer::Accepted => Self::Accepted(replica::Accepted {}),
            ReplicaAnswer::Refused(refusal) => Self::Refusal(refusal.into()),
        }
    }
}

impl TryFrom<replica::reply::Answer> for ReplicaAnswer {
    type Error = DecodeError;

    fn try_from(answer: replica::reply::Answer) -> Result<Self, DecodeError> {
        use replica::reply::Answer;
        Ok(match answer {
            Answer::Read(read) => {
                let version = read.version.map(TryInto::try_into).transpose()?;
                let value = read.value.map(|bytes| value(bytes, read.collection)).transpose()?;
                Self::Read(ReadAnswer {
                    votes: read.votes,
                    version,
                    value: match &version {
                        Some(version) => value.map(|it| it.with_lock_mark(read.lock, version)),
                        None => value,
                    },
                    ghost: Tag::from_bits(read.ghost),
                    confirmed: Tag::from_bits(read.confirmed),
                    settled: Tag::from_bits(read.settled),
                    accepted: read.accepted,
                })
            }
            Answer::Write(write) => Self::Write(WriteAnswer {
                superseded_by: write.superseded_by.map(TryInto::try_into).transpose()?,
                was_live: write.was_live,
            }),
            Answer::RebuildStates(states) => Self::RebuildStates(RebuildStates {
                generation: states.generation,
                number: (states.epoch, phase(states.phase)?),
                states: states.states.into_iter().map(Into::into).collect(),
            }),
            Answer::RebuildPage(page) => Self::RebuildPage(RebuildPage {
                entries: entries(page.entries)?,
                uses: page.uses.into(),
                next: page.next.map(TryInto::try_into).transpose()?,
            }),
            Answer::RingVote(vote) => Self::RingVote(vote.try_into()?),
            Answer::RingState(state) => Self::RingState(boxed_record(state.record)?),
            Answer::Report(report) => Self::Report(Box::new(report.try_into()?)),
            Answer::Inspection(inspection) => Self::Inspection(inspection.try_into()?),
            Answer::Clock(replica::ClockReading { ticks, ready, unix_us, trusted }) => {
                Self::Clock(ClockReading { ticks, ready, unix_us, trusted })
            }
            Answer::Keys(page) => Self::Keys(KeysPage {
                keys: page.keys.into_iter().map(Key::new).collect::<Result<_, _>>()?,
                next: page.next.map(TryInto::try_into).transpose()?,
            }),
            Answer::Round(states) => Self::Round(round_states(states)?),
            Answer::Listed(replica::ListedPage { page, more }) => {
                let page = page.into_iter().map(TryInto::try_into).collect::<Result<_, DecodeError>>()?;
                Self::Listed { page, more }
            }
            Answer::Fetched(replica::Fetched { entries: keyed, answered }) => {
                Self::Fetched { entries: entries(keyed)?, answered }
            }
            Answer::GhostsTaken(replica::GhostsTaken {}) => Self::GhostsTaken,
            Answer::Summary(summary) => Self::Summary(Box::new(summary.into())),
            Answer::HintKept(replica::HintKept {}) => Self::HintKept,
            Answer::DigestsCompared(replica::DigestsCompared { same }) => Self::DigestsCompared(same),
            Answer::WrittenEach(replica::WrittenEach { taken }) => Self::WrittenEach(taken),
            Answer::Lease(answer) => Self::Lease(answer.try_into()?),
            Answer::Decision(decision) => Self::Decision(decision.try_into()?),
            Answer::Promise(promise) => Self::Promise(promise.try_into()?),
            Answer::Called(packed) => Self::Called(packed),
            Answer::Accepted(replica::Accepted {}) => Self::Accepted,
            Answer::Refusal(refusal) => Self::Refused(refusal.try_into()?),
        })
    }
}

impl From<RebuildState> for replica::RebuildState {
    fn from(state: RebuildState) -> Self {
        Self {
            ready: state.ready,
            founding: state.founding.unwrap_or_default().into_vec(),
            sealed: tag_to_wire(state.sealed),
            confirmed: tag_to_wire(state.confirmed),
            settled: tag_to_wire(state.settled),
            promised: state.promised.map(Into::into),
            regions: state.regions.map(Into::into),
        }
    }
}

impl From<replica::RebuildState> for RebuildState {
    fn from(state: replica::RebuildState) -> Self {
        Self {
            ready: state.ready,
            founding: (!state.founding.is_empty()).then(|| state.founding.into()),
            sealed: Tag::from_bits(state.sealed),
            confirmed: Tag::from_bits(state.confirmed),
            settled: Tag::from_bits(state.settled),
            promised: atomic::ballot(state.promised).ok(),
            regions: state.regions.map(Into::into),
        }
    }
}

impl From<NodeReport> for replica::NodeReport {
    fn from(report: NodeReport) -> Self {
        let stats = report.stats;
        let hot_keys = report.hot_keys.into_iter();
        Self {
            entries: stats.entries,
            expiring: stats.expiring,
            markers: stats.markers,
            bytes: stats.bytes,
            max_bytes: stats.max_bytes,
            hits: stats.hits,
            misses: stats.misses,
            evictions: stats.evictions,
            expirations: stats.expirations,
            vnodes_owned: stats.vnodes_owned,
            vnodes_ready: stats.vnodes_ready,
            hints: stats.hints,
            hint_bytes: stats.hint_bytes,
            connections: stats.connections,
            commands: stats.commands,
            requests: stats.requests,
            uptime_ms: stats.uptime_ms,
            wall_ahead_ms: stats.wall_ahead_ms,
            settled_lag_ms: stats.settled_lag_ms,
            requests_per_second: report.requests_per_second,
            hot_keys: hot_keys
                .map(|hot| replica::HotKey { key: hot.key.into_bytes(), per_second: hot.per_second })
                .collect(),
        }
    }
}

impl TryFrom<replica::NodeReport> for NodeReport {
    type Error = DecodeError;

    fn try_from(report: replica::NodeReport) -> Result<Self, DecodeError> {
        let hot_keys = report.hot_keys.into_iter().map(|hot| {
            let per_second = finite("requests per second of a hot key", hot.per_second)?;
            Ok(HotKey { key: Key::new(hot.key)?, per_second })
        });
        Ok(Self {
            stats: NodeStats {
                entries: report.entries,
                expiring: report.expiring,
                markers: report.markers,
                bytes: report.bytes,
                max_bytes: report.max_bytes,
                hits: report.hits,
                misses: report.misses,
                evictions: report.evictions,
                expirations: report.expirations,
                vnodes_owned: report.vnodes_owned,
                vnodes_ready: report.vnodes_ready,
                hints: report.hints,
                hint_bytes: report.hint_bytes,
                connections: report.connections,
                commands: report.commands,
                requests: report.requests,
                uptime_ms: report.uptime_ms,
                wall_ahead_ms: report.wall_ahead_ms,
                settled_lag_ms: report.settled_lag_ms,
            },
            requests_per_second: finite("requests per second", report.requests_per_second)?,
            hot_keys: hot_keys.collect::<Result<_, DecodeError>>()?,
        })
    }
}

impl From<RingVote> for replica::RingVote {
    fn from(vote: RingVote) -> Self {
        match vote {
            RingVote::Granted { accepted } => {
                let (ballot, record) = accepted.unzip();
                Self {
                    granted: true,
                    accepted_ballot: ballot.map(Into::into),
                    accepted_record: record_to_wire(record),
                    ..Self::default()
                }
            }
            RingVote::Outbid { promised } => Self { promised: Some(promised.into()), ..Self::default() },
            RingVote::Chosen(record) => Self { chosen: Some((*record).into()), ..Self::default() },
            RingVote::Refused(error) => Self { error, ..Self::default() },
        }
    }
}

impl TryFrom<replica::RingVote> for RingVote {
    type Error = DecodeError;

    fn try_from(vote: replica::RingVote) -> Result<Self, DecodeError> {
        if let Some(chosen) = boxed_record(vote.chosen)? {
            return Ok(Self::Chosen(chosen));
        }
        if vote.granted {
            let accepted = accepted(vote.accepted_ballot, vote.accepted_record)?;
            return Ok(Self::Granted {
                accepted: accepted.map(|(ballot, record)| (ballot, Box::new(record))),
            });
        }
        match vote.promised {
            Some(promised) => Ok(Self::Outbid { promised: promised.try_into()? }),
            None => Ok(Self::Refused(vote.error)),
        }
    }
}

impl From<Inspection> for replica::Inspection {
    fn from(inspection: Inspection) -> Self {
        let trust = match inspection.trust {
            Trust::Starting => replica::Trust::Starting,
            Trust::Rebuilding => replica::Trust::Rebuilding,
            Trust::Ready => replica::Trust::Ready,
        };
        Self {
            generation: inspection.generation,
            owner: inspection.owner,
            trust: trust.into(),
            version: inspection.version.map(Into::into),
            value_bytes: inspection.value_bytes,
            value_type: inspection.value_type as u64,
            hinted: inspection.hinted.iter().map(ToString::to_string).collect(),
            ghost: tag_to_wire(inspection.ghost),
            uses: inspection.uses,
            settled: tag_to_wire(inspection.settled),
        }
    }
}

impl TryFrom<replica::Inspection> for Inspection {
    type Error = DecodeError;

    fn try_from(i: replica::Inspection) -> Result<Self, DecodeError> {
        let trust = match replica::Trust::try_from(i.trust) {
            Ok(replica::Trust::Starting) => Trust::Starting,
            Ok(replica::Trust::Rebuilding) => Trust::Rebuilding,
            Ok(replica::Trust::Ready) => Trust::Ready,
            Ok(replica::Trust::Unspecified) | Err(_) => return Err(DecodeError::Missing("trust")),
        };
        Ok(Self {
            generation: i.generation,
            owner: i.owner,
            trust,
            version: i.version.map(TryInto::try_into).transpose()?,
            value_bytes: i.value_bytes,
            value_type: ValueType::from_number(i.value_type)
                .ok_or(DecodeError::OutOfRange { field: "value_type", value: i.value_type })?,
            ghost: Tag::from_bits(i.ghost),
            hinted: i.hinted.iter().map(|node| Ok(NodeId::new(node)?)).collect::<Result<_, DecodeError>>()?,
            uses: i.uses,
            settled: Tag::from_bits(i.settled),
        })
    }
}

impl From<Refusal> for replica::Refusal {
    fn from(refusal: Refusal) -> Self {
        use replica::refusal::Reason;
        let reason = match refusal {
            Refusal::StaleStamp { record, generations } => Reason::StaleStamp(replica::StaleStamp {
                record: record_to_wire(record),
                generations: generations.into_vec(),
            }),
            Refusal::Behind { epoch, phase } => Reason::Behind(replica::Behind { epoch, phase }),
            Refusal::NotOwner => Reason::NotOwner(replica::NotOwner {}),
            Refusal::Late => Reason::Late(replica::Late {}),
            Refusal::Overloaded => Reason::Overloaded(replica::Overloaded {}),
            Refusal::Starting => Reason::Starting(replica::Starting {}),
            Refusal::Sealed { through } => Reason::Sealed(replica::Sealed { through: through.to_bits() }),
            Refusal::Outbid(promised) => Reason::Outbid(promised.into()),
            Refusal::LacksBase => Reason::LacksBase(replica::LacksBase {}),
            Refusal::Full => Reason::Full(replica::Full {}),
            Refusal::Invalid(why) => Reason::Invalid(why),
        };
        Self { reason: Some(reason) }
    }
}

impl TryFrom<replica::Refusal> for Refusal {
    type Error = DecodeError;

    fn try_from(refusal: replica::Refusal) -> Result<Self, DecodeError> {
        use replica::refusal::Reason;
        Ok(match refusal.reason.ok_or(DecodeError::Missing("reason"))? {
            Reason::StaleStamp(stale) => Self::StaleStamp {
                record: boxed_record(stale.record)?,
                generations: stale.generations.into(),
            },
            Reason::Behind(behind) => Self::Behind { epoch: behind.epoch, phase: behind.phase },
            Reason::NotOwner(replica::NotOwner {}) => Self::NotOwner,
            Reason::Late(replica::Late {}) => Self::Late,
            Reason::Overloaded(replica::Overloaded {}) => Self::Overloaded,
            Reason::Starting(replica::Starting {}) => Self::Starting,
            Reason::Sealed(replica::Sealed { through }) => {
                Self::Sealed { through: Tag::from_bits(through).ok_or(DecodeError::Missing("tag"))? }
            }
            Reason::Outbid(promised) => Self::Outbid(atomic::ballot(Some(promised))?),
            Reason::LacksBase(replica::LacksBase {}) => Self::LacksBase,
            Reason::Full(replica::Full {}) => Self::Full,
            Reason::Invalid(why) => Self::Invalid(why),
        })
    }
}

fn round_states(states: replica::RoundStates) -> Result<Vec<RoundState>, DecodeError> {
    let replica::RoundStates { took_part, settled, sum, count } = states;
    if [settled.len(), sum.len(), count.len()] != [took_part.len(); 3] {
        return Err(DecodeError::Missing("part of a round's states"));
    }
    let each = took_part.into_iter().zip(settled).zip(sum.into_iter().zip(count));
    Ok(each
        .map(|((took_part, settled), (sum, count))| RoundState {
            took_part,
            settled: Tag::from_bits(settled),
            sum,
            count,
        })
        .collect())
}
