//! Changes and watermarks of regions.

use super::{DecodeError, entry::required_version, narrow, tag_to_wire};
use crate::types::{
    Arrival, Change, Key, RegionId, RegionMarks, RegionProgress, RegionStatus, ReplicaOp, Summarize, Tag,
    Version, Vnode, VnodeSummary,
};
use crate::wire::{
    admin::v1 as admin,
    replica::v1::{self as wire, change::Kind},
};
use std::time::Duration;

pub(super) fn import_to_wire(changes: &[Change], arrival: Arrival) -> wire::Import {
    let (compared, seen) = match arrival {
        Arrival::Copy => (false, 0),
        Arrival::Comparison { seen } => (true, tag_to_wire(seen)),
    };
    wire::Import { changes: changes.iter().cloned().map(Into::into).collect(), compared, seen }
}

pub(super) fn import(
    wire::Import { changes, compared, seen }: wire::Import,
) -> Result<ReplicaOp, DecodeError> {
    let arrival = if compared { Arrival::Comparison { seen: Tag::from_bits(seen) } } else { Arrival::Copy };
    Ok(ReplicaOp::Import(changes.into_iter().map(Change::try_from).collect::<Result<_, _>>()?, arrival))
}

impl From<Change> for wire::Change {
    fn from(change: Change) -> Self {
        let record = |hash, version: Version| wire::Ghost { hash, version: Some(version.into()) };
        let (kind, vnode) = match change {
            Change::Entry(key, entry) => {
                (Kind::Entry(wire::KeyedEntry { key: key.into_bytes(), entry: Some(entry.into()) }), 0)
            }
            Change::Invalidate(vnode, hash, version) => (Kind::Invalidate(record(hash, version)), vnode.0),
            Change::Forget(vnode, hash, version) => (Kind::Forget(record(hash, version)), vnode.0),
            Change::Used(key) => (Kind::Used(key.into_bytes()), 0),
        };
        Self { kind: Some(kind), vnode: vnode.into() }
    }
}

impl TryFrom<wire::Change> for Change {
    type Error = DecodeError;

    fn try_from(change: wire::Change) -> Result<Self, DecodeError> {
        let vnode = Vnode(narrow("vnode", change.vnode)?);
        Ok(match change.kind.ok_or(DecodeError::Missing("change"))? {
            Kind::Entry(wire::KeyedEntry { key, entry }) => {
                Self::Entry(Key::new(key)?, entry.ok_or(DecodeError::Missing("entry"))?.try_into()?)
            }
            Kind::Invalidate(it) => Self::Invalidate(vnode, it.hash, required_version(it.version)?),
            Kind::Forget(it) => Self::Forget(vnode, it.hash, required_version(it.version)?),
            Kind::Used(key) => Self::Used(Key::new(key)?),
        })
    }
}

impl From<RegionMarks> for wire::RegionMarks {
    fn from(marks: RegionMarks) -> Self {
        let regions = marks.regions.into_iter().map(|(region, progress)| wire::RegionProgress {
            region: region.0,
            received: tag_to_wire(progress.received),
            acknowledged: tag_to_wire(progress.acknowledged),
        });
        let [released, dropped, lost, written] =
            [marks.released, marks.dropped, marks.lost, marks.written].map(tag_to_wire);
        Self { regions: regions.collect(), released, dropped, lost, written }
    }
}

impl From<wire::RegionMarks> for RegionMarks {
    fn from(marks: wire::RegionMarks) -> Self {
        let regions = marks.regions.into_iter().map(|it| {
            let [received, acknowledged] = [it.received, it.acknowledged].map(Tag::from_bits);
            (RegionId(it.region), RegionProgress { received, acknowledged })
        });
        let [released, dropped, lost, written] =
            [marks.released, marks.dropped, marks.lost, marks.written].map(Tag::from_bits);
        Self { regions: regions.collect(), released, dropped, lost, written }
    }
}

impl From<Summarize> for wire::Summarize {
    fn from(Summarize { vnode, above, through, marks }: Summarize) -> Self {
        let [above, through] = [above, through].map(tag_to_wire);
        Self { vnode: vnode.0.into(), above, through, marks: Some(marks.into()) }
    }
}

impl TryFrom<wire::Summarize> for Summarize {
    type Error = DecodeError;

    fn try_from(asked: wire::Summarize) -> Result<Self, DecodeError> {
        let [above, through] = [asked.above, asked.through].map(Tag::from_bits);
        let marks = asked.marks.unwrap_or_default().into();
        Ok(Self { vnode: Vnode(narrow("vnode", asked.vnode)?), above, through, marks })
    }
}

impl From<VnodeSummary> for wire::VnodeSummary {
    fn from(VnodeSummary { marks, through, checksum }: VnodeSummary) -> Self {
        Self { marks: Some(marks.into()), through: tag_to_wire(through), checksum }
    }
}

impl From<wire::VnodeSummary> for VnodeSummary {
    fn from(wire::VnodeSummary { marks, through, checksum }: wire::VnodeSummary) -> Self {
        Self { marks: marks.unwrap_or_default().into(), through: Tag::from_bits(through), checksum }
    }
}

impl From<RegionStatus> for admin::Region {
    fn from(RegionStatus { name, problem, lag, behind, backlog_bytes, gaps }: RegionStatus) -> Self {
        let [lag_ms, behind_ms] = [lag, behind].map(|time| Some(time?.as_millis() as u64));
        Self { name, problem, lag_ms, behind_ms, backlog_bytes, gaps }
    }
}

impl From<admin::Region> for RegionStatus {
    fn from(admin::Region { name, problem, lag_ms, behind_ms, backlog_bytes, gaps }: admin::Region) -> Self {
        let [lag, behind] = [lag_ms, behind_ms].map(|millis| millis.map(Duration::from_millis));
        Self { name, problem, lag, behind, backlog_bytes, gaps }
    }
}
