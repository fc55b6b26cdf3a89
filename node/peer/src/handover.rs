//! Lets a core hand over the work of its whole turn with one wake-up.

use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Wake, Waker},
    thread::{self, ThreadId},
};
use tokio::runtime::Handle;

/// Runs a `task` that other cores give work to. These wake it only after the tasks that are ready there have run.
///
/// Woken at once, it would take the first operation of a pipeline alone, and need another wake-up for the next.
pub async fn in_batches<F: Future>(task: F) -> F::Output {
    let (mut task, mut known) = (pin!(task), None::<(Arc<Handover>, Waker)>);
    poll_fn(|context| {
        known.take_if(|(handover, _)| !handover.task.will_wake(context.waker()));
        let (_, waker) = known.get_or_insert_with(|| {
            let handover = Arc::new(Handover { task: context.waker().clone(), home: thread_id() });
            (handover.clone(), handover.into())
        });
        task.as_mut().poll(&mut Context::from_waker(waker))
    })
    .await
}

struct Handover {
    task: Waker,
    home: ThreadId,
}

impl Wake for Handover {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        match (thread_id() != self.home).then(Handle::try_current) {
            Some(Ok(core)) => {
                let wake = WakeOnDrop(self.task.clone());
                core.spawn(async move { drop(wake) });
            }
            _ => self.task.wake_by_ref(),
        }
    }
}

/// A core that stops drops its tasks without running them.
struct WakeOnDrop(Waker);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.wake_by_ref();
    }
}

fn thread_id() -> ThreadId {
    thread::current().id()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
    use tokio::{runtime::Builder, sync::oneshot};

    #[derive(Default)]
    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, SeqCst);
        }
    }

    #[test]
    fn another_core_wakes_the_task_after_its_turn_or_when_it_stops() {
        for stops in [false, true] {
            let ((sender, receiver), is_woken) = (oneshot::channel(), Arc::new(Flag::default()));
            let (mut task, waker) = (pin!(in_batches(receiver)), Waker::from(is_woken.clone()));
            assert!(task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            let other_core = || {
                let core = Builder::new_current_thread().build().unwrap();
                core.block_on(async { sender.send(()).unwrap() });
                assert!(!is_woken.0.load(SeqCst));
                if stops {
                    drop(core)
                } else {
                    core.block_on(tokio::task::yield_now())
                }
                assert!(is_woken.0.load(SeqCst));
            };
            thread::scope(|scope| _ = scope.spawn(other_core));
        }
    }
}
