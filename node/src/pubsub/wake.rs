//! Wakes blocked clients. A key's leader decides both the pop that finds nothing and the push that follows, so no push falls
//! between a client's attempt and its waiting. Clients also poll, since leaders change and messages get lost.

use super::Bus;
use crate::limits;
use shoal_commands::program::Call;
use shoal_proto::types::{Decision, Message, MessageKind, NamedKey, Output};
use xxhash_rust::xxh3::xxh3_64;

impl Bus {
    /// This node has led an attempt at `program`.
    pub(crate) fn decided(&self, program: &Call, decision: &Decision) {
        match decision {
            Decision::Done(Output::Nil | Output::NilArray | Output::Error(_)) if program.is_blocking() => {
                self.await_keys(&program.keys)
            }
            Decision::Done(_) if !program.only_reads() => self.wake(&program.keys),
            _ => {}
        }
    }

    /// A blocking command has found nothing under `keys`.
    fn await_keys(&self, keys: &[NamedKey]) {
        let mut awaited = self.awaited.lock();
        if awaited.len() >= limits::AWAITED_KEYS {
            // Clients that still wait return with their next poll.
            awaited.clear();
        }
        awaited.extend(keys.iter().map(|named| xxh3_64(named.key.as_bytes())));
    }

    /// An operation may have filled `keys`.
    fn wake(&self, keys: &[NamedKey]) {
        let mut awaited = self.awaited.lock();
        for key in keys.iter().map(|named| named.key.as_bytes()) {
            if !awaited.is_empty() && awaited.remove(&xxh3_64(key)) {
                self.publish(&Message::new(MessageKind::WakeUp, key, b""));
            }
        }
    }
}
