//! Pure: the patches of one long collection that this owner has had to refuse.
//!
//! A transfer moves whole leaves, so scattered edits outrun it. Their patches are far smaller, and reach a lagging owner anyway. Once it
//! has the version that they begin with, it can make all later ones itself.

use bytes::Bytes;
use shoal_proto::types::{Patch, Splice, Tag, UnixMillis};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Default)]
pub(super) struct Missed {
    /// By the [exported](Tag::exported) ballot of the version that each makes. Undecided rounds leave dead ends.
    steps: BTreeMap<Tag, Step>,
    pub(super) bytes: usize,
    /// When the last one came.
    pub(super) used: Option<UnixMillis>,
}

struct Step {
    base: Tag,
    splices: Arc<[Splice]>,
    bytes: usize,
}

impl Missed {
    /// Keeps the patch of the round of `ballot`. The oldest go beyond `most` bytes.
    pub(super) fn add(&mut self, ballot: Tag, patch: &Patch, most: usize, now: UnixMillis) {
        // They share the memory of their message.
        let detached = |it: &Splice| Splice { inserted: Bytes::copy_from_slice(&it.inserted), ..*it };
        let (base, bytes) = (patch.base.revision().exported(), patch.bytes() + 2 * size_of::<(Tag, Step)>());
        let step = Step { base, splices: patch.splices.iter().map(detached).collect(), bytes };
        self.bytes += bytes;
        self.bytes -= self.steps.insert(ballot.exported(), step).map_or(0, |it| it.bytes);
        self.used = Some(now);
        while self.bytes > most {
            self.drop_oldest();
        }
    }

    /// Forgets those up to a version that the owner has stored.
    pub(super) fn forget_through(&mut self, ballot: Tag) {
        while self.steps.first_key_value().is_some_and(|(first, _)| *first <= ballot.exported()) {
            self.drop_oldest();
        }
    }

    /// The nearest of the `bases` from which patches lead to the version of `ballot`, and these patches in order.
    pub(super) fn path<'b, B>(
        &self,
        bases: &'b BTreeMap<Tag, B>,
        ballot: Tag,
    ) -> Option<(&'b B, Vec<Arc<[Splice]>>)> {
        let (mut ballot, mut patches) = (ballot.exported(), Vec::new());
        while !bases.contains_key(&ballot) {
            let step = self.steps.get(&ballot).filter(|step| step.base < ballot)?;
            patches.push(step.splices.clone());
            ballot = step.base;
        }
        patches.reverse();
        Some((&bases[&ballot], patches))
    }

    fn drop_oldest(&mut self) {
        self.bytes -= self.steps.pop_first().map_or(0, |(_, step)| step.bytes);
    }
}
