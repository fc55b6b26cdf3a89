//! Connections to the gRPC port of a peer.

use futures::{FutureExt as _, future::BoxFuture};
use shoal_membership::hooks::wired;
use shoal_node_base::tls::{self, Tls};
use shoal_peer::{Connect, ConnectError, Socket};
use shoal_proto::types::NodeId;
use std::{error::Error, io, sync::Arc, time::Duration};
use tokio::{net::TcpStream, time::timeout};
use tonic::transport::{Channel, Endpoint};

/// How long the transport may take to connect: what the network has lost of that it sends again only after a second.
const TRANSPORT: Duration = Duration::from_millis(500);
/// How often gRPC pings a peer, and how long it waits for the answer.
const PING: Duration = Duration::from_secs(2);

/// Dials in the clear, or inside TLS.
pub(super) struct Connector {
    pub(super) me: NodeId,
    pub(super) tls: Option<Arc<Tls>>,
}

impl Connect for Connector {
    fn socket<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Box<dyn Socket>, ConnectError>> {
        self.open_socket(address).map(|socket| socket.map_err(|error| explain(&error))).boxed()
    }

    fn channel<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Channel, ConnectError>> {
        self.open_channel(address).map(|channel| channel.map_err(|error| explain(&error))).boxed()
    }
}

impl Connector {
    async fn open_socket(&self, address: &str) -> io::Result<Box<dyn Socket>> {
        let socket = timeout(TRANSPORT, TcpStream::connect(address)).await??;
        socket.set_nodelay(true)?;
        Ok(match &self.tls {
            None => Box::new(wired(socket, self.me.as_str(), address)),
            Some(tls) => Box::new(tls.peer_connector().connect(address, socket).await?),
        })
    }

    async fn open_channel(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        let endpoint = match &self.tls {
            None => Endpoint::from_shared(format!("http://{address}"))?,
            Some(tls) => {
                Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls.dialling(address))?
            }
        };
        let endpoint = endpoint
            .connect_timeout(TRANSPORT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(PING)
            .keep_alive_timeout(PING)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(4 * 1024 * 1024)
            .initial_connection_window_size(8 * 1024 * 1024);
        endpoint.connect().await
    }
}

fn explain(error: &(dyn Error + 'static)) -> ConnectError {
    tls::fault(error).map_or_else(|| ConnectError::Network(tls::with_causes(error)), ConnectError::Tls)
}
