//! Where what several replicas make of one request comes together.

use crate::ReplicaResult;
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

/// The outcomes of one request, by who had to do with it, in the order in which they became known. There is one for each
/// request that must be waited for: a channel would take more memory, and more time to make, than all else about a read.
#[derive(Default)]
pub struct Outcomes(Arc<Mutex<Inbox>>);

#[derive(Default)]
struct Inbox {
    // A quorum of three owners.
    outcomes: SmallVec<[(u16, ReplicaResult); 2]>,
    listener: Option<Waker>,
}

impl Outcomes {
    /// Tells what `owner` has made of its part, from wherever that becomes known. Nothing happens if nobody listens any more.
    pub fn of(&self, owner: u16) -> impl FnOnce(ReplicaResult) + Send + 'static + use<> {
        let told = self.0.clone();
        move |outcome| {
            let mut told = told.lock();
            told.outcomes.push((owner, outcome));
            let listener = told.listener.take();
            drop(told);
            listener.into_iter().for_each(Waker::wake);
        }
    }

    /// The next one, if it is known by now.
    pub fn try_next(&mut self) -> Option<(u16, ReplicaResult)> {
        let outcomes = &mut self.0.lock().outcomes;
        (!outcomes.is_empty()).then(|| outcomes.remove(0))
    }

    /// Waits for the next one, for ever if there is none to come.
    pub async fn next(&mut self) -> (u16, ReplicaResult) {
        poll_fn(|context| {
            let mut told = self.0.lock();
            if told.outcomes.is_empty() {
                told.listener = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(told.outcomes.remove(0))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Done, ReplicaError};
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    async fn outcomes_come_in_the_order_in_which_they_became_known_and_none_is_lost() {
        let mut outcomes = Outcomes::default();
        assert!(outcomes.try_next().is_none());
        let [first, second, third] = [1, 2, 3].map(|owner| Done::new(outcomes.of(owner)));
        third.call(Err(ReplicaError::Timeout));
        // Dropped unused, it tells of a broken stream.
        drop(first);
        assert_eq!(outcomes.try_next(), Some((3, Err(ReplicaError::Timeout))));
        assert_eq!(outcomes.next().await, (1, Err(ReplicaError::Disconnected)));
        let late = tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            second.call(Err(ReplicaError::Unreachable));
        });
        assert_eq!(outcomes.next().await, (2, Err(ReplicaError::Unreachable)));
        late.await.unwrap();
        assert!(timeout(Duration::from_millis(10), outcomes.next()).await.is_err());
    }

    #[test]
    fn whoever_tells_too_late_is_not_held_up() {
        let outcomes = Outcomes::default();
        let tell = outcomes.of(7);
        drop(outcomes);
        tell(Err(ReplicaError::Timeout));
    }
}
