//! One owner of a full cache answers late, while many clients edit the keys of one vnode.

use super::{Outage, Stage};
use crate::{
    fault::{FaultKind, Quirk, Step},
    history::SimTime,
    judges::Event,
    plan::pick,
    workload::{
        resp::{Connections, Timeout},
        sessions::Work,
    },
    world::World,
};
use futures::future::{join_all, join3};
use shoal_proto::types::{Keyspace, Output};
use std::time::Duration;
use tokio::time::sleep;

const CLIENTS: usize = 12;
/// So many keys are left to the slow owner alone.
const SOLE_COPIES: usize = 4;
const THINK: Duration = Duration::from_millis(100);
/// Within so long all nodes know which owner is slow.
const NOTICED: Duration = Duration::from_secs(8);
const LASTS: Duration = Duration::from_secs(11);
/// It is longer than a coordinator waits for a leader, and shorter than an edit waits for an owner.
const PAUSE: Duration = Duration::from_millis(350);
const SINGLE_SLOT: &str = "SELECT 1";

impl Stage<'_> {
    /// Most clients increment old counters. The others take new locks, which the slow owner might hold. Of five owners, another is cut off.
    pub(super) async fn laggard(&mut self) {
        let (world, nodes, redis) = (self.world, self.members(), Connections::default());
        let millis = pick(&mut self.rng, &[30, 100, 200, 300, 700]);
        let (slow, prompt) = (nodes[0], &nodes[self.copies() / 2..]);
        let sole = Vec::from_iter((0..SOLE_COPIES).map(|number| format!("sole:{number}")));
        self.work([Work::Cache(120)]).await;
        // Plain values and edits.
        let stores = sole.iter().enumerate().flat_map(|(number, name)| {
            [
                format!("SET {name} 40 EX 3600"),
                if number % 2 == 0 { format!("INCR {name}") } else { format!("SET {name} 41 EX 3600") },
            ]
        });
        for line in stores.chain((0..CLIENTS).map(|client| format!("SET count:{client} 0"))) {
            call(world, &redis, prompt[0], line, false).await;
        }
        world.await_settled_writes().await;
        let database = Keyspace::new(1).expect("there are more");
        self.forget_beside(
            slow,
            &Vec::from_iter(sole.iter().filter_map(|it| database.key(it.as_bytes()).ok())),
        );

        self.away.insert(slow, (Outage::Slow, world.journal.begin_incident(FaultKind::SlowOwner, &[slow])));
        world.note_absence(&[slow]);
        world.cluster.apply(Step::slow(slow, millis));
        for node in &nodes[1..self.copies() / 2] {
            self.take_away(*node, Outage::Isolated).await;
        }
        let began = world.journal.now();
        let clients = (0..CLIENTS).map(|client| {
            let via = if client < 2 { slow } else { prompt[client % prompt.len()] };
            edit(world, client, (via, via != slow), began)
        });
        join_all(clients).await;

        // Under load a stalled node falls ever further behind. A pause has a known length, and the node still leads last.
        world.cluster.apply(Step::Behave { node: slow, quirk: Quirk::SlowOwner });
        // It works off its backlog.
        self.wait(4_000..5_000).await;
        for name in &sole {
            self.wait(1_000..1_500).await;
            world.cluster.apply(Step::Pause(slow));
            let meanwhile = async {
                sleep(THINK / 10).await;
                call(world, &Connections::default(), prompt[0], "INCR count:0".into(), true).await;
            };
            let thaw = async {
                sleep(PAUSE).await;
                world.cluster.apply(Step::Resume(slow));
            };
            let (count, ..) =
                join3(call(world, &redis, prompt[0], format!("INCR {name}"), false), meanwhile, thaw).await;
            if count != Some(Output::Integer(42)) {
                world.object(
                    "sole copies count",
                    format!("a slow owner holds 41 as {name}, and INCR gives {count:?}"),
                );
            }
        }
    }
}

async fn edit(world: &World, client: usize, (via, is_prompt): (usize, bool), began: SimTime) {
    let (redis, takes_locks) = (Connections::default(), client.is_multiple_of(3));
    sleep(THINK * client as u32 / CLIENTS as u32).await;
    while world.journal.now() < began.plus(LASTS) {
        let line = match takes_locks {
            true => format!("SET lock:{} 1 NX EX 60", world.number()),
            false => format!("INCR count:{client}"),
        };
        call(
            world,
            &redis,
            via,
            line,
            is_prompt && !takes_locks && began.plus(NOTICED) < world.journal.now(),
        )
        .await;
        sleep(THINK).await;
    }
}

async fn call(
    world: &World,
    redis: &Connections,
    via: usize,
    line: String,
    is_bystander: bool,
) -> Option<Output> {
    let timeout = Timeout::Each(3 * world.options.request_timeout);
    let (entry, reply) = redis.timed(&world.journal, (via, SINGLE_SLOT), &[line], timeout).await.pop()?;
    world.journal.add(entry, Event::Crowd { via, is_bystander });
    reply.ok()
}
