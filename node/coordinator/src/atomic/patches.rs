//! Pure: finds the patch that an edit may travel as. Its base is the key's last value, or that of the key which it was renamed from.

use shoal_node_base::limits;
use shoal_proto::types::{Collection, Entry, Key, Patch, Value};

/// Renames of one round that travel as patches. An owner looks through all keys of the round for each.
const RENAMES: usize = 8;
/// Other keys of a round with which a changed collection is compared.
const COMPARED: usize = 4;

/// Makes the patches of one round.
pub(super) struct Patches<'a> {
    /// The large values that the round replaces, if it is a transaction.
    replaced: Vec<(&'a Key, Entry)>,
    renames: usize,
}

impl<'a> Patches<'a> {
    pub(super) fn new(replaced: impl Iterator<Item = (&'a Key, Entry)>) -> Self {
        let replaced = replaced.filter(|(_, base)| base.value_size() > limits::UNPATCHED_BYTES).collect();
        Self { replaced, renames: 0 }
    }

    /// The patch that makes `edit` of `key`, which held `base`.
    #[inline]
    pub(super) fn of(&mut self, key: &Key, base: Option<&Entry>, edit: &Entry) -> Option<Patch> {
        let value = edit.value().filter(|value| value.size() > limits::PATCH_BYTES)?;
        if let Some((source, base)) = self.source(key, base, value) {
            let patch = Patch::after_rename(key, (source, base), edit);
            self.renames += 1;
            return patch;
        }
        let is_worth_it = value.collection().is_some() || value.size() > limits::UNPATCHED_BYTES;
        Patch::between(key, base.filter(|_| is_worth_it)?, edit)
    }

    /// The other key that `value` has come from. Commands before the rename may have changed a long collection.
    fn source(&self, key: &Key, base: Option<&Entry>, value: &Value) -> Option<&(&'a Key, Entry)> {
        let others = self.replaced.iter().filter(|(other, _)| *other != key && self.renames < RENAMES);
        others.clone().find(|(_, old)| old.value().is_some_and(|old| old.is_clone_of(value))).or_else(|| {
            let new = value.long()?;
            let mut long =
                others.filter(|(_, old)| old.value().and_then(Value::long).is_some()).take(COMPARED);
            long.find(|(_, old)| shares_most(new, old))
                .filter(|_| !base.is_some_and(|it| shares_most(new, it)))
        })
    }
}

fn shares_most(new: &Collection, old: &Entry) -> bool {
    old.value().and_then(Value::collection).is_some_and(|old| new.shares_most_with(old))
}
