//! Pure: the entries that a leader asks owners to accept, in the forms in which they travel.

use crate::replica::Mark;
use shoal_membership::hooks::sometimes;
use shoal_proto::types::{Accept, Patch};
use std::sync::Arc;

#[derive(Debug, Clone)]
pub(super) struct Offer {
    pub(super) whole: Arc<Accept>,
    /// The same with patches in the place of their edits.
    patched: Option<Arc<Accept>>,
}

impl Offer {
    pub(super) fn new(whole: Arc<Accept>, patches: Vec<Patch>) -> Self {
        let patched = (!patches.is_empty()).then(|| {
            sometimes("edit sent as a patch");
            let others = whole.entries.iter().filter(|(key, _)| patches.iter().all(|it| it.key != *key));
            let entries = others.cloned().collect();
            Arc::new(Accept { entries, patches, receipts: whole.receipts.clone(), ..*whole })
        });
        Self { whole, patched }
    }

    /// What travels.
    pub(super) fn sent(&self) -> &Arc<Accept> {
        self.patched.as_ref().unwrap_or(&self.whole)
    }

    /// For an owner that lacks the base of a patch.
    pub(super) fn without_patches(&self) -> Self {
        Self { whole: self.whole.clone(), patched: None }
    }

    pub(super) fn marked(&self, mark: Mark) -> Self {
        let marked = |accept: &Arc<Accept>| {
            let mut accept = Accept::clone(accept);
            accept.receipts.push(mark.receipt(None));
            Arc::new(accept)
        };
        Self { whole: marked(&self.whole), patched: self.patched.as_ref().map(marked) }
    }
}
