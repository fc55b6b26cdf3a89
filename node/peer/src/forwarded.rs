//! Pure: the packed form of an atomic operation on its way to the leader. A script travels only once on each stream.
//!
//! ```text
//! body   program number [fence? (argument:u32 slot:u8)...]
//! ```
//!
//! The part in brackets needs protocol 5. Both ends of a stream keep its last scripts in slots. An argument that is listed with a slot
//! fills that slot, or stands for its script if it is empty.
//!
//! **Rejected:** digests, and a cache of scripts at the leader. One that lacks a script would cost a round trip, and `SCRIPT FLUSH` could
//! fail an operation that is repeated.

use crate::{
    batch::{Packed, Source},
    limits,
};
use bytes::Bytes;
use prost::Message as _;
use shoal_proto::{
    types::{Fence, OperationNumber, Program, ReplicaOp},
    wire::replica::v1 as wire,
};
use std::{ops::RangeInclusive, sync::Arc};

/// The argument after one of these is a script. Any other that is taken for one still arrives unchanged.
const SCRIPT_COMMANDS: [&[u8]; 4] = [b"EVAL", b"EVAL_RO", b"FCALL", b"FCALL_RO"];
/// The sizes of the scripts that are kept.
const KEPT_BYTES: RangeInclusive<usize> = 32..=limits::BULK_BYTES;
/// A shorter script costs less than the number, the fence and the receipt of this form.
const LONG_BYTES: usize = 256;

/// Whether `program` travels in fewer bytes in this form than whole in a batch.
#[inline]
pub fn has_long_script(program: &Program) -> bool {
    program.arguments.windows(2).any(|it| it[1].len() >= LONG_BYTES && is_kept(&it[0], &it[1]))
}

fn is_kept(command: &[u8], script: &[u8]) -> bool {
    KEPT_BYTES.contains(&script.len()) && SCRIPT_COMMANDS.iter().any(|it| it.eq_ignore_ascii_case(command))
}

/// The scripts that one end of a stream remembers.
pub(crate) struct Scripts {
    slots: Vec<Bytes>,
    /// The slot that the sender fills next.
    oldest: usize,
}

impl Scripts {
    pub(crate) fn new() -> Self {
        Self { slots: vec![Bytes::new(); limits::SCRIPTS_PER_STREAM], oldest: 0 }
    }

    /// What travels for an operation. It has to be sent.
    pub(crate) fn pack(
        &mut self,
        mut program: Arc<Program>,
        number: OperationNumber,
        fence: Option<Fence>,
    ) -> impl Packed + use<> {
        let mut listed = Vec::new();
        for place in 1..program.arguments.len() {
            let (command, script) = (&program.arguments[place - 1], &program.arguments[place]);
            if is_kept(command, script) {
                let known = self.slots.iter().position(|it| it == script);
                listed.push((place as u32, known.unwrap_or_else(|| self.keep(script)) as u8));
                if known.is_some() {
                    Arc::make_mut(&mut program).arguments[place] = Bytes::new();
                }
            }
        }
        let fence = fence.map(|it| Bytes::from(wire::Stamp::from(it).encode_to_vec()));
        ((program, number), (fence, listed))
    }

    /// Reads the next operation of the stream. `None` if it is malformed.
    pub(crate) fn unpack(&mut self, body: &Bytes) -> Option<(Option<Fence>, ReplicaOp)> {
        let mut source = Source::of(body, body);
        let (mut program, number): (Program, _) = source.next()?;
        let (fence, listed): (Option<Bytes>, Vec<(u32, u8)>) = source.next().unwrap_or_default();
        for (place, slot) in listed {
            let (argument, slot) =
                program.arguments.get_mut(place as usize).zip(self.slots.get_mut(usize::from(slot)))?;
            match argument.len() {
                0 if !slot.is_empty() => *argument = slot.clone(),
                bytes if KEPT_BYTES.contains(&bytes) => *slot = Bytes::copy_from_slice(argument),
                _ => return None,
            }
        }
        let fence = match fence {
            Some(bytes) => Some(wire::Stamp::decode(bytes).ok()?.try_into().ok()?),
            None => None,
        };
        Some((fence, ReplicaOp::Perform(Arc::new(program), number)))
    }

    /// A copy does not hold on to the buffer of the script's request.
    fn keep(&mut self, script: &[u8]) -> usize {
        let slot = self.oldest;
        (self.slots[slot], self.oldest) =
            (Bytes::copy_from_slice(script), (slot + 1) % limits::SCRIPTS_PER_STREAM);
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::packed;
    use proptest::{collection::vec, prelude::*};
    use shoal_proto::types::UnixMillis;

    const NUMBER: OperationNumber = OperationNumber { id: 1, issued: UnixMillis(1), is_repeat: false };

    fn program(scripts: &[usize]) -> Arc<Program> {
        let arguments =
            scripts.iter().flat_map(|it| ["eval".into(), format!("return {it:1000}").into(), Bytes::new()]);
        Arc::new(Program { keys: Vec::new(), arguments: arguments.collect() })
    }

    proptest! {
        #[test]
        fn operations_arrive_unchanged_while_slots_are_reused(calls in vec(vec(0..2 * limits::SCRIPTS_PER_STREAM, 0..80), 1..6)) {
            let (mut sender, mut receiver) = (Scripts::new(), Scripts::new());
            for program in calls.iter().map(|scripts| program(scripts)) {
                let body = packed(&sender.pack(program.clone(), NUMBER, None));
                prop_assert_eq!(receiver.unpack(&body), Some((None, ReplicaOp::Perform(program, NUMBER))));
            }
        }
    }

    #[test]
    fn a_script_travels_once_and_an_unknown_slot_is_refused() {
        let mut sender = Scripts::new();
        let [first, second] = [(); 2].map(|()| packed(&sender.pack(program(&[7]), NUMBER, None)));
        assert!(first.len() > 1_000 && second.len() < 100);
        assert_eq!(Scripts::new().unpack(&second), None);
        assert!(Scripts::new().unpack(&packed(&(program(&[7]), NUMBER))).is_some(), "the form of protocol 4");
    }
}
