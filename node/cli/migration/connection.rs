//! RESP2 connections to Redis and to Shoal. A replica needs what client libraries hide: raw bytes, and their count.

use super::parse;
use crate::output::printable;
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use shoal_node::{
    limits,
    tls::{self, Connector, Stream},
};
use shoal_proto::types::UnixMillis;
use std::{
    collections::BTreeMap,
    io::{self, Write as _},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_io_timeout::TimeoutStream;

/// Codes of errors after which the same request may succeed.
const TRANSIENT: &[&str] = &[
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MOVED",
    "NOMASTERLINK",
    "NOQUORUM",
    "TIMEOUT",
    "TRYAGAIN",
];
/// A server says so to a new connection, whatever that has sent.
const TOO_MANY_CLIENTS: &str = "ERR max number of clients";
const NOT_RESP: &str = "the server does not speak Redis's protocol, or expects TLS";

/// A failure that may pass.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub(super) struct Interrupted {
    why: String,
    /// The server may still run what it was sent.
    pub(super) is_silent: bool,
}

pub(super) fn interrupted(why: impl Into<String>) -> anyhow::Error {
    Interrupted { why: why.into(), is_silent: false }.into()
}

fn broken(error: io::Error) -> Interrupted {
    let why = tls::fault(&error).unwrap_or_else(|| error.to_string());
    Interrupted { why, is_silent: error.kind() == io::ErrorKind::TimedOut }
}

/// A reply, or a command of a replication stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reply {
    Nil,
    /// A string, a status or a number.
    Text(Bytes),
    /// A string that was too long to keep.
    TooLong,
    Error(String),
    Array(Vec<Reply>),
}

impl Reply {
    pub(super) fn is_transient(&self) -> bool {
        let Self::Error(text) = self else { return false };
        TRANSIENT.contains(&text.split(' ').next().unwrap_or_default()) || text.starts_with(TOO_MANY_CLIENTS)
    }

    pub(super) fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Error(text) if text.starts_with("NOQUORUM "))
    }

    /// Fails if it is an error.
    pub(super) fn checked(&self) -> Result<&Self> {
        match self {
            Self::Error(text) if self.is_transient() => Err(interrupted(text)),
            Self::Error(text) => bail!("{text}"),
            _ => Ok(self),
        }
    }

    pub(super) fn items(&self) -> Result<&[Self]> {
        if let Self::Array(items) = self.checked()? { Ok(items) } else { bail!("a reply is no array") }
    }

    pub(super) fn at(&self, place: usize) -> Result<&Self> {
        self.items()?.get(place).context("a reply is too short")
    }

    pub(super) fn text(&self) -> Result<Bytes> {
        if let Self::Text(text) = self.checked()? { Ok(text.clone()) } else { bail!("a reply is no string") }
    }

    pub(super) fn number(&self) -> Result<i64> {
        parse(&self.text()?).context("a reply is no number")
    }

    /// The answer to `TIME`.
    pub(super) fn time(&self) -> Result<UnixMillis> {
        let (seconds, micros) = (self.at(0)?.number()?, self.at(1)?.number()?);
        Ok(shoal_node::rdb::instant(seconds.saturating_mul(1000).saturating_add(micros / 1000)))
    }
}

/// An encoded command.
pub(super) fn command(words: &[&[u8]]) -> Vec<u8> {
    const INFALLIBLE: &str = "writing into memory does not fail";
    let mut bytes = Vec::with_capacity(words.iter().map(|word| word.len() + 12).sum());
    write!(bytes, "*{}\r\n", words.len()).expect(INFALLIBLE);
    for word in words {
        write!(bytes, "${}\r\n", word.len()).expect(INFALLIBLE);
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// The command with the words of `line`.
pub(super) fn line_command(line: &str) -> Vec<u8> {
    command(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// What a server asks of its clients.
#[derive(Clone, Default)]
pub(super) struct Access {
    pub(super) tls: Option<Connector>,
    /// Empty for the default user: Redis 5 knows no others.
    pub(super) user: Vec<u8>,
    pub(super) password: Option<Vec<u8>>,
}

pub(super) struct Connection {
    pub(super) input: Input,
    pub(super) output: Output,
}

impl Connection {
    pub(super) async fn open(address: &str, access: &Access) -> Result<Self> {
        let dialled = timeout(limits::MIGRATION_DIAL, Box::pin(dial(address, access.tls.as_ref()))).await;
        let dialled = dialled.map_err(|_| interrupted("no connection in time"))?;
        let mut stream = TimeoutStream::new(dialled.map_err(broken)?);
        stream.set_read_timeout(Some(limits::MIGRATION_PATIENCE));
        stream.set_write_timeout(Some(limits::MIGRATION_PATIENCE));
        let (input, output) = tokio::io::split(Box::pin(stream));
        let mut connection = Self { input: Input::new(Box::new(input)), output: Output(Box::new(output)) };
        if let Some(password) = &access.password {
            let words: &[&[u8]] = if access.user.is_empty() {
                &[b"AUTH", password]
            } else {
                &[b"AUTH", &access.user, password]
            };
            connection.output.send(&command(words)).await?;
            check_login(&connection.input.reply().await?)?;
        }
        Ok(connection)
    }

    /// Sends the words of `line`, and returns the reply, even an error.
    pub(super) async fn ask(&mut self, line: &str) -> Result<Reply> {
        self.output.send(&line_command(line)).await?;
        self.input.reply().await
    }

    /// The fields of one section of `INFO`.
    pub(super) async fn info(&mut self, section: &str) -> Result<BTreeMap<String, String>> {
        let text = self.ask(&format!("INFO {section}")).await?.text()?;
        let text = String::from_utf8_lossy(&text);
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Ok(fields.map(|(name, value)| (name.into(), value.into())).collect())
    }
}

/// Explains an answer to `AUTH`. It passes on only known errors, because others may repeat the password.
fn check_login(reply: &Reply) -> Result<()> {
    let Reply::Error(text) = reply else { return Ok(()) };
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    match () {
        () if says(&["unknown command"]) => bail!("it does not know AUTH: leave out the password"),
        () if says(&["no password is set", "without any password"]) => {
            bail!("it has no password: leave it out")
        }
        () if says(&["wrong number of arguments"]) => bail!("it knows no users: give only the password"),
        () if reply.is_transient() || text.starts_with("DENIED") => reply.checked().map(drop),
        () => bail!("it refuses the user or the password"),
    }
}

async fn dial(address: &str, tls: Option<&Connector>) -> io::Result<Stream<TcpStream>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    match tls {
        Some(tls) => tls.connect(address, socket).await,
        None => Ok(Stream::Plain(socket)),
    }
}

pub(super) struct Output(Box<dyn AsyncWrite + Send + Unpin>);

impl Output {
    pub(super) async fn send(&mut self, commands: &[u8]) -> Result<()> {
        self.0.write_all(commands).await.map_err(broken)?;
        Ok(self.0.flush().await.map_err(broken)?)
    }
}

pub(super) struct Input {
    pub(super) reader: BufReader<Box<dyn AsyncRead + Send + Unpin>>,
    /// Bytes of all lines and replies so far.
    pub(super) position: u64,
    /// Longer strings are skipped.
    pub(super) longest: u64,
}

impl Input {
    pub(super) fn new(reader: Box<dyn AsyncRead + Send + Unpin>) -> Self {
        let reader = BufReader::with_capacity(limits::RESP_CHUNK_BYTES, reader);
        Self { reader, position: 0, longest: limits::RDB_RECORD_BYTES }
    }

    /// Waits for bytes, and consumes none.
    pub(super) async fn peek(&mut self) -> Result<&[u8]> {
        let bytes = self.reader.fill_buf().await.map_err(broken)?;
        if bytes.is_empty() { Err(interrupted("the connection has ended")) } else { Ok(bytes) }
    }

    /// The next line that is not empty: Redis sends empty ones while it prepares a snapshot.
    pub(super) async fn line(&mut self) -> Result<Vec<u8>> {
        let mut line = Vec::new();
        while line.is_empty() {
            let mut bounded = (&mut self.reader).take(limits::RESP_INLINE_BYTES as u64);
            self.position += bounded.read_until(b'\n', &mut line).await.map_err(broken)? as u64;
            if !line.ends_with(b"\n") {
                self.peek().await?;
                bail!(NOT_RESP);
            }
            line.truncate(line.trim_ascii_end().len());
        }
        Ok(line)
    }

    pub(super) async fn reply(&mut self) -> Result<Reply> {
        self.nested(0, &mut { limits::MIGRATION_REPLY_BYTES }).await
    }

    async fn nested(&mut self, depth: usize, room: &mut u64) -> Result<Reply> {
        let line = Bytes::from(self.line().await?);
        let reply = match (line[0], parse::<u64>(&line[1..])) {
            (b'+' | b':', _) => Reply::Text(line.slice(1..)),
            (b'-', _) => Reply::Error(printable(&line[1..]).into_owned()),
            (b'$' | b'*', _) if line[1..] == *b"-1" => Reply::Nil,
            (b'$', Some(len)) => self.bulk(len).await?,
            (b'*', Some(len)) if depth < limits::MIGRATION_REPLY_DEPTH => {
                let mut items = Vec::new();
                for _ in 0..len {
                    items.push(Box::pin(self.nested(depth + 1, room)).await?);
                }
                Reply::Array(items)
            }
            _ => bail!(NOT_RESP),
        };
        let held = size_of::<Reply>() + if let Reply::Text(text) = &reply { text.len() } else { line.len() };
        *room = room.checked_sub(held as u64).context("a command or a reply exceeds 1 GiB")?;
        Ok(reply)
    }

    async fn bulk(&mut self, len: u64) -> Result<Reply> {
        let (mut bytes, mut left, is_kept) = (Vec::new(), len, len <= self.longest);
        while left > 0 {
            let arrived = self.peek().await?;
            let part = left.min(arrived.len() as u64) as usize;
            if is_kept {
                bytes.extend_from_slice(&arrived[..part]);
            }
            self.reader.consume(part);
            left -= part as u64;
        }
        ensure!(self.reader.read_u16().await.map_err(broken)?.to_be_bytes() == *b"\r\n", NOT_RESP);
        self.position += len + 2;
        Ok(if is_kept { Reply::Text(bytes.into()) } else { Reply::TooLong })
    }
}
