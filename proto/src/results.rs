//! What a node answers on a stream. Most of it are values that it has found at once: those it encodes where the message will be, and
//! makes nothing of them first.

use crate::wire::kv::v1::{CopyNotices, OperationResult, Outcome};
use bytes::{Buf, BufMut, BytesMut};
use prost::{
    DecodeError, Message,
    encoding::{
        DecodeContext, WireType, encode_key, encode_varint, encoded_len_varint, message, skip_field, uint64,
    },
};

/// The message `shoal.kv.v1.PipelineResponse`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PipelineResponse {
    /// What became of operations.
    pub results: Vec<OperationResult>,
    /// What became of others. A message that was decoded has none.
    pub encoded: EncodedResults,
    /// The cluster's time in Unix milliseconds, what clients make tags from; 0 while the node does not know it.
    pub clock_ms: u64,
}

/// Results as they stand in a message.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EncodedResults {
    bytes: BytesMut,
    count: usize,
    /// Here because programs of the first release name every field of [`PipelineResponse`].
    copies: Option<Box<CopyNotices>>,
}

/// The room that results begin with, so that a message of a few small values need not grow.
const FIRST_BYTES: usize = 1024;

const RESULTS: u32 = 1;
const CLOCK: u32 = 2;
const COPIES: u32 = 3;
// Of a result.
const ID: u32 = 1;
const GET: u32 = 2;
// Of what a read comes to.
const VALUE: u32 = 1;
const OUTCOME: u32 = 2;

impl EncodedResults {
    /// Adds what the read with this `id` came to: a value of `len` bytes in `pieces`.
    pub fn push_value<'a>(
        &mut self,
        id: u64,
        len: usize,
        pieces: impl Iterator<Item = &'a [u8]>,
        outcome: &Outcome,
    ) {
        let outcome_len = outcome.encoded_len();
        let get_len = part_len(len) + part_len(outcome_len);
        let result_len = uint64::encoded_len(ID, &id) + part_len(get_len);
        let bytes = &mut self.bytes;
        bytes.reserve(part_len(result_len).max(if self.count == 0 { FIRST_BYTES } else { 0 }));
        begin_part(RESULTS, result_len, bytes);
        uint64::encode(ID, &id, bytes);
        begin_part(GET, get_len, bytes);
        begin_part(VALUE, len, bytes);
        pieces.for_each(|piece| bytes.put_slice(piece));
        begin_part(OUTCOME, outcome_len, bytes);
        outcome.encode_raw(bytes);
        self.count += 1;
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Bytes that they take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Bytes of a field with so many bytes in it, where its number is small.
fn part_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

fn begin_part(number: u32, len: usize, bytes: &mut BytesMut) {
    encode_key(number, WireType::LengthDelimited, bytes);
    encode_varint(len as u64, bytes);
}

impl PipelineResponse {
    /// Sets the field `copies`.
    #[must_use]
    pub fn with_copies(mut self, copies: Option<CopyNotices>) -> Self {
        self.encoded.copies = copies.map(Box::new);
        self
    }

    /// Takes the field `copies`.
    pub fn take_copies(&mut self) -> Option<CopyNotices> {
        self.encoded.copies.take().map(|copies| *copies)
    }

    /// All results, in any order.
    ///
    /// # Panics
    /// Never: nothing that was received is decoded here, only what [`EncodedResults::push_value`] has made.
    #[must_use]
    pub fn into_results(self) -> Vec<OperationResult> {
        let mut results = self.results;
        if !self.encoded.is_empty() {
            // Only in simulation, which hands messages over as they are.
            results.extend(Self::decode(self.encoded.bytes).expect("was encoded here").results);
        }
        results
    }
}

impl Message for PipelineResponse {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        message::encode_repeated(RESULTS, &self.results, buffer);
        buffer.put_slice(&self.encoded.bytes);
        if self.clock_ms != 0 {
            uint64::encode(CLOCK, &self.clock_ms, buffer);
        }
        if let Some(copies) = &self.encoded.copies {
            message::encode(COPIES, copies, buffer);
        }
    }

    fn merge_field(
        &mut self,
        number: u32,
        kind: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match number {
            RESULTS => message::merge_repeated(kind, &mut self.results, buffer, context),
            CLOCK => uint64::merge(kind, &mut self.clock_ms, buffer, context),
            COPIES => message::merge(kind, self.encoded.copies.get_or_insert_default(), buffer, context),
            _ => skip_field(kind, number, buffer, context),
        }
    }

    fn encoded_len(&self) -> usize {
        let clock = if self.clock_ms == 0 { 0 } else { uint64::encoded_len(CLOCK, &self.clock_ms) };
        let copies = self.encoded.copies.as_ref().map_or(0, |copies| message::encoded_len(COPIES, copies));
        message::encoded_len_repeated(RESULTS, &self.results) + self.encoded.bytes() + clock + copies
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::kv::v1::{GetResponse, operation_result::Result as Answer};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_is_encoded_is_what_the_messages_would_be(
            ids: Vec<u64>, value in proptest::collection::vec(any::<u8>(), 0..300), cut: usize, tag: u64, clock_ms: u64
        ) {
            let outcome = Outcome { tag, asked: 1, ttl_ms: tag, ..Outcome::default() };
            let get = GetResponse { value: Some(value.clone().into()), outcome: Some(outcome), session: None };
            let result = |id: &u64| OperationResult { id: *id, result: Some(Answer::Get(get.clone())) };
            let results: Vec<_> = ids.iter().map(result).collect();
            let (one, other) = value.split_at(cut % (value.len() + 1));
            let mut encoded = EncodedResults::default();
            ids.iter().for_each(|id| encoded.push_value(*id, value.len(), [one, other].into_iter(), &outcome));
            prop_assert_eq!(encoded.len(), ids.len());

            let plain = PipelineResponse { results, clock_ms, ..Default::default() };
            let message = PipelineResponse { encoded, clock_ms, ..Default::default() };
            let bytes = message.encode_to_vec();
            prop_assert_eq!(&bytes, &plain.encode_to_vec());
            prop_assert_eq!(bytes.len(), message.encoded_len());
            prop_assert_eq!(PipelineResponse::decode(&*bytes), Ok(plain.clone()));
            prop_assert_eq!(message.into_results(), plain.results);
        }
    }
}
