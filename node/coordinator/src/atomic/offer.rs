//! Pure: the entries that a leader asks owners to accept, in the forms in which they travel.

use shoal_membership::hooks::sometimes;
use shoal_peer::round::{AcceptKind, Intent};
use shoal_proto::types::{Accept, Patch};
use std::sync::Arc;

#[derive(Debug, Clone)]
pub(super) struct Offer {
    pub(super) whole: Arc<Accept>,
    /// The same with patches in the place of their edits.
    patched: Option<Arc<Accept>>,
    pub(super) intent: Intent,
}

impl Offer {
    pub(super) fn new(whole: Arc<Accept>, patches: Vec<Patch>) -> Self {
        let patched = (!patches.is_empty()).then(|| {
            sometimes("edit sent as a patch");
            let others = whole.entries.iter().filter(|(key, _)| patches.iter().all(|it| it.key != *key));
            let entries = others.cloned().collect();
            Arc::new(Accept { entries, patches, receipts: whole.receipts.clone(), ..*whole })
        });
        Self { whole, patched, intent: Intent::default() }
    }

    /// What travels.
    pub(super) fn sent(&self) -> &Arc<Accept> {
        self.patched.as_ref().unwrap_or(&self.whole)
    }

    /// For an owner that lacks the base of a patch.
    pub(super) fn without_patches(&self) -> Self {
        Self { whole: self.whole.clone(), patched: None, intent: self.intent }
    }

    /// The same as a step of a transaction.
    pub(super) fn with_kind(&self, kind: AcceptKind) -> Self {
        Self { intent: Intent { kind, ..self.intent }, ..self.clone() }
    }

    /// The same for entries that may be decided already.
    pub(super) fn finishing(self) -> Self {
        Self { intent: Intent { is_finishing: true, ..self.intent }, ..self }
    }

    /// See [`Intent::is_at_one`].
    pub(super) fn at_one(self, is_at_one: bool) -> Self {
        Self { intent: Intent { is_at_one, ..self.intent }, ..self }
    }

    /// Whether both are the same message, apart from patches.
    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.whole, &other.whole) && self.intent == other.intent
    }
}
