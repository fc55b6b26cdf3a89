//! Waits for rare events in loops that turn with every request.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

/// Polls `event` only after it has woken its task. `select!` would poll it in every turn, and each poll takes a lock.
pub fn rare<F: Future>(mut event: Pin<&mut F>) -> impl Future<Output = F::Output> + Unpin {
    let mut alarm: Option<Arc<Alarm>> = None;
    poll_fn(move |context| {
        if alarm.as_ref().is_some_and(|it| !it.has_rung.load(SeqCst) && it.task.will_wake(context.waker())) {
            return Poll::Pending;
        }
        let new = Arc::new(Alarm { has_rung: AtomicBool::new(false), task: context.waker().clone() });
        let waker = Waker::from(alarm.insert(new).clone());
        event.as_mut().poll(&mut Context::from_waker(&waker))
    })
}

struct Alarm {
    has_rung: AtomicBool,
    task: Waker,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.has_rung.store(true, SeqCst);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::{cell::Cell, pin::pin};

    #[test]
    fn an_event_is_polled_when_it_wakes_or_moves_to_another_task() {
        let (polls, (sender, mut receiver)) = (Cell::new(0), futures::channel::oneshot::channel());
        let counted = pin!(poll_fn(|context| {
            polls.set(polls.get() + 1);
            receiver.poll_unpin(context)
        }));
        let mut event = rare(counted);
        let tasks = [(); 2].map(|()| Arc::new(Alarm { has_rung: false.into(), task: Waker::noop().clone() }));
        let wakers = tasks.clone().map(Waker::from);
        let mut poll = |task: usize| (event.poll_unpin(&mut Context::from_waker(&wakers[task])), polls.get());
        assert_eq!([0, 0, 1, 1].map(&mut poll), [1, 1, 2, 2].map(|polls| (Poll::Pending, polls)));
        sender.send(7).unwrap();
        assert_eq!(tasks.map(|task| task.has_rung.load(SeqCst)), [false, true]);
        assert_eq!(poll(1), (Poll::Ready(Ok(7)), 3));
    }
}
