//! Takes room for the bodies of HTTP, gRPC and memcached, or refuses them.

use crate::{
    coordinator::{Buffers, CoordinatorError, Room},
    limits,
};
use bytes::Bytes;

impl Buffers {
    /// Makes `room` so many `bytes` large, or else empty.
    pub(super) fn resize(&self, room: &mut Room, bytes: usize) -> Result<(), CoordinatorError> {
        room.resize(0);
        self.check(bytes).map(|()| room.resize(bytes))
    }

    /// Counts a reply until its last clone is dropped.
    pub(super) fn hold(&self, reply: impl Into<Bytes>) -> Result<Bytes, CoordinatorError> {
        let reply: Bytes = reply.into();
        if reply.len() <= limits::SMALL_BODY_BYTES {
            return Ok(reply);
        }
        self.check(reply.len()).map(|()| self.others().charge(reply))
    }
}
