//! Lets busy connections take turns, a few at a time.
//!
//! A core runs its ready tasks one after the other. If a thousand busy connections merely yielded, then links, leases, gossip and modest
//! clients would wait for all of them at each step. Here all but a few of them are not ready.

use crate::limits::RESP_TURN_BYTES;
use thread_local::ThreadLocal;
use tokio::{sync::Semaphore, task::yield_now};

/// Whole turns that run between two turns of any other task.
const AT_ONCE: usize = 2;

/// The queues of all cores of a node.
#[derive(Default)]
pub(super) struct Turns(ThreadLocal<Semaphore>);

impl Turns {
    pub(super) async fn next(&self, bytes: usize) {
        let room = self.0.get_or(|| Semaphore::new(AT_ONCE * RESP_TURN_BYTES));
        let _place = room.acquire_many(bytes.min(RESP_TURN_BYTES) as u32).await;
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::sync::Arc;

    #[tokio::test]
    async fn another_task_waits_for_a_few_busy_connections_and_none_of_these_starves() {
        let (turns, taken) = (Arc::new(Turns::default()), Arc::new(Mutex::new([0; 50])));
        for connection in 0..50 {
            let (turns, taken) = (turns.clone(), taken.clone());
            tokio::spawn(async move {
                loop {
                    turns.next(usize::MAX).await;
                    taken.lock()[connection] += 1;
                }
            });
        }
        let total = || taken.lock().iter().sum::<usize>();
        while let before @ ..500 = total() {
            yield_now().await;
            assert!(total() - before <= 2 * AT_ONCE);
        }
        assert!(taken.lock().iter().all(|turns| *turns >= 9));
    }
}
