//! Reads and writes of sockets that never block.

#[cfg(target_os = "linux")]
use crate::ring::Ring;
use rustix::net::{RecvFlags, SendFlags};
use std::{io, os::fd::BorrowedFd};
use tokio::io::ReadBuf;

/// One read or write.
pub(crate) enum Call<'a> {
    Receive(BorrowedFd<'a>, &'a mut [u8]),
    Send(BorrowedFd<'a>, &'a [u8]),
}

/// Makes calls in batches.
pub(crate) struct Caller {
    /// The first batch opens the ring, so that an idle frontend takes no file.
    #[cfg(target_os = "linux")]
    opens_ring: bool,
    #[cfg(target_os = "linux")]
    ring: Option<Ring>,
}

/// Writing to a closed socket must not raise a signal. Elsewhere, the socket has an option for that.
#[cfg(target_os = "linux")]
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);
#[cfg(not(target_os = "linux"))]
const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT;

/// Whether the system allows io_uring. Docker and containerd do not by default.
#[must_use]
pub fn has_io_uring() -> bool {
    #[cfg(target_os = "linux")]
    return Ring::new().is_some();
    #[cfg(not(target_os = "linux"))]
    false
}

impl Caller {
    #[cfg(target_os = "linux")]
    pub(crate) fn new(tries_io_uring: bool) -> Self {
        Self { opens_ring: tries_io_uring, ring: None }
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn new(_: bool) -> Self {
        Self {}
    }

    /// Returns how many bytes each call has moved.
    #[cfg_attr(not(target_os = "linux"), expect(unused_mut, reason = "only the ring changes calls"))]
    pub(crate) fn make(&mut self, mut calls: Vec<Call<'_>>) -> Vec<io::Result<usize>> {
        let mut results = Vec::with_capacity(calls.len());
        #[cfg(target_os = "linux")]
        if calls.len() > 1 {
            let ring = if std::mem::take(&mut self.opens_ring) { Ring::new() } else { self.ring.take() };
            self.ring = ring.and_then(|ring| ring.make(&mut calls, &mut results));
        }
        results.extend(calls.into_iter().skip(results.len()).map(Call::make));
        results
    }
}

impl Call<'_> {
    fn make(self) -> io::Result<usize> {
        Ok(match self {
            Self::Receive(socket, room) => rustix::net::recv(socket, room, RecvFlags::DONTWAIT)?.0,
            Self::Send(socket, bytes) => rustix::net::send(socket, bytes, SEND_FLAGS)?,
        })
    }
}

/// Reads into the room of `buffer`, whatever tokio knows of the socket. Returns how many bytes.
#[expect(unsafe_code, reason = "to zero the room first would cost as much as the read")]
pub(crate) fn receive(socket: BorrowedFd<'_>, buffer: &mut ReadBuf<'_>) -> io::Result<usize> {
    // SAFETY: the kernel only writes to the room, so no byte becomes uninitialized.
    let room = unsafe { buffer.unfilled_mut() };
    let count = rustix::net::recv(socket, room, RecvFlags::DONTWAIT)?.0.0.len();
    // SAFETY: the kernel has written so many bytes at the front of the room.
    unsafe { buffer.assume_init(count) };
    buffer.advance(count);
    Ok(count)
}
