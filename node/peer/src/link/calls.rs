//! Sends a [call](crate::message) and reads its reply.

use super::{Link, SPACING};
use crate::{
    Done, ReplicaRequest,
    batch::Source,
    message::{Call, PeerError, Reply, Request, packed},
};
use shoal_proto::types::{ReplicaAnswer, ReplicaOp};
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::Instant};

type Outcome = oneshot::Receiver<Result<Reply, PeerError>>;

impl Link {
    /// Sends `call` before it returns, so that it precedes later requests. Only a link that has never had a stream waits for one.
    pub fn send_call<C: Call>(
        self: Arc<Self>,
        call: C,
        timeout: Duration,
    ) -> impl Future<Output = Result<C::Reply, PeerError>> + Send + use<C> {
        let reply = self.send_request(call.into(), timeout);
        async move { C::open(reply.await?).ok_or(PeerError::NoReply) }
    }

    /// Not generic, so that it is compiled once for all calls.
    fn send_request(
        self: Arc<Self>,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Result<Reply, PeerError>> + Send + use<> {
        let deadline = Instant::now() + timeout;
        let is_page = matches!(request, Request::GetEntries(_));
        let mut sent = self.try_send(request, deadline);
        // The link times a page out, unless its bytes are moving.
        let timeout = if is_page && sent.is_ok() { timeout + crate::limits::LONGEST_COPY } else { timeout };
        let reply = async move {
            loop {
                let request = match sent {
                    Ok(outcome) => return outcome.await.unwrap_or(Err(PeerError::NoReply)),
                    Err(request) => request,
                };
                let opened = self.opened.notified();
                if self.protocol().is_none() {
                    self.call();
                    let _ = tokio::time::timeout(SPACING, opened).await;
                }
                sent = self.try_send(*request, deadline);
            }
        };
        async move { tokio::time::timeout(timeout, reply).await.unwrap_or(Err(PeerError::NoReply)) }
    }

    /// Gives `request` back until the link has had a stream.
    fn try_send(&self, request: Request, deadline: Instant) -> Result<Outcome, Box<Request>> {
        if self.protocol().is_none() {
            return Err(Box::new(request));
        }
        let (op, (tell, outcome)) = (ReplicaOp::Call(packed(&request)), oneshot::channel());
        let done =
            Done::new(move |answer| drop(tell.send(answer.map_or(Err(PeerError::NoReply), from_answer))));
        self.submit(ReplicaRequest { stamp: None, op, deadline, done });
        Ok(outcome)
    }
}

fn from_answer(answer: ReplicaAnswer) -> Result<Reply, PeerError> {
    let ReplicaAnswer::Called(reply) = answer else { return Err(PeerError::NoReply) };
    Source::read::<Option<Reply>>(&reply, &reply).ok_or(PeerError::NoReply)?.ok_or(PeerError::UnknownCall)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::Refusal;

    #[test]
    fn an_unknown_call_differs_from_one_that_failed() {
        let called = |reply: Option<Reply>| from_answer(ReplicaAnswer::Called(packed(&reply)));
        assert_eq!(called(Some(Reply::GetStartId(7))), Ok(Reply::GetStartId(7)));
        assert_eq!(called(None), Err(PeerError::UnknownCall));
        assert_eq!(from_answer(ReplicaAnswer::Called(vec![1].into())), Err(PeerError::NoReply));
        assert_eq!(from_answer(ReplicaAnswer::Refused(Refusal::Late)), Err(PeerError::NoReply));
    }
}
