//! Pure: the events and messages of rounds that have failed in doubt.
//!
//! A rise of the floor interrupts a round although no node has failed. Its operations then get their answers from receipts, which
//! hold no effects. So the leader keeps these until the repeats arrive.

use shoal_commands::effect::Effect;
use shoal_proto::types::Vnode;
use std::collections::BTreeMap;

/// Effects in order, each with the id of its operation.
pub(super) type Effects = Vec<(u128, Effect)>;

/// Those of at most one round for each vnode.
#[derive(Default)]
pub(super) struct Unpublished(BTreeMap<Vnode, Effects>);

impl Unpublished {
    pub(super) fn keep(&mut self, vnode: Vnode, effects: Effects) {
        if !effects.is_empty() {
            self.0.insert(vnode, effects);
        }
    }

    /// The effects of the operations that a round has `recalled`. It drops those of the others that the round has `answered`.
    pub(super) fn take(
        &mut self,
        vnode: Vnode,
        recalled: &[u128],
        answered: impl Fn(u128) -> bool,
    ) -> Effects {
        let Some(mut kept) = self.0.remove(&vnode) else { return Vec::new() };
        let due =
            kept.extract_if(.., |(id, _)| answered(*id)).filter(|(id, _)| recalled.contains(id)).collect();
        self.keep(vnode, kept);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Message, MessageKind};

    #[test]
    fn effects_are_published_once_and_only_if_their_attempt_has_counted() {
        let effect = |id| (id, Effect::Message(Message::new(MessageKind::Plain, b"channel", b"text")));
        let mut unpublished = Unpublished::default();
        unpublished.keep(Vnode(1), [1, 2, 3].map(effect).into());
        unpublished.keep(Vnode(1), Vec::new());
        let mut take = |recalled: &[u128], answered: &[u128]| {
            Vec::from_iter(
                unpublished.take(Vnode(1), recalled, |id| answered.contains(&id)).iter().map(|it| it.0),
            )
        };
        // The second one has run again.
        assert_eq!([take(&[1], &[1, 2]), take(&[1, 2, 3], &[1, 2, 3])], [[1], [3]]);
    }
}
