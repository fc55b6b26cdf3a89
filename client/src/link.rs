use crate::TlsConfig;
use crate::config::{ClientConfig, KEEP_ALIVE, MAX_MESSAGE_BYTES};
use crate::error::{ClientError, Unreached};
use crate::heard::Heard;
use crate::pipe::{self, Replies, Requests};
use crate::token::{self, Token};
use shoal_proto::wire::kv::v1::{TopologyRequest, TopologyResponse, kv_client::KvClient};
use std::{error::Error, iter, sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};

/// An open pipeline to one node.
pub(crate) struct Link {
    pub(crate) channel: Channel,
    pub(crate) requests: Requests,
    pub(crate) replies: Replies,
}

/// A node's word on the topology: the first message, and the stream of those that follow whenever it changes.
pub(crate) struct Watch {
    pub(crate) first: TopologyResponse,
    pub(crate) changes: Streaming<TopologyResponse>,
    offers_frames: bool,
}

/// How nodes are dialled.
#[derive(Clone)]
pub(crate) struct Manner {
    patience: Duration,
    token: Option<Token>,
    tls: Option<TlsConfig>,
}

impl From<&ClientConfig> for Manner {
    fn from(config: &ClientConfig) -> Self {
        Self { patience: config.connect_timeout, token: config.token.clone(), tls: config.tls.clone() }
    }
}

/// Opens links, to the addresses in turn.
pub(crate) struct Dialler {
    addresses: Vec<String>,
    manner: Manner,
    next: usize,
    /// Where what a node says before the first call goes; `None` asks for nothing.
    heard: Option<Arc<Heard>>,
}

impl Dialler {
    /// Takes whoever answers.
    pub(crate) fn new(addresses: Vec<String>, manner: Manner) -> Self {
        Self { addresses, manner, next: 0, heard: None }
    }

    /// Takes only nodes of the cluster of `heard`: an address may have been given to a node of another one.
    pub(crate) fn within(heard: Arc<Heard>, address: String, manner: Manner) -> Self {
        Self { heard: Some(heard), ..Self::new(vec![address], manner) }
    }

    /// Tries every address once, beginning after the one that was dialled last.
    pub(crate) async fn dial(&mut self) -> Result<Link, ClientError> {
        let mut attempts = Vec::new();
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[self.next % self.addresses.len()];
            self.next += 1;
            match self.manner.link(address, self.heard.as_deref()).await {
                Ok(link) => {
                    tracing::debug!(address, "connected");
                    return Ok(link);
                }
                Err(why) => attempts.push((address.clone(), why)),
            }
        }
        Err(ClientError::unreached(attempts))
    }
}

impl Watch {
    /// Asks the node at `address` for the topology; `None` when it does not know the question.
    pub(crate) async fn open(
        address: &str,
        manner: &Manner,
        heard: &Heard,
    ) -> Result<Option<Self>, Unreached> {
        manner.in_time(async { greet(&manner.channel(address).await?, manner, heard).await }).await
    }
}

impl Manner {
    async fn link(&self, address: &str, heard: Option<&Heard>) -> Result<Link, Unreached> {
        self.in_time(async {
            let begun = Instant::now();
            let channel = self.channel(address).await?;
            if let Some(heard) = heard
                && greet(&channel, self, heard).await?.is_some_and(|watch| watch.offers_frames)
                // A second connection to a distant node would not be ready in time.
                && begun.elapsed() < self.patience / 4
                && let Some((requests, replies)) = self.frames(address).await
            {
                return Ok(Link { channel, requests, replies });
            }
            let (requests, stream) = mpsc::channel(1);
            let mut request = token::request(self.token.as_ref(), ReceiverStream::new(stream));
            request.metadata_mut().insert(shoal_proto::copies::HEADER, 1_u16.into());
            let replies = client(&channel).pipeline(request).await?.into_inner();
            Ok(Link {
                channel,
                requests: Requests::Grpc(requests),
                replies: Replies::Grpc(Box::new(replies)),
            })
        })
        .await
    }

    /// `None` if they do not get through, as behind a proxy for HTTP/2. It leaves time to fall back to gRPC.
    async fn frames(&self, address: &str) -> Option<(Requests, Replies)> {
        let opening = pipe::frames(address, self.tls.as_ref(), self.token.as_ref());
        let opened = timeout(self.patience / 4, opening).await.unwrap_or_else(|late| Err(late.into()));
        opened
            .inspect_err(|error| tracing::debug!(address, %error, "no frames, so the pipeline uses gRPC"))
            .ok()
    }

    /// Puts what is behind an error of the transport into words, where that is known.
    fn explain(&self, why: String, is_broken: bool) -> String {
        let known = match &self.tls {
            // An alert of TLS or an error of RESP or HTTP, read as the head of a frame. Whether that arrives before the connection
            // is gone is a matter of luck.
            None if is_broken || why.contains("frame with invalid size") => {
                "the node gave no gRPC answer: perhaps this is not its gRPC port (by default 7381), or it speaks TLS and this \
                 client does not"
            }
            Some(_) if why.contains("InvalidContentType") => {
                "the node does not speak TLS, and this client does"
            }
            Some(_) if why.contains("UnknownIssuer") => {
                "the node's certificate is not signed by a CA that is trusted"
            }
            Some(_) if why.contains("CertificateRequired") => "the node asks for a certificate of the client",
            Some(tls) if tls.identity.is_none() && is_broken => {
                "the node hung up, perhaps because it asks for a certificate of the client"
            }
            _ => return why,
        };
        format!("{known} ({why})")
    }

    async fn in_time<T>(&self, opening: impl Future<Output = Result<T, Unreached>>) -> Result<T, Unreached> {
        // Rare, and too large to lie in the future of every caller.
        let opened = timeout(self.patience, Box::pin(opening)).await;
        let opened = opened
            .unwrap_or_else(|_| Err(format!("no answer within {} ms", self.patience.as_millis()).into()));
        opened.map_err(|unreached| match unreached {
            Unreached::Broken(why) => Unreached::Broken(self.explain(why, true)),
            Unreached::Other(why) => Unreached::Other(self.explain(why, false)),
            known => known,
        })
    }

    async fn channel(&self, address: &str) -> Result<Channel, Unreached> {
        let connected = async {
            let endpoint = match &self.tls {
                None => Endpoint::from_shared(format!("http://{address}"))?,
                Some(tls) => {
                    Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls.dialling(address))?
                }
            };
            let endpoint = endpoint
                .http2_keep_alive_interval(KEEP_ALIVE)
                .keep_alive_timeout(KEEP_ALIVE)
                .keep_alive_while_idle(true);
            endpoint.connect().await
        };
        connected.await.map_err(|error| Unreached::connecting(&error))
    }
}

/// Learns the node's cluster, its clock and its topology.
async fn greet(channel: &Channel, manner: &Manner, heard: &Heard) -> Result<Option<Watch>, Unreached> {
    let asked = Instant::now();
    let response =
        match client(channel).topology(token::request(manner.token.as_ref(), TopologyRequest {})).await {
            Ok(response) => response,
            Err(status) if status.code() == Code::Unimplemented => return Ok(None),
            Err(status) => return Err(status.into()),
        };
    let offers_frames = response.metadata().contains_key(shoal_proto::frames::HEADER);
    let mut changes = response.into_inner();
    let first = changes.message().await?;
    let first = first.ok_or_else(|| "the node ended the stream".to_owned())?;
    if !heard.admits(first.cluster_id) {
        return Err(format!("{} belongs to another cluster", first.node_id).into());
    }
    heard.clock(first.clock_ms, asked.elapsed());
    Ok(Some(Watch { first, changes, offers_frames }))
}

fn client(channel: &Channel) -> KvClient<Channel> {
    KvClient::new(channel.clone())
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// An error with its causes, each said once: tonic's own text says only that there was one.
pub(crate) fn describe(error: &(dyn Error + 'static)) -> String {
    let mut causes: Vec<String> = Vec::new();
    for cause in iter::successors(Some(error), |&error| error.source()) {
        let text = cause.to_string();
        if !causes.iter().any(|told| told.contains(&text)) {
            causes.push(text);
        }
    }
    causes.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{self, ErrorKind};

    #[tokio::test]
    async fn a_hang_up_is_explained_however_the_transport_words_it() {
        let tls = Some(TlsConfig { ca: Vec::new(), identity: None, server_name: None });
        for (tls, guess) in [(tls, "asks for a certificate"), (None, "speaks TLS")] {
            let manner = Manner::from(&ClientConfig { tls, ..ClientConfig::default() });
            for (failure, is_hang_up) in [
                (tonic::Status::from_error("connection was not ready".into()).into(), true),
                (Unreached::connecting(&io::Error::from(ErrorKind::BrokenPipe)), true),
                (Unreached::connecting(&io::Error::from(ErrorKind::ConnectionRefused)), false),
                (tonic::Status::unavailable("the node is starting").into(), false),
            ] {
                let told = manner.in_time(async { Err::<(), _>(failure) }).await.unwrap_err().to_string();
                assert_eq!(told.contains(guess), is_hang_up, "{told}");
            }
        }
    }
}
