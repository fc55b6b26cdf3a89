//! Serves the streams of other regions. Any node does, for all owners of its region.

use super::{
    Regions,
    ask_owners::Owners,
    difference,
    frames::{self, CLOSED, FRAMES_AHEAD, UNEXPECTED, frame, refusal, text},
    link::Link,
    transfer,
};
use crate::{
    Need, Proof,
    handshake::{NONCE_BYTES, Proven},
    vnode_of_change,
};
use futures::future::{BoxFuture, join, join_all, try_join};
use parking_lot::Mutex;
use rand::{Rng as _, rngs::StdRng};
use shoal_membership::hooks::{buggify, stall};
use shoal_node_base::{limits, mutant};
use shoal_proto::{
    types::{Change, Entry, Key, Listing, RegionId, RegionMarks, Summarize, Tag, Vnode},
    wire::{
        region::v1::{Changes, Envelope, Frame, envelope::Body, frame::Kind, region_server::Region},
        replica::v1::{self as wire, Accepted, ListedPage, Welcome},
    },
};
use std::{collections::BTreeMap, convert::Infallible, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

const TOO_FEW: &str = "too few owners answer";

type Outbound = mpsc::Sender<Result<Frame, Status>>;

/// Reads at QUORUM. The coordinator does that, of which this module knows no more.
pub trait ReadsQuorum: Send + Sync {
    fn read_quorum<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, Result<Option<Entry>, String>>;
}

/// The gRPC service that other regions dial.
pub struct RegionService {
    server: Option<Server>,
    rng: Mutex<StdRng>,
    /// Places for streams that have still to prove themselves.
    unproven: Arc<Semaphore>,
    closing: CancellationToken,
}

#[derive(Clone)]
struct Server {
    regions: Arc<Regions>,
    reader: Arc<dyn ReadsQuorum>,
}

/// A stream that has not proven itself.
struct Stranger {
    nonce: [u8; NONCE_BYTES],
    proof: Proof,
    _place: OwnedSemaphorePermit,
}

impl RegionService {
    pub fn new(
        regions: Option<Arc<Regions>>,
        reader: Arc<dyn ReadsQuorum>,
        rng: StdRng,
        closing: CancellationToken,
    ) -> Self {
        let unproven = Arc::new(Semaphore::new(limits::UNPROVEN_PEERS));
        Self {
            server: regions.map(|regions| Server { regions, reader }),
            rng: Mutex::new(rng),
            unproven,
            closing,
        }
    }
}

#[tonic::async_trait]
impl Region for RegionService {
    type LinkStream = ReceiverStream<Result<Frame, Status>>;

    async fn link(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::LinkStream>, Status> {
        let server =
            self.server.clone().ok_or_else(|| Status::unauthenticated("regions is not set there"))?;
        let Ok(_place) = self.unproven.clone().try_acquire_owned() else {
            return Err(Status::resource_exhausted("too many regions are proving themselves at once"));
        };
        let proof = request.extensions().get::<Proof>().cloned().unwrap_or_default();
        let mut stranger = Stranger { nonce: [0; NONCE_BYTES], proof, _place };
        self.rng.lock().fill_bytes(&mut stranger.nonce);
        let (outbound, frames) = mpsc::channel(FRAMES_AHEAD);
        tokio::spawn(self.closing.clone().run_until_cancelled_owned(async move {
            let Err(why) = server.serve(stranger, request.into_inner(), &outbound).await;
            // The dialling node logs it, if it still listens.
            let _ = outbound.try_send(Ok(frame(Kind::Rejected(why))));
        }));
        Ok(Response::new(ReceiverStream::new(frames)))
    }
}

impl Server {
    async fn serve(
        &self,
        stranger: Stranger,
        mut inbound: Streaming<Frame>,
        outbound: &Outbound,
    ) -> Result<(Infallible, Infallible), String> {
        let (link, proven) = self.shake_hands(stranger, &mut inbound, outbound).await?;
        let (answers, mut queue) = mpsc::channel(limits::REGION_REQUESTS);
        let send = async {
            loop {
                let frame = frames::pack(&mut queue).await?;
                outbound.send(Ok(frame)).await.map_err(|_| CLOSED)?;
            }
        };
        try_join(self.take_requests(link, &proven, inbound, answers), send).await
    }

    async fn shake_hands(
        &self,
        stranger: Stranger,
        inbound: &mut Streaming<Frame>,
        outbound: &Outbound,
    ) -> Result<(&Link, Proven), String> {
        let Regions { config, links, .. } = &*self.regions;
        let identity = frames::identity(config)?;
        let Kind::Hello(hello) = frames::next(inbound, limits::REGION_CONNECT).await? else {
            return Err(UNEXPECTED.into());
        };
        let challenge = identity.challenge(&hello, 0, stranger.nonce).map_err(refusal)?;
        outbound.send(Ok(frame(Kind::Challenge(challenge.clone())))).await.map_err(|_| CLOSED)?;
        let Kind::Proof(proof) = frames::next(inbound, limits::REGION_CONNECT).await? else {
            return Err(UNEXPECTED.into());
        };
        let proven = identity.accept(&hello, &challenge, &proof).map_err(refusal)?;
        let link = links.iter().find(|link| link.name == hello.node_id);
        let link = link.ok_or_else(|| {
            format!("region {} does not list {} in its regions", config.name, hello.node_id)
        })?;
        stranger.proof.give();
        outbound.send(Ok(frame(Kind::Welcome(Welcome {})))).await.map_err(|_| CLOSED)?;
        Ok((link, proven))
    }

    async fn take_requests(
        &self,
        link: &Link,
        proven: &Proven,
        mut inbound: Streaming<Frame>,
        answers: mpsc::Sender<Envelope>,
    ) -> Result<Infallible, String> {
        let (identity, mut is_accepted) = (frames::identity(&self.regions.config)?, false);
        loop {
            let frame = frames::next(&mut inbound, limits::REGION_ANSWER).await?;
            if !identity.accepts(proven) {
                return Err("the region secret was replaced".into());
            }
            for Envelope { id, body } in frames::unpack(frame)? {
                // The place of its answer bounds the requests in progress.
                let place = answers.clone().reserve_owned().await.map_err(|_| CLOSED)?;
                let reply = move |body| drop(place.send(Envelope { id, body: Some(body) }));
                match body {
                    Some(Body::Heartbeat(theirs)) => {
                        let ours = self.regions.answer_heartbeat(link, &theirs);
                        is_accepted = ours.refusal.is_empty();
                        reply(Body::Heartbeat(ours));
                    }
                    Some(request) if is_accepted => {
                        let (server, sender) = (self.clone(), link.id);
                        tokio::spawn(async move {
                            reply(server.answer(request, sender).await.unwrap_or_else(Body::Failure))
                        });
                    }
                    _ => reply(Body::Failure(UNEXPECTED.into())),
                }
            }
        }
    }

    async fn answer(&self, request: Body, sender: RegionId) -> Result<Body, String> {
        let regions = &*self.regions;
        let answer = match request {
            Body::Copies(copies) => return self.take_all(frames::decode(copies)?, sender).await,
            Body::Read(key) => {
                let key = Key::new(key).map_err(text)?;
                match self.reader.read_quorum(&key).await? {
                    Some(entry) => regions.export_sent(key, entry).await.map(|it| frames::encode([it])),
                    None => Some(frames::encode([])),
                }
                .map(Body::Changes)
            }
            Body::Summarize(asked) => self.summarize(asked.try_into().map_err(text)?).await,
            Body::List(asked) => self.list(asked).await,
            Body::Fetch(asked) => self.fetch(asked).await,
            Body::Transfer(question) => regions.answer_transfer(&question).await,
            _ => return Err(UNEXPECTED.into()),
        };
        stall("slow region", &regions.config.name).await;
        answer.ok_or_else(|| TOO_FEW.into())
    }

    /// Takes copies. No other waits for those whose elements have to be fetched.
    async fn take_all(&self, changes: Vec<Change>, sender: RegionId) -> Result<Body, String> {
        let (references, whole): (Vec<_>, _) = changes.into_iter().partition(transfer::is_reference);
        let link = self.regions.links.iter().find(|link| link.id == sender).ok_or(UNEXPECTED)?;
        let fetched = references.into_iter().map(|change| async {
            let filled = self.regions.filled(change, Need::Import, link).await;
            self.take_copies(vec![filled.ok_or("a long collection has not arrived yet")?]).await
        });
        let (whole, fetched) = join(self.take_copies(whole), join_all(fetched)).await;
        fetched.into_iter().fold(whole, Result::and)
    }

    async fn take_copies(&self, changes: Vec<Change>) -> Result<Body, String> {
        let Regions { config, replicas, .. } = &*self.regions;
        if buggify("copies lost", &config.name) {
            return Err(TOO_FEW.into());
        }
        stall("late copies", &config.name).await;
        let view = replicas.local.cluster.view();
        let mut by_owners: BTreeMap<Vec<&[u16]>, (Vnode, Vec<Change>)> = BTreeMap::new();
        for change in changes {
            if let Change::Entry(key, entry) = &change
                && mutant::active("forward_copies")
                && replicas.local.clock.ticks() < entry.rank().tag.ticks()
            {
                self.regions.copy(key, entry);
            }
            let vnode = vnode_of_change(&view, &change).ok_or(UNEXPECTED)?;
            by_owners.entry(view.owner_sets(vnode).collect()).or_insert((vnode, Vec::new())).1.push(change);
        }
        let groups: Vec<_> =
            by_owners.into_values().map(|(vnode, changes)| self.copy(vnode, changes.into())).collect();
        match join_all(groups).await.contains(&false) {
            true => Err("too few owners have taken the write: they are down, slow or out of memory".into()),
            false => Ok(Body::Done(Accepted {})),
        }
    }

    /// Tries twice, because the first refusals may tell of a newer stamp.
    async fn copy(&self, vnode: Vnode, changes: Arc<[Change]>) -> bool {
        for _ in 0..2 {
            if let Some(owners) = Owners::of(&self.regions.replicas, vnode.0.into())
                && owners.copy(&changes).await
            {
                return true;
            }
        }
        false
    }

    async fn summarize(&self, asked: Summarize) -> Option<Body> {
        let owners = Owners::of(&self.regions.replicas, asked.vnode.0.into())?;
        // Only this region raises its watermarks.
        let summaries = owners.summarize(Summarize { marks: RegionMarks::default(), ..asked }).await;
        Some(Body::Summary(difference::combine(owners.most(summaries)?)?.into()))
    }

    async fn list(&self, wire::List { vnode, above, through, after, limit }: wire::List) -> Option<Body> {
        let owners = Owners::of(&self.regions.replicas, vnode)?;
        let (above, through) = (Tag::from_bits(above), Tag::from_bits(through)?);
        let pages = owners.list(Listing { vnode: owners.vnode, above, through, after, limit }).await;
        let page = difference::union(&owners.most(pages)?);
        Some(Body::Listed(ListedPage {
            page: page.listed.into_iter().map(Into::into).collect(),
            more: page.more,
        }))
    }

    async fn fetch(&self, wire::Fetch { vnode, hashes, max_bytes }: wire::Fetch) -> Option<Body> {
        let (entries, answered) = Owners::of(&self.regions.replicas, vnode)?.fetch(hashes, max_bytes).await?;
        let mut changes = Vec::with_capacity(entries.len());
        for (key, entry) in entries {
            changes.push(self.regions.export_sent(key, entry).await?);
        }
        Some(Body::Changes(Changes { answered, ..frames::encode(changes) }))
    }
}
