//! Many calls in one, through io_uring.

use crate::{
    calls::{Call, SEND_FLAGS},
    limits,
};
use io_uring::{IoUring, opcode, squeue::Entry, types::Fd};
use rustix::net::RecvFlags;
use std::{io, os::fd::AsRawFd as _};

pub(crate) struct Ring(IoUring);

impl Ring {
    /// `None` if the system forbids io_uring, or is older than Linux 5.19.
    pub(crate) fn new() -> Option<Self> {
        IoUring::builder()
            .setup_submit_all()
            .setup_coop_taskrun()
            .build(limits::SOCKETS as u32)
            .ok()
            .map(Self)
    }

    /// Makes the first of `calls`, usually all, and fills the empty `results`. Returns the ring unless the kernel has refused some.
    #[expect(unsafe_code, reason = "the kernel gets pointers to the buffers")]
    pub(crate) fn make(
        mut self,
        calls: &mut [Call<'_>],
        results: &mut Vec<io::Result<usize>>,
    ) -> Option<Self> {
        let mut queue = self.0.submission();
        for (number, call) in calls.iter_mut().enumerate() {
            // SAFETY: `calls` borrows the sockets and buffers until this function returns. By then the kernel has completed each
            // entry that it has taken, and the others are dropped with the ring.
            if unsafe { queue.push(&entry(call).user_data(number as u64)) }.is_ok() {
                results.push(Ok(0));
            }
        }
        drop(queue);
        let mut completed = 0;
        while completed < results.len() {
            // No call waits for its socket, so this one does not either.
            let is_refused = self.0.submit_and_wait(results.len() - completed).is_err_and(is_lasting);
            for done in self.0.completion() {
                let count = usize::try_from(done.result());
                results[done.user_data() as usize] =
                    count.map_err(|_| io::Error::from_raw_os_error(-done.result()));
                completed += 1;
            }
            if is_refused && completed + self.0.submission().len() == results.len() {
                results.truncate(completed);
                return None;
            }
        }
        Some(self)
    }
}

fn is_lasting(error: io::Error) -> bool {
    error.kind() != io::ErrorKind::Interrupted
}

fn entry(call: &mut Call<'_>) -> Entry {
    match call {
        Call::Receive(socket, room) => {
            let receive = opcode::Recv::new(Fd(socket.as_raw_fd()), room.as_mut_ptr(), room.len() as u32);
            receive.flags(RecvFlags::DONTWAIT.bits() as i32).build()
        }
        Call::Send(socket, bytes) => {
            let send = opcode::Send::new(Fd(socket.as_raw_fd()), bytes.as_ptr(), bytes.len() as u32);
            send.flags(SEND_FLAGS.bits() as i32).build()
        }
    }
}
