//! What nodes agree on, and what they keep of it.

use super::{DecodeError, narrow, phase, tag_to_wire};
use crate::types::{
    Ballot, ClusterConfig, Consistency, Databases, Handover, InvalidRecord, Member, Namespace,
    NamespaceLevels, NodeId, NodeState, OwnerTable, Quota, RingRecord, Settings, Tag, WriterId,
};
use crate::wire::ring::v1 as ring;

impl From<Settings> for ring::Settings {
    fn from(settings: Settings) -> Self {
        let namespaces = settings.recorded_namespaces().into_iter().map(Into::into).collect();
        Self {
            flush_tag: settings.flush_tag,
            hash_seed: settings.hash_seed,
            namespaces,
            databases: settings.databases().to_bits(),
            swap_tag: tag_to_wire(settings.last_swap()),
            config: Some(settings.config()).filter(|config| !config.is_empty()).map(Into::into),
        }
    }
}

impl TryFrom<ring::Settings> for Settings {
    type Error = DecodeError;

    fn try_from(settings: ring::Settings) -> Result<Self, DecodeError> {
        let namespaces = settings.namespaces.into_iter().map(TryInto::try_into);
        let namespaces = namespaces.collect::<Result<_, DecodeError>>()?;
        let databases = Databases::from_bits(settings.databases);
        if !databases.is_one_to_one() {
            return Err(DecodeError::OutOfRange { field: "databases", value: settings.databases });
        }
        let unswapped =
            Self::new(settings.flush_tag, settings.hash_seed, namespaces).map_err(InvalidRecord::from)?;
        let config = ClusterConfig::from(settings.config.unwrap_or_default());
        Ok(unswapped.with_config(config).with_databases(databases, Tag::from_bits(settings.swap_tag)))
    }
}

impl From<&ClusterConfig> for ring::ClusterConfig {
    fn from(config: &ClusterConfig) -> Self {
        let named = |(name, text): (&String, &String)| ring::cluster_config::Named {
            name: name.clone(),
            text: text.clone(),
        };
        let quotas = config.quotas.iter().map(|(prefix, quota)| {
            let [bytes, requests] = quota.limits();
            ring::cluster_config::Quota { prefix: prefix.clone(), bytes, requests }
        });
        Self {
            settings: config.settings.iter().map(named).collect(),
            users: config.users.iter().map(named).collect(),
            quotas: quotas.collect(),
        }
    }
}

impl From<ring::ClusterConfig> for ClusterConfig {
    fn from(config: ring::ClusterConfig) -> Self {
        let [settings, users] =
            [config.settings, config.users].map(|all| all.into_iter().map(|it| (it.name, it.text)).collect());
        let quotas =
            config.quotas.into_iter().map(|it| (it.prefix, Quota::new(it.bytes, it.requests))).collect();
        Self { settings, users, quotas }
    }
}

impl From<Namespace> for ring::Namespace {
    fn from(namespace: Namespace) -> Self {
        let name = |level: Option<Consistency>| level.map_or("", Consistency::name).to_owned();
        let NamespaceLevels { read, write, delete } = namespace.levels;
        let (read, write, delete) = (name(read), name(write), name(delete));
        Self { prefix: namespace.prefix, read, write, delete, flush_tag: namespace.flush_tag }
    }
}

impl TryFrom<ring::Namespace> for Namespace {
    type Error = DecodeError;

    fn try_from(namespace: ring::Namespace) -> Result<Self, DecodeError> {
        let levels = NamespaceLevels {
            read: level_named(&namespace.read)?,
            write: level_named(&namespace.write)?,
            delete: level_named(&namespace.delete)?,
        };
        Ok(Self { prefix: namespace.prefix, levels, flush_tag: namespace.flush_tag })
    }
}

/// The level of this name; none has an empty one.
fn level_named(name: &str) -> Result<Option<Consistency>, DecodeError> {
    Ok(if name.is_empty() { None } else { Some(name.parse()?) })
}

impl From<Ballot> for ring::Ballot {
    fn from(ballot: Ballot) -> Self {
        Self { round: ballot.round, proposer: ballot.proposer.to_string() }
    }
}

impl TryFrom<ring::Ballot> for Ballot {
    type Error = DecodeError;

    fn try_from(b: ring::Ballot) -> Result<Self, DecodeError> {
        Ok(Self { round: b.round, proposer: NodeId::new(&b.proposer)? })
    }
}

impl From<RingRecord> for ring::RingRecord {
    fn from(record: RingRecord) -> Self {
        let members = record.members().iter().map(|m| ring::Member {
            node_id: m.node_id.to_string(),
            generation_floor: m.generation_floor,
            writer_id: m.writer_id.get().into(),
            zone: m.zone.clone(),
            capacity: m.capacity,
            peer_address: m.peer_address.clone(),
            left_behind: m.left_behind,
        });
        let handover = record
            .handover()
            .map(|handover| ring::Handover { began: handover.began, table: Some((&handover.table).into()) });
        Self {
            cluster_id: record.cluster_id(),
            epoch: record.epoch(),
            phase: record.phase().number(),
            members: members.collect(),
            table: Some(record.table().into()),
            settings: Some(record.settings().clone().into()),
            handover,
        }
    }
}

impl TryFrom<ring::RingRecord> for RingRecord {
    type Error = DecodeError;

    fn try_from(r: ring::RingRecord) -> Result<Self, DecodeError> {
        let members = r.members.into_iter().map(|m| {
            let writer: u16 = narrow("writer id", m.writer_id)?;
            Ok(Member {
                node_id: NodeId::new(&m.node_id)?,
                generation_floor: m.generation_floor,
                writer_id: WriterId::member(writer)
                    .ok_or(DecodeError::OutOfRange { field: "writer id", value: writer.into() })?,
                zone: m.zone,
                capacity: m.capacity,
                peer_address: m.peer_address,
                left_behind: m.left_behind,
            })
        });
        let members = members.collect::<Result<Vec<_>, DecodeError>>()?;
        let settings = r.settings.unwrap_or_default().try_into()?;
        let record = Self::new(r.cluster_id, r.epoch, phase(r.phase)?, members, owners(r.table)?, settings)?;
        match r.handover {
            Some(ring::Handover { began, table }) => {
                Ok(record.with_handover(Handover { began, table: owners(table)? })?)
            }
            None => Ok(record),
        }
    }
}

impl From<&OwnerTable> for ring::OwnerTable {
    fn from(table: &OwnerTable) -> Self {
        Self {
            vnodes: table.vnodes().into(),
            replicas: table.replicas() as u32,
            owners: table.places().iter().map(|o| u32::from(*o)).collect(),
        }
    }
}

fn owners(table: Option<ring::OwnerTable>) -> Result<OwnerTable, DecodeError> {
    let table = table.ok_or(DecodeError::Missing("owner table"))?;
    let owners = table.owners.into_iter().map(|o| narrow("owner", o)).collect::<Result<Vec<u16>, _>>()?;
    let owners = OwnerTable::new(table.replicas as usize, owners)?;
    if u32::from(owners.vnodes()) != table.vnodes {
        return Err(InvalidRecord::Vnodes(table.vnodes).into());
    }
    Ok(owners)
}

impl From<NodeState> for ring::NodeState {
    fn from(state: NodeState) -> Self {
        let (accepted_ballot, accepted_record) = state.accepted.unzip();
        Self {
            node_id: state.node_id.to_string(),
            generation: state.generation,
            incarnation: state.incarnation,
            snapshot: state.snapshot.unwrap_or_default(),
            record: state.record.map(Into::into),
            promised: state.promised.map(Into::into),
            accepted_ballot: accepted_ballot.map(Into::into),
            accepted_record: accepted_record.map(Into::into),
        }
    }
}

impl TryFrom<ring::NodeState> for NodeState {
    type Error = DecodeError;

    fn try_from(s: ring::NodeState) -> Result<Self, DecodeError> {
        Ok(Self {
            node_id: NodeId::new(&s.node_id)?,
            generation: s.generation,
            incarnation: s.incarnation,
            snapshot: Some(s.snapshot).filter(|checksum| *checksum != 0),
            record: s.record.map(TryInto::try_into).transpose()?,
            promised: s.promised.map(TryInto::try_into).transpose()?,
            accepted: accepted(s.accepted_ballot, s.accepted_record)?,
        })
    }
}

pub(super) fn accepted(
    ballot: Option<ring::Ballot>,
    record: Option<ring::RingRecord>,
) -> Result<Option<(Ballot, RingRecord)>, DecodeError> {
    match (ballot, record) {
        (None, None) => Ok(None),
        (Some(ballot), Some(record)) => Ok(Some((ballot.try_into()?, record.try_into()?))),
        _ => Err(DecodeError::Missing("half of an accepted proposal")),
    }
}

pub(super) fn boxed_record(record: Option<ring::RingRecord>) -> Result<Option<Box<RingRecord>>, DecodeError> {
    Ok(record.map(RingRecord::try_from).transpose()?.map(Box::new))
}

pub(super) fn record_to_wire(record: Option<Box<RingRecord>>) -> Option<ring::RingRecord> {
    record.map(|r| (*r).into())
}
