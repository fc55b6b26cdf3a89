//! Sends an atomic operation to the leader of its key, and then to other nodes.
//!
//! Attempts never run side by side: an earlier one may answer that it has changed nothing while a later one takes effect.

use super::numbering::{Next, Numbering};
use super::operation::{Head, Operation};
use crate::cluster::Cluster;
use crate::config::{ROUND_PAUSE, SEND_PATIENCE};
use crate::course::{ROUNDS, SLOW};
use crate::keyspace::shortly_before;
use crate::node::Node;
use crate::retry::{self, ATTEMPTS};
use crate::span::CallSpan;
use crate::{Client, ClientError};
use shoal_membership::{hooks::sometimes, ring};
use shoal_proto::NUMBER_TOO_OLD;
use shoal_proto::types::{Key, OperationNumber};
use shoal_proto::wire::atomic::v1 as wire;
use std::{ops::ControlFlow, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, transport::Channel};
use tonic_types::StatusExt as _;

/// An attempt that another can follow takes at most one part in so many of the call's time.
const SHARE: u32 = 3;

type Answered<O> = Result<<O as Operation>::Answer, ClientError>;

/// Goes on until an attempt is answered, nothing more can be tried, or `patience` is over.
pub(super) async fn run<O: Operation>(
    client: &Client,
    key: Key,
    operation: O,
    patience: Duration,
    span: &mut CallSpan,
) -> Answered<O> {
    let call = Call { client, key, operation, patience, begun: Instant::now() };
    let Some(cluster) = client.cluster() else {
        let channel = timeout(patience, client.channel()).await.map_err(|_| call.timed_out(false))??;
        return call.send(channel, None, call.left()).await;
    };
    cluster.earn();
    let mut attempts = Attempts { call, cluster, span, numbering: Numbering::default(), sent: 0 };
    attempts.run().await.map_err(|error| retry::last(error, attempts.numbering.maybe))
}

/// What all attempts share.
struct Call<'a, O> {
    client: &'a Client,
    key: Key,
    operation: O,
    patience: Duration,
    begun: Instant,
}

impl<O: Operation> Call<'_, O> {
    async fn send(
        &self,
        channel: Channel,
        number: Option<OperationNumber>,
        patience: Duration,
    ) -> Answered<O> {
        let head = Head {
            key: self.key.to_bytes(),
            deadline_ms: shortly_before(patience).max(1),
            number: number.map(|number| wire::OperationNumber {
                id: number.id.to_be_bytes().to_vec().into(),
                issued_ms: number.issued.0,
                first_attempt: !number.is_repeat,
            }),
        };
        let (sent, sending) = (Instant::now(), self.operation.clone().send(self.client, channel, head));
        let response =
            timeout(patience, sending).await.map_err(|_| self.timed_out(self.operation.writes()))?;
        let (clock_ms, answer) = response.map_err(|status| self.failed(&status, number))?;
        self.client.shared.heard.clock(clock_ms, sent.elapsed());
        Ok(answer)
    }

    fn failed(&self, status: &Status, number: Option<OperationNumber>) -> ClientError {
        // `TagTooOld` cannot say "maybe". Of a repeat the caller knows that already.
        let is_repeat = number.is_some_and(|number| number.is_repeat);
        if let Some(info) = status.get_details_error_info().filter(|info| info.reason == NUMBER_TOO_OLD)
            && (is_repeat || info.metadata.get("maybe").is_some_and(|maybe| maybe == "false"))
        {
            return ClientError::TagTooOld(status.message().to_owned());
        }
        match ClientError::from_status(status) {
            _ if status.code() == Code::Unimplemented => {
                let message = format!("the node runs a release without {}", O::FEATURE);
                ClientError::Unavailable { message, maybe: false }
            }
            ClientError::Unavailable { message, maybe } => {
                ClientError::Unavailable { message, maybe: maybe && self.operation.writes() }
            }
            error => error,
        }
    }

    fn timed_out(&self, maybe: bool) -> ClientError {
        let message = format!("no answer within {} ms", self.begun.elapsed().as_millis());
        ClientError::Timeout { message, maybe }
    }

    fn left(&self) -> Duration {
        self.patience.saturating_sub(self.begun.elapsed())
    }
}

struct Attempts<'a, O> {
    call: Call<'a, O>,
    cluster: &'a Cluster,
    span: &'a mut CallSpan,
    numbering: Numbering,
    /// Nodes that were sent the operation.
    sent: u32,
}

impl<O: Operation> Attempts<'_, O> {
    async fn run(&mut self) -> Answered<O> {
        let slot = ring::slot(self.call.key.as_bytes());
        let mut last = ClientError::Connect { attempts: Vec::new() };
        for round in 1..=ROUNDS {
            let (routes, mut tried) = (self.cluster.routes(), Vec::new());
            while let Some((index, node)) = routes.next_leader(slot, &tried) {
                if self.call.left().is_zero() {
                    return Err(self.call.timed_out(false));
                }
                tried.push(index);
                match self.attempt(node, routes.next_leader(slot, &tried).is_some()).await {
                    ControlFlow::Break(answered) => {
                        if self.call.operation.writes() {
                            self.cluster.note_write(slot, index);
                        }
                        return answered;
                    }
                    // What a node has said tells more.
                    ControlFlow::Continue(ClientError::Connect { .. }) if self.sent > 0 => {}
                    ControlFlow::Continue(error) => last = error,
                }
            }
            if round < ROUNDS {
                sleep(self.cluster.about(ROUND_PAUSE.0 * (1 << round)).min(self.call.left())).await;
            }
        }
        Err(last)
    }

    async fn attempt(&mut self, node: &Node, has_successor: bool) -> ControlFlow<Answered<O>, ClientError> {
        node.on_call(self.cluster.heard.now());
        self.span.attempt(&node.address);
        let patience = if has_successor { SEND_PATIENCE } else { self.call.patience / SHARE };
        let reached =
            timeout(patience.min(self.call.left()), async { (node.room().await, node.channel().await) });
        let error = match reached.await {
            Ok((_room, Ok(channel))) => return self.ask(node, channel, has_successor).await,
            Ok((_, Err(error))) => {
                node.on_unreachable();
                error
            }
            Err(_) => {
                node.on_failure();
                self.call.timed_out(false)
            }
        };
        self.cluster.counters.moves.count();
        ControlFlow::Continue(error)
    }

    /// Sends the operation to one node, and again while that refuses only the number.
    async fn ask(
        &mut self,
        node: &Node,
        channel: Channel,
        has_successor: bool,
    ) -> ControlFlow<Answered<O>, ClientError> {
        self.sent += 1;
        loop {
            let issued = self.cluster.heard.cluster_time().filter(|_| self.call.operation.is_repeatable());
            let number = self.numbering.next(self.cluster.operation_id(), issued);
            let mut patience = self.call.left();
            if has_successor && number.is_some() && self.sent < ATTEMPTS {
                patience = patience.min(self.call.patience / SHARE).min(SLOW);
            }
            let answered = self.call.send(channel.clone(), number, patience).await;
            match answered.map_err(|error| (self.numbering.after(&error), error)) {
                Err((Next::Renumber, _)) => self.cluster.counters.tags_refused.count(),
                Err((Next::Elsewhere, error)) => {
                    node.on_failure();
                    return self.repeat(error);
                }
                answered => {
                    node.on_success(self.cluster.heard.now());
                    return ControlFlow::Break(answered.map_err(|(_, error)| error));
                }
            }
        }
    }

    fn repeat(&self, error: ClientError) -> ControlFlow<Answered<O>, ClientError> {
        tracing::debug!(%error, "attempt failed");
        if self.sent >= ATTEMPTS || !self.cluster.spend() {
            return ControlFlow::Break(Err(error));
        }
        sometimes("call repeated");
        self.cluster.counters.retries.count();
        ControlFlow::Continue(error)
    }
}
