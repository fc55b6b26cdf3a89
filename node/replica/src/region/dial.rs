//! Keeps one stream to a region, at one of its addresses after the other.

use super::{
    Regions,
    frames::{self, CLOSED, FRAMES_AHEAD, UNEXPECTED, frame, refusal, text},
    link::{Link, Session},
};
use crate::handshake::{NONCE_BYTES, Proven};
use futures::future::try_join;
use rand::{Rng as _, rngs::StdRng};
use shoal_membership::LogGate;
use shoal_node_base::{limits, tls};
use shoal_proto::{
    types::NodeId,
    wire::region::v1::{Frame, frame::Kind, region_client::RegionClient},
};
use std::{convert::Infallible, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Streaming,
    transport::{Channel, Endpoint},
};

/// The pause before the next address is dialled.
const PAUSE: Duration = Duration::from_millis(250);
/// Regions that start together wait for each other. That is no news for so long.
const STARTING: Duration = Duration::from_secs(5);

impl Regions {
    pub(super) async fn keep_link(&self, link: &Link, mut rng: StdRng) {
        let addresses = &self.config.others[&link.name];
        let first = rng.next_u32() as usize % addresses.len().max(1);
        let mut complaints = LogGate::new(limits::LOGGED_AGAIN);
        for (tried, address) in addresses.iter().cycle().skip(first).enumerate() {
            let mut nonce = [0; NONCE_BYTES];
            rng.fill_bytes(&mut nonce);
            let Err(why) = Box::pin(self.use_stream(link, address, nonce)).await;
            // A stream that ends is no news as long as the next address answers.
            if !link.is_up()
                && self.started.elapsed() > STARTING
                && let Some(held_back) = complaints.pass(Instant::now())
            {
                tracing::warn!(region = link.name, address, why, held_back, "no link to a region");
            }
            *link.session.lock() = Err(why);
            link.stats.lock().was_asked |= tried + 1 >= addresses.len();
            self.found_alone_if_all_asked();
            sleep(PAUSE).await;
        }
    }

    async fn use_stream(
        &self,
        link: &Link,
        address: &str,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<Infallible, String> {
        let greeted = timeout(limits::REGION_CONNECT, self.greet(link, address, nonce)).await;
        let (outbound, inbound, proven) = greeted.map_err(|_| format!("{address} does not answer"))??;
        let (session, requests) = Session::new();
        let Err(why) = try_join(
            link.carry(&session, requests, outbound, inbound),
            self.send_heartbeats(link, &session, &proven),
        )
        .await;
        session.close();
        Err(why)
    }

    async fn greet(
        &self,
        link: &Link,
        address: &str,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<(mpsc::Sender<Frame>, Streaming<Frame>, Proven), String> {
        let channel = self
            .connect(address)
            .await
            .map_err(|error| format!("{address}: {}", tls::with_causes(&error)))?;
        let mut client = RegionClient::new(channel).max_decoding_message_size(limits::MAX_MESSAGE_BYTES);
        let identity = frames::identity(&self.config)?;
        let hello = identity.hello(&NodeId::new(&link.name).map_err(text)?, 0, nonce);
        let (outbound, queue) = mpsc::channel(FRAMES_AHEAD);
        outbound.send(frame(Kind::Hello(hello.clone()))).await.map_err(|_| CLOSED)?;
        let opened = client.link(ReceiverStream::new(queue)).await.map_err(|status| match status.code() {
            Code::Unimplemented => format!("{address} runs a release without regions"),
            _ => format!("{address}: {}", status.message()),
        });
        let mut inbound = opened?.into_inner();
        let Kind::Challenge(challenge) = frames::next(&mut inbound, limits::REGION_CONNECT).await? else {
            return Err(UNEXPECTED.into());
        };
        let (proof, proven) = identity.answer(&hello, &challenge).map_err(refusal)?;
        outbound.send(frame(Kind::Proof(proof.into()))).await.map_err(|_| CLOSED)?;
        match frames::next(&mut inbound, limits::REGION_CONNECT).await? {
            Kind::Welcome(_) => Ok((outbound, inbound, proven)),
            _ => Err(UNEXPECTED.into()),
        }
    }

    async fn connect(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        let endpoint = match &self.tls {
            None => Endpoint::from_shared(format!("http://{address}"))?,
            Some(tls) => {
                Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls.dialling(address))?
            }
        };
        let endpoint = endpoint
            .tcp_nodelay(true)
            // Ends the connection of a stream that was given up.
            .http2_keep_alive_interval(limits::GRPC_PING)
            .keep_alive_timeout(limits::GRPC_PONG)
            .initial_stream_window_size(4 * 1024 * 1024)
            .initial_connection_window_size(8 * 1024 * 1024);
        endpoint.connect().await
    }
}
