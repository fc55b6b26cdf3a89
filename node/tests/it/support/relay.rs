//! A faulty network before the gRPC port of a node.

use futures::future::try_join;
use shoal_node::config::NodeConfig;
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink},
    net::{TcpListener, TcpStream},
    time::sleep,
};

/// What becomes of a packet on its way to the node.
pub(crate) enum Fate {
    Passed,
    Delayed(Duration),
    /// TCP delivers nothing behind it either.
    Lost,
    /// The connection is closed.
    Refused,
}

/// Has the node advertise a relay, which asks for the `fate` of each packet, with its number on the connection.
pub(crate) async fn install(
    config: &mut NodeConfig,
    fate: impl Fn(usize, &[u8]) -> Fate + Clone + Send + 'static,
) {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), config.listen.grpc);
    config.advertise.grpc = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(relay(stream, target, fate.clone()));
        }
    });
}

async fn relay(near: TcpStream, target: SocketAddr, fate: impl Fn(usize, &[u8]) -> Fate) -> io::Result<()> {
    let ((mut from_near, mut to_near), (mut from_far, mut to_far)) =
        (near.into_split(), TcpStream::connect(target).await?.into_split());
    let requests = async move {
        let (mut buffer, mut number) = (vec![0; 64 << 10], 0);
        while let count @ 1.. = from_near.read(&mut buffer).await? {
            let fate = fate(number, &buffer[..count]);
            match fate {
                Fate::Passed => {}
                Fate::Delayed(delay) => sleep(delay).await,
                Fate::Refused => return Err(io::ErrorKind::ConnectionReset.into()),
                Fate::Lost => return copy(&mut from_near, &mut sink()).await.map(drop),
            }
            to_far.write_all(&buffer[..count]).await?;
            number += 1;
        }
        Ok(())
    };
    try_join(requests, copy(&mut from_far, &mut to_near)).await.map(drop)
}
