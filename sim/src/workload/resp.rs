//! A Redis client that opens a connection for each call and repeats nothing.

use crate::{
    atomic::{
        Reply,
        collection::{Collection, Command},
    },
    content::KeyId,
};
use shoal_proto::types::{Consistency, Output};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};

/// How long after the node's timeout the client waits for its error.
const GRACE: Duration = Duration::from_millis(100);

/// Sends `command` to the node at `address`.
pub(super) async fn request(
    address: SocketAddr,
    (key, collection): (KeyId, Collection),
    command: Command,
    level: Consistency,
    request_timeout: Duration,
) -> Reply {
    let mut is_sent = false;
    let call = async {
        let mut stream = TcpStream::connect(address).await?;
        is_sent = true;
        stream.write_all(format!("CL {level} {}\r\n", collection.line(key, command)).as_bytes()).await?;
        stream.flush().await?;
        read(&mut BufReader::new(stream)).await
    };
    let answer = timeout(request_timeout + GRACE, call).await;
    match answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(output) => collection.reply(command, output),
        Err(error) => Reply::Failed { maybe: is_sent, error: error.to_string() },
    }
}

/// Sends any command as one line.
pub(super) async fn send(address: SocketAddr, line: &str) -> io::Result<Output> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(format!("{line}\r\n").as_bytes()).await?;
    stream.flush().await?;
    read(&mut BufReader::new(stream)).await
}

/// Reads one answer in RESP2.
async fn read(stream: &mut BufReader<TcpStream>) -> io::Result<Output> {
    let (kind, mut line) = (stream.read_u8().await?, String::new());
    stream.read_line(&mut line).await?;
    let line = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(match (kind, line.parse::<i64>()) {
        (b'+', _) => Output::Status(line.to_owned()),
        (b'-', _) => Output::Error(line.to_owned()),
        (b':', Ok(number)) => Output::Integer(number),
        (b'$', Ok(-1)) => Output::Nil,
        (b'$', Ok(length @ 0..)) => {
            let mut bytes = vec![0; length as usize];
            stream.read_exact(&mut bytes).await?;
            stream.read_exact(&mut [0; 2]).await?;
            Output::Bulk(bytes.into())
        }
        (b'*', Ok(length @ 0..)) => {
            let mut items = Vec::new();
            for _ in 0..length {
                items.push(Box::pin(read(stream)).await?);
            }
            Output::Array(items)
        }
        _ => panic!("no command of the workload has the answer {}{line}", char::from(kind)),
    })
}
