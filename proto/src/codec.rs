//! Messages over gRPC. Those that are made of more parts than any message of ours are refused before memory is made for
//! the parts: a part without contents takes two bytes of the message, and some hundred once it is decoded.

use crate::parts::count;
use crate::wire::{
    collections::v1::{EditRequest, ReadRequest},
    kv::v1::{PipelineRequest, PipelineResponse},
    replica::v1::{LinkRequest, LinkResponse},
};
use bytes::Buf as _;
use prost::Message;
use std::{any::TypeId, marker::PhantomData, ops::Range};
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder},
};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// Parts of one message at most.
pub const MAX_PARTS: usize = crate::parts::MAX_PARTS;

/// What all services of ours encode and decode by.
#[derive(Debug, Clone)]
pub struct BoundedCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for BoundedCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

/// The room that is made for a message before its length is known. Calls that carry one key need little, and a large buffer for each
/// of them costs more than it helps; streams use theirs again.
fn room<M: 'static>() -> BufferSettings {
    const SMALL: usize = 1024;
    const PIECE: usize = 32 * 1024;
    let streamed = [
        TypeId::of::<PipelineRequest>(),
        TypeId::of::<PipelineResponse>(),
        TypeId::of::<LinkRequest>(),
        TypeId::of::<LinkResponse>(),
    ];
    if streamed.contains(&TypeId::of::<M>()) {
        BufferSettings::default()
    } else {
        BufferSettings::new(SMALL, PIECE)
    }
}

impl<T, U> Codec for BoundedCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::raw_encoder(room::<T>())
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(ProstCodec::<T, U>::raw_decoder(room::<U>()))
    }
}

/// Decodes messages of a bounded number of parts.
#[derive(Debug, Clone)]
pub struct BoundedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // The whole message lies in one piece; what is malformed is named by the decoding itself.
        let parts = count(buffer.chunk(), envelope::<U>());
        if parts > MAX_PARTS {
            let why = format!("message of {parts} or more parts exceeds the limit of {MAX_PARTS}");
            return Err(Status::resource_exhausted(why));
        }
        self.0.decode(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

/// The fields that hold the parts of a message which is only an envelope.
fn envelope<U: 'static>() -> Range<u32> {
    match TypeId::of::<U>() {
        id if id == TypeId::of::<LinkRequest>() => 3..4,
        id if id == TypeId::of::<LinkResponse>() => 4..5,
        id if id == TypeId::of::<ReadRequest>() || id == TypeId::of::<EditRequest>() => 16..u32::MAX,
        _ => 0..0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{kv::v1 as kv, replica::v1 as replica};

    #[test]
    fn parts_are_counted_where_they_are() {
        let operations =
            |count| kv::PipelineRequest { operations: vec![kv::Operation::default(); count], sent_ms: 0 };
        let parts = |message: &kv::PipelineRequest| count(&message.encode_to_vec(), 0..0);
        assert_eq!((parts(&operations(0)), parts(&operations(7))), (0, 7));
        assert!(parts(&operations(MAX_PARTS)) <= MAX_PARTS);
        assert!(parts(&operations(10 * MAX_PARTS)) > MAX_PARTS);

        let requests = vec![replica::Request::default(); 2 * MAX_PARTS];
        let body = Some(replica::link_request::Body::Batch(replica::Batch { requests }));
        let message = LinkRequest { body }.encode_to_vec();
        assert!(count(&message, envelope::<LinkRequest>()) > MAX_PARTS);
        assert_eq!(count(&message, envelope::<kv::GetRequest>()), 1);
    }

    #[test]
    fn what_a_value_holds_is_no_part() {
        let value =
            kv::PipelineRequest { operations: vec![kv::Operation::default(); 9], sent_ms: 0 }.encode_to_vec();
        let set = kv::SetRequest { key: "k".into(), value: value.into(), ..Default::default() };
        assert_eq!(count(&set.encode_to_vec(), 0..0), 2);
    }

    #[test]
    fn counting_ends_where_a_message_is_broken() {
        for broken in
            [&b"\x0a"[..], b"\x0a\x05ab", b"\x0f", b"\xff\xff\xff\xff\xff\xff", b"\x1a\xff\xff\xff\xff\x0f"]
        {
            assert!(count(broken, 3..4) <= 1, "{broken:?}");
        }
    }
}
