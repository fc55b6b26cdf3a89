//! A future that takes options until it is awaited.

use super::{Error, NoLoader};
use crate::{CallOptions, Consistency};
use futures::future::BoxFuture;
use std::task::{Context, Poll};
use std::{fmt, pin::Pin, time::Duration};

/// A call of a [`Cache`](crate::Cache). It begins when it is first polled, and options that are chosen later have no effect.
#[must_use = "a call does nothing until it is awaited"]
#[non_exhaustive]
pub struct Call<'a, T, E = NoLoader> {
    options: Options,
    start: Option<Start<'a, Result<T, Error<E>>>>,
    running: Option<BoxFuture<'a, Result<T, Error<E>>>>,
}

type Start<'a, T> = Box<dyn FnOnce(Options) -> BoxFuture<'a, T> + Send + 'a>;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Options {
    pub(super) call: CallOptions,
    pub(super) ttl: Option<Duration>,
}

impl<'a, T, E> Call<'a, T, E> {
    pub(super) fn new<F>(options: Options, start: impl FnOnce(Options) -> F + Send + 'a) -> Self
    where
        F: Future<Output = Result<T, Error<E>>> + Send + 'a,
    {
        Self { options, start: Some(Box::new(|options| Box::pin(start(options)))), running: None }
    }

    /// Chooses the consistency level. It cannot lower the level of a counter, and a lock always uses a quorum.
    pub fn level(mut self, level: Consistency) -> Self {
        self.options.call.consistency = Some(level);
        self
    }

    /// Chooses the level [`Consistency::Quorum`].
    pub fn quorum(self) -> Self {
        self.level(Consistency::Quorum)
    }

    /// Bounds each request to the cluster with its retries, and the wait for a lock or for the loads of others. It never cancels the
    /// call's own loader.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.call.timeout = Some(timeout);
        self
    }

    /// Lets what the call stores expire after `ttl`, or never with `None`. Reads, deletes and locks ignore it.
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> Self {
        self.options.ttl = ttl.into();
        self
    }
}

impl<T, E> Future for Call<'_, T, E> {
    type Output = Result<T, Error<E>>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { options, start, running } = self.get_mut();
        running
            .get_or_insert_with(|| start.take().expect("a call starts once")(*options))
            .as_mut()
            .poll(context)
    }
}

impl<T, E> fmt::Debug for Call<'_, T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("options", &self.options).finish_non_exhaustive()
    }
}
