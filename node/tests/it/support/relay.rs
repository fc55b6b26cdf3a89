//! A faulty network before the gRPC port of a node.

use futures::future::try_join;
use shoal_node::config::NodeConfig;
use std::{io, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::sleep,
};

/// What becomes of a packet.
pub(crate) enum Fate {
    Passed,
    Delayed(Duration),
    /// TCP delivers nothing behind it either.
    Lost,
    /// The connection is closed.
    Refused,
}

/// Decides on a packet, given its number on the connection.
pub(crate) trait Fates: Fn(usize, &[u8]) -> Fate + Clone + Send + 'static {}

impl<F: Fn(usize, &[u8]) -> Fate + Clone + Send + 'static> Fates for F {}

/// Puts a relay in front of the node, which troubles the packets on their way to it.
pub(crate) async fn install(config: &mut NodeConfig, requests: impl Fates) {
    install_both_ways(config, requests, |_, _: &[u8]| Fate::Passed).await;
}

pub(crate) async fn install_both_ways(config: &mut NodeConfig, requests: impl Fates, answers: impl Fates) {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), config.listen.grpc);
    config.advertise.grpc = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(target).await else { continue };
            let [(from_near, to_near), (from_far, to_far)] = [near, far].map(TcpStream::into_split);
            tokio::spawn(try_join(
                carry(from_near, to_far, requests.clone()),
                carry(from_far, to_near, answers.clone()),
            ));
        }
    });
}

async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, fates: impl Fates) -> io::Result<()> {
    to.as_ref().set_nodelay(true)?;
    let (mut buffer, mut number) = (vec![0; 64 << 10], 0);
    while let count @ 1.. = from.read(&mut buffer).await? {
        let fate = fates(number, &buffer[..count]);
        match fate {
            Fate::Passed => {}
            Fate::Delayed(delay) => sleep(delay).await,
            Fate::Refused => return Err(io::ErrorKind::ConnectionReset.into()),
            Fate::Lost => return copy(&mut from, &mut sink()).await.map(drop),
        }
        to.write_all(&buffer[..count]).await?;
        number += 1;
    }
    Ok(())
}
