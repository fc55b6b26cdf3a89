//! The bytes that a connection has read and not yet run.

use crate::resp::wire::parser::Parser;
use bytes::BytesMut;
use shoal_node_base::limits;
use shoal_node_coordinator::Located;
use shoal_proto::types::Keyspace;
use std::{collections::VecDeque, iter};

pub(super) struct Input {
    pub(super) bytes: BytesMut,
    /// The largest capacity that `bytes` has had since it was allocated.
    allocated: usize,
    /// It holds the part of a request that it has taken off `bytes`.
    pub(super) parser: Parser,
    pub(super) prefetched: Prefetched,
}

impl Input {
    pub(super) fn new() -> Self {
        Self {
            bytes: BytesMut::new(),
            allocated: 0,
            parser: Parser::new(),
            prefetched: Prefetched::default(),
        }
    }

    /// Notes how large the allocation is, before requests are taken off it.
    #[inline]
    pub(super) fn note_capacity(&mut self) {
        self.allocated = self.allocated.max(self.bytes.capacity());
    }

    /// Frees the memory that the rest does not need.
    #[inline]
    pub(super) fn shrink(&mut self) {
        if self.bytes.is_empty() {
            // Idle connections hold no room for requests.
            (self.bytes, self.allocated, self.prefetched) = Default::default();
        } else if self.allocated > limits::RESP_CHUNK_BYTES.max(2 * self.bytes.capacity()) {
            // The capacity leaves out what was parsed. A small rest would keep a large allocation that nobody counts.
            (self.bytes, self.allocated) = (BytesMut::from(&self.bytes[..]), 0);
        }
    }

    #[inline]
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes.capacity() + self.parser.held_bytes()
    }
}

/// The keys of the last read from the socket.
#[derive(Default)]
pub(super) struct Prefetched {
    pub(super) keyspace: Keyspace,
    /// Each has the bytes from its start to the end of the input, which only a read changes.
    pub(super) keys: VecDeque<(usize, Located)>,
    /// The input has further keys once it is shorter than this. That happens under overload, when requests pile up.
    pub(super) ends_at: usize,
    /// The vnodes of these keys are prefetched too.
    pub(super) has_vnodes: bool,
}

impl Prefetched {
    /// Prefetches what changes of these keys need. Reads do without, so the first change asks for it.
    #[inline]
    pub(super) fn prefetch_vnodes(&mut self, prefetch: impl FnOnce(&mut dyn Iterator<Item = Located>)) {
        if !std::mem::replace(&mut self.has_vnodes, true) {
            prefetch(&mut self.keys.iter().map(|(_, located)| *located));
        }
    }

    /// Whether several requests have come together.
    pub(super) fn is_pipeline(&self) -> bool {
        self.keys.capacity() > 0
    }

    /// The key of `keyspace` that starts so many bytes before the end. Forgets those before it.
    #[inline]
    pub(super) fn take(&mut self, keyspace: Keyspace, from_end: usize) -> Option<Located> {
        let mut passed = iter::from_fn(|| self.keys.pop_front_if(|(at, _)| *at >= from_end));
        let (_, located) = passed.find(|(at, _)| *at == from_end)?;
        (keyspace == self.keyspace).then_some(located)
    }
}
