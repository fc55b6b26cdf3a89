//! The entries of one reply. A reader that is behind gets a part of what it asks for, never an error, so it always makes progress.

use super::{Entry, Result};
use crate::{Workspace, limits};
use shoal_proto::types::Output;

pub(super) struct Page {
    /// Bytes that further items may take.
    room: usize,
    is_empty: bool,
    is_full: bool,
}

impl Page {
    /// For a reply that also has `beside` bytes of other things.
    pub(super) fn new(workspace: &Workspace<'_>, beside: usize) -> Self {
        let room = workspace.output_bytes.saturating_sub(limits::STREAM_FRAME_BYTES + beside);
        Self { room, is_empty: true, is_full: false }
    }

    /// Whether an item had to stay out. All later ones do, too.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns `item` if it fits. The first one always does.
    pub(super) fn add(&mut self, workspace: &Workspace<'_>, item: Output) -> Option<Output> {
        let bytes = item.bytes();
        self.is_full |=
            !self.is_empty && (bytes > self.room || workspace.work > limits::STREAM_PAGE_WORK_BYTES);
        (self.room, self.is_empty) = (self.room.saturating_sub(bytes), false);
        (!self.is_full).then_some(item)
    }

    /// The same for an entry.
    pub(super) fn show(&mut self, workspace: &mut Workspace<'_>, entry: Entry<'_>) -> Result<Option<Output>> {
        if self.is_full {
            return Ok(None);
        }
        workspace.show(entry).map(|shown| self.add(workspace, shown))
    }

    /// As many of `entries` as fit.
    pub(super) fn fill<'a>(
        &mut self,
        workspace: &mut Workspace<'_>,
        entries: impl Iterator<Item = Entry<'a>>,
    ) -> Result<Vec<Output>> {
        entries.map_while(|entry| self.show(workspace, entry).transpose()).collect()
    }
}
