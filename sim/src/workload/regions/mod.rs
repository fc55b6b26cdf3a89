//! One caller that goes from region to region, while copies and comparisons race it.

mod calls;

use super::World;
use crate::{
    cluster::{REGIONS, metric, until},
    journal::Request,
    judges::{Event::Region, regions::Event},
    nemesis::episodes::RegionFaults,
    plan::Load,
    regions::{self, Call, KEYS, Step},
    timeline::{self, Fate},
};
use calls::{Reply, Sent, key_of, label};
use shoal_node::{RunningNode, coordinator::Coordinator, limits};
use shoal_proto::types::{Entry, Tag};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const ACTOR: &str = "plan";
/// How long regions may take to compare everything.
const LIMIT: Duration = Duration::from_secs(60);
/// How far tags may be ahead of a region's time.
const CLOCKS_APART: Duration = Duration::from_secs(2);

struct Caller<'a> {
    world: &'a World,
    /// The number of the next call. It chooses the node, so calls that shrinking has left out count too.
    turn: u64,
    failed: u64,
}

pub(super) async fn run(world: Arc<World>) {
    let (mut caller, mut faults) = (Caller { world: &world, turn: 0, failed: 0 }, RegionFaults::new(&world));
    let (regions, rng) = (&world.plan.shape.regions, &mut world.options.stream("travels"));
    let drawn = std::iter::repeat_with(|| {
        let mut plan =
            regions::Plan { regions: regions.clone(), nodes: world.options.nodes, steps: Vec::new() };
        plan.add_calls(rng);
        plan.steps
    });
    let script = &world.plan.script.regions;
    let drawn = drawn.flatten().take_while(|_| script.is_none() && world.goes_on(ACTOR));
    for (region, step) in script.iter().flatten().copied().chain(drawn) {
        world.await_leave_to_call().await;
        match step {
            Step::Call(call, key) if world.journal.steps.call(ACTOR, Some(&label(key))).await => {
                caller.call(region, call, key).await
            }
            Step::Call(..) => caller.turn += 1,
            Step::Wait(millis) => sleep(Duration::from_millis(millis) + world.options.think).await,
            Step::Mend | Step::Start => faults.take(region, step).await,
            _ if !world.journal.steps.fault(ACTOR).await => {}
            Step::Flush => {
                caller
                    .at(region, None, true, "Flush", calls::flush, |reply| {
                        Event::Flushed(region, reply.and_then(|it| it.tag))
                    })
                    .await
            }
            Step::Flood | Step::Purge => caller.overfill(region, step).await,
            _ => faults.take(region, step).await,
        }
    }
    if script.is_some() {
        faults.end().await;
    }
    world.await_audit().await;
    caller.audit().await;
}

/// Waits until all links between regions are up, and no node is further behind than `is_recent` allows.
pub(super) async fn await_comparisons(world: &World, is_recent: impl Fn(Duration) -> bool) {
    let owners = || nodes(world).filter(|(_, node)| !node.local().cluster.view().my_vnodes().is_empty());
    let links = || owners().flat_map(|(_, node)| node.info().regions());
    if !until(LIMIT, || links().all(|link| link.problem.is_none() && link.behind.is_some_and(&is_recent)))
        .await
    {
        world.object("regions converge", format!("after {LIMIT:?}: {:?}", Vec::from_iter(links())));
    }
}

/// The nodes that run, each with its region.
fn nodes(world: &World) -> impl Iterator<Item = (usize, Arc<RunningNode>)> {
    (0..world.cluster.size())
        .filter_map(|node| world.cluster.tenant(node).region.zip(world.cluster.node(node)))
}

/// What each owner of a key holds, with its region.
fn copies(world: &World, key: usize) -> impl Iterator<Item = (usize, Option<Entry>)> {
    let key = key_of(&key.to_string());
    nodes(world).filter_map(move |(region, node)| {
        node.coordinator().hears_of(&key)?;
        Some((region, node.dump().into_iter().find(|(other, _)| *other == key).map(|(_, entry)| entry)))
    })
}

impl Caller<'_> {
    /// Makes a call on the next node of a region, and records it as `text` and as the `event` that is made of its reply.
    async fn at<F: Future<Output = Sent> + Send + 'static>(
        &mut self,
        region: usize,
        key: Option<String>,
        writes: bool,
        text: &str,
        work: impl FnOnce(Arc<Coordinator>) -> F,
        event: impl FnOnce(Option<Reply>) -> Event,
    ) {
        let World { cluster, journal, .. } = self.world;
        let running = |node| Some((node, cluster.node(node)?.coordinator()));
        let mut up = cluster.region(region).into_iter().filter_map(running);
        let Some((via, node)) = up.nth(self.turn as usize % up.clone().count().max(1)) else { return };
        let text = format!("region {region} via node {via}: {text}");
        let request = Request { row: REGIONS[region].to_owned(), from: journal.now(), key, writes, text };
        let (sent, now) = (cluster.host(via).spawn(work(node)).await, journal.now());
        let entry = match &sent {
            Ok(Ok(Reply { text, tag, .. })) => timeline::Entry {
                values: Vec::from_iter(tag.map(Tag::to_bits)),
                ..request.answered(now, text, Fate::Done)
            },
            Ok(Err(error)) => request.answered(now, &error.to_string(), calls::fate(error)),
            Err(_) => request.answered(now, "the node has died", Fate::InDoubt),
        };
        (self.turn, self.failed) = (self.turn + 1, self.failed + u64::from(entry.fate != Fate::Done));
        journal.add(entry, Region(event(sent.ok().and_then(Result::ok))));
    }

    async fn call(&mut self, region: usize, call: Call, key: usize) {
        let (world, number, writes) = (self.world, self.turn, !matches!(call, Call::Get | Call::Look(_)));
        let send = |node| calls::send(node, call, key_of(&key.to_string()), number.to_string().into());
        let event = |reply: Option<Reply>| match call {
            Call::Get => {
                let found = reply.and_then(|reply| reply.found);
                let version = found.as_ref().and_then(|it| it.outcome.tag.zip(it.outcome.revision));
                Event::Read { region, key, value: found.and_then(|it| it.value), version }
            }
            Call::Look(_) => Event::Looked {
                region,
                key,
                held: copies(world, key)
                    .filter_map(|(other, held)| held.filter(|_| other == region))
                    .collect(),
            },
            _ => Event::Wrote {
                region,
                key,
                call,
                number,
                tag: reply.and_then(|it| it.tag).filter(|_| !matches!(call, Call::Expire(_))),
            },
        };
        self.at(
            region,
            Some(label(key)),
            writes,
            &format!("call {number}, {call:?} {}", label(key)),
            send,
            event,
        )
        .await;
    }

    async fn overfill(&mut self, region: usize, step: Step) {
        let world = self.world;
        if step == Step::Purge {
            world.journal.add_since(world.journal.now(), Region(Event::Purged));
        }
        // Each of three nodes keeps two thirds of the values.
        for number in 0..if step == Step::Purge { 40 } else { 80 } {
            let (call, key) = match step {
                Step::Purge => (Call::Delete, key_of(&format!("{number:1000}"))),
                _ => (Call::Set, key_of(&format!("filler {number}"))),
            };
            let send = |node| calls::send(node, call, key, vec![0; 16 << 10]);
            self.at(region, Some("fillers".into()), true, &format!("{call:?} filler {number}"), send, |_| {
                Event::Filled
            })
            .await;
        }
        // Unsettled tombstones stay beyond their room. Those that only another region needs do not.
        sleep(Duration::from_millis(regions::SETTLED_MS).max(4 * world.options.settle_step)).await;
        for (region, stats) in nodes(world).map(|(region, node)| (region, node.local().store.stats())) {
            if (stats.marker_bytes + stats.ghost_bytes) as f64
                > stats.max_bytes as f64 * limits::TOMBSTONE_SHARE
            {
                world.object(
                    "tombstones are bounded",
                    format!("region {region} holds {} bytes", stats.marker_bytes),
                );
            }
        }
    }

    async fn audit(&mut self) {
        let (world, healed, journal) = (self.world, Instant::now(), &self.world.journal);
        await_comparisons(world, |behind| behind + CLOCKS_APART < healed.elapsed()).await;
        let is_alone = world.plan.has_only(&[Load::Travellers]) && world.plan.script.regions.is_some();
        let may_evict = |it: &regions::Region| {
            (it.is_small || !is_alone || world.plan.shape.flash.is_some()) && world.has_evicted()
        };
        let evicts = Vec::from_iter(world.plan.shape.regions.iter().map(may_evict));
        for key in 0..KEYS {
            let copies = copies(world, key)
                .map(|(region, held)| (region, held.filter(|it| it.value().is_some())))
                .collect();
            for region in 0..evicts.len() {
                self.call(region, Call::Get, key).await;
            }
            let entry = journal.sighting("owners", Some(label(key)), &format!("a look at {}", label(key)));
            journal.add(entry, Region(Event::Compared { key, copies, evicts: evicts.clone() }));
        }
        if is_alone {
            let copies = nodes(world).map(|(_, node)| metric(&node, "shoal_region_copies")).sum();
            journal.add_since(journal.now(), Region(Event::Counted(copies)));
            if 4 * self.failed > self.turn {
                world.object("service", format!("{} of {} calls have failed", self.failed, self.turn));
            }
        }
    }
}
