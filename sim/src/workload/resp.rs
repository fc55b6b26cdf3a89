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
    match exchange(address, &[format!("CL {level} {}", collection.line(key, command))], request_timeout).await
    {
        Ok(output) => collection.reply(command, output),
        Err((maybe, error)) => Reply::Failed { maybe, error },
    }
}

/// Sends commands, one to a line, and returns the last answer. An error tells whether they were sent.
pub(super) async fn exchange(
    address: SocketAddr,
    lines: &[String],
    patience: Duration,
) -> Result<Output, (bool, String)> {
    let mut is_sent = false;
    let call = async {
        let mut stream = TcpStream::connect(address).await?;
        is_sent = true;
        stream.write_all((lines.join("\r\n") + "\r\n").as_bytes()).await?;
        stream.flush().await?;
        let mut stream = BufReader::new(stream);
        for _ in 1..lines.len() {
            read(&mut stream).await?;
        }
        read(&mut stream).await
    };
    let answer = timeout(patience + GRACE, call).await;
    answer
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .map_err(|error| (is_sent, error.to_string()))
}

/// Sends commands whose words are separated by spaces, and returns all answers. An error tells whether they were sent.
pub(crate) async fn pipeline(
    address: SocketAddr,
    lines: &[String],
    patience: Duration,
) -> Vec<Result<Output, bool>> {
    let mut request = String::new();
    for line in lines {
        let words: Vec<_> = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        request.extend([format!("*{}\r\n", words.len())].into_iter().chain(words));
    }
    let Ok(Ok(stream)) = timeout(patience, TcpStream::connect(address)).await else {
        return vec![Err(false); lines.len()];
    };
    let (mut stream, mut answers) = (BufReader::new(stream), Vec::new());
    if stream.write_all(request.as_bytes()).await.is_ok() && stream.flush().await.is_ok() {
        while answers.len() < lines.len()
            && let Ok(Ok(answer)) = timeout(patience, read(&mut stream)).await
        {
            answers.push(Ok(answer));
        }
    }
    answers.resize(lines.len(), Err(true));
    answers
}

/// Sends any command as one line.
pub(crate) async fn send(address: SocketAddr, line: &str) -> io::Result<Output> {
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
        (b'$' | b'*', Ok(-1)) => Output::Nil,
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
