//! What clients do in a run with atomic operations.

use super::{
    World,
    client::{Client, WANDER_PERCENT},
    machine,
    resp::{Failure, Timeout},
};
use crate::{
    atomic::{
        Exchange, Reply, Request,
        calls::Role,
        pipeline::{self, Command, Pipeline},
    },
    content::{KeyId, WriteId},
    history::Operation,
    judges::Event,
    timeline::Entry,
};
use madsim::task::JoinHandle;
use rand::RngExt as _;
use shoal_proto::types::Consistency;
use std::sync::Arc;

/// Has a new client make one request on the first key.
pub(crate) fn begin(world: &Arc<World>, client: u16, via: usize, request: Request) -> JoinHandle<()> {
    let (mut caller, id) =
        (Client::new(client, world.clone()), WriteId { client, sequence: 1, key: KeyId(0) });
    machine(client).spawn(async move { _ = caller.exchange(via, id, request, Consistency::Quorum, 0).await })
}

/// Has a new client increment many counters in one pipeline, and the first key last.
pub(crate) fn count_all(world: &Arc<World>, client: u16, via: usize) -> JoinHandle<()> {
    let pipeline = Pipeline::counting(pipeline::counters(&world.options).chain([KeyId(0)]), client, 0);
    let mut caller = Client::new(client, world.clone());
    machine(client).spawn(async move { _ = caller.send_pipeline(via, pipeline).await })
}

impl Client {
    /// Makes one request and writes it down. Returns its outline.
    pub(super) async fn exchange(
        &mut self,
        node: usize,
        id: WriteId,
        request: Request,
        level: Consistency,
        bytes: usize,
    ) -> Operation {
        let level = if !request.is_atomic() && level.is_quorum(self.world.options.replicas) {
            level
        } else {
            Consistency::Quorum
        };
        let bytes = if Role::of(id.key) == Role::Document { bytes } else { 0 };
        let connected = if matches!(request, Request::Typed(..)) { Ok(()) } else { self.connect(node).await };
        let start = self.world.journal.now();
        let (via, reply) = match (request, connected, &self.session) {
            (Request::Typed(collection, command), ..) => {
                let (setup, lines) = (format!("CL {level}"), [collection.line(id.key, command)]);
                let output =
                    self.redis.call((node, &setup), &lines, self.world.options.request_timeout).await;
                (Some(node), output.map_or_else(|it| failed(request, it), |it| collection.reply(command, it)))
            }
            (_, Ok(()), Some(session)) => {
                (session.node, session.request(id.key.to_key(), request, level, bytes).await)
            }
            (_, Err(error), _) => (Some(node), Reply::Failed { maybe: false, error }),
            (_, Ok(()), None) => unreachable!("connecting leaves a session"),
        };
        let end = self.world.journal.now();
        let exchange = Exchange { id, via, level, start, end, request, reply, is_pipelined: false };
        self.world.hearsay.lock().hear(&exchange);
        self.add(exchange)
    }

    fn add(&self, exchange: Exchange) -> Operation {
        let outline = exchange.outline();
        self.world.journal.add(Entry::of(&outline, exchange.to_string()), Event::Atomic(exchange));
        outline
    }

    /// Sends pipelines until the calls of the run are used up. Each counts as one call.
    pub(super) async fn send_pipelines(&mut self) {
        let mut contact = None;
        for turn in self.turns() {
            let Some((node, time)) = self.begin_turn(turn, contact).await else { continue };
            let World { options, hearsay, .. } = &*self.world;
            let pipeline = Pipeline::draw(options, &hearsay.lock(), self.sequence, time, &mut self.rng);
            let stays =
                self.send_pipeline(node, pipeline).await && !self.rng.random_ratio(WANDER_PERCENT, 100);
            contact = stays.then_some(node);
        }
    }

    /// Writes down each command. Returns whether all are answered.
    async fn send_pipeline(&mut self, node: usize, Pipeline { level, commands }: Pipeline) -> bool {
        let World { options, journal, .. } = &*self.world;
        self.sequence += commands.len() as u32;
        let setup = level.map(|level| format!("CL {level}")).unwrap_or_default();
        let (lines, start): (Vec<_>, _) = (commands.iter().map(Command::line).collect(), journal.now());
        let outputs =
            self.redis.pipeline((node, &setup), &lines, Timeout::Total(options.request_timeout)).await;
        let (via, end, is_answered) = (Some(node), journal.now(), outputs.iter().all(Result::is_ok));
        for (command, output) in commands.iter().zip(outputs) {
            let Command { id, request, level, .. } = *command;
            let reply = output.map_or_else(|it| failed(request, it), |it| command.reply(it));
            self.add(Exchange { id, via, level, start, end, request, reply, is_pipelined: true });
        }
        is_answered
    }
}

fn failed(request: Request, Failure { maybe, error }: Failure) -> Reply {
    Reply::Failed { maybe: maybe && !request.is_read(), error }
}
