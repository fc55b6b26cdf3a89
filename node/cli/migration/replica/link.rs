//! The replica's side of Redis's replication protocol.

use super::change::{Effect, effect};
use crate::migration::{
    NO_ROOM,
    connection::{Connection, Input, Output, Reply, line_command},
    parse,
    report::Progress,
};
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use futures::FutureExt as _;
use shoal_node::limits;
use std::{fs::File, io::Write as _};
use tokio::{io::AsyncBufReadExt as _, sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

const NO_REPLICA: &str = "it takes no replica (allow its user +psync and +replconf, or import its RDB file)";

/// A place in a replication stream.
#[derive(Debug, Clone)]
pub(super) struct Position {
    id: String,
    pub(super) offset: u64,
    /// The database that the stream has selected.
    pub(super) selected: u64,
}

/// A replication stream.
pub(super) struct Link {
    input: Input,
    /// What has been read.
    pub(super) position: Position,
    applied: watch::Sender<u64>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

impl Link {
    /// Asks for the changes after `known`. A source that no longer has them sends a snapshot first.
    pub(super) async fn open(
        mut connection: Connection,
        known: Option<&Position>,
        progress: &Progress,
    ) -> Result<(Self, Option<File>)> {
        // Before the source forks.
        let file = tempfile::tempfile().context(NO_ROOM)?;
        accepted(&connection.ask("REPLCONF capa eof capa psync2").await?)?;
        // Valkey sends expiring fields only to replicas of this version. Redis answers an error.
        connection.ask("REPLCONF version 9.0.0").await?;
        let wanted = known.map_or("? -1".into(), |known| format!("{} {}", known.id, known.offset + 1));
        let mut request = line_command(&format!("PSYNC {wanted}"));
        // A replica that has acknowledged nothing counts as being at 0. Sent later, this could start the stream too early.
        if connection.info("replication").await?.get("master_repl_offset").is_some_and(|it| it == "0") {
            request.extend(acknowledgement(0));
        }
        connection.output.send(&request).await?;
        let answer = accepted(&connection.input.reply().await?)?;
        let (position, snapshot) = match (&str::from_utf8(&answer)?.split(' ').collect::<Vec<_>>()[..], known)
        {
            (&["CONTINUE", id], Some(known)) => (Position { id: id.into(), ..known.clone() }, None),
            (&["FULLRESYNC", id, offset], _) => {
                let position =
                    Position { id: id.into(), offset: offset.parse::<i64>()?.try_into()?, selected: 0 };
                (position, Some(download(&mut connection.input, file, progress).await?))
            }
            _ => bail!("its answer to PSYNC is unknown"),
        };
        // Redis drops a replica that leaves much unread, or is silent, while it loads the snapshot.
        let Connection { mut input, output } = connection;
        let (mut sink, buffered) = tokio::io::duplex(limits::IMPORT_STREAM_BYTES);
        let reading =
            tokio::spawn(async move { drop(tokio::io::copy_buf(&mut input.reader, &mut sink).await) });
        let (applied, offsets) = watch::channel(0);
        let _tasks = [reading, tokio::spawn(acknowledge(output, offsets))].map(AbortOnDropHandle::new);
        Ok((Self { input: Input::new(Box::new(buffered)), position, applied, _tasks }, snapshot))
    }

    /// The effects of the commands that have arrived, each with the offset of its end. Waits a heartbeat for the first.
    pub(super) async fn read(&mut self) -> Result<Vec<(u64, Effect)>> {
        let (mut effects, start) = (Vec::new(), self.position.offset);
        let mut has_more = timeout(limits::IMPORT_HEARTBEAT, self.input.peek()).await.is_ok();
        while has_more && self.position.offset - start < limits::IMPORT_BATCH_BYTES {
            let (before, command) = (self.input.position, self.input.reply().await?);
            self.position.offset += self.input.position - before;
            let is_whole = !command.items()?.contains(&Reply::TooLong);
            let words = command.items()?.iter().map(|word| word.text().unwrap_or_default()).collect();
            effects.push((self.position.offset, effect(words, is_whole, &mut self.position.selected)));
            has_more = matches!(self.input.peek().now_or_never(), Some(Ok(_)));
        }
        Ok(effects)
    }

    /// Tells the source that the cluster has all that has been read. `WAIT` waits for this.
    pub(super) fn acknowledge(&self) {
        self.applied.send_replace(self.position.offset);
    }
}

fn accepted(reply: &Reply) -> Result<Bytes> {
    if reply.is_transient() { reply.text() } else { reply.text().context(NO_REPLICA) }
}

/// Claims one byte more than was applied. `FAILOVER` promotes the first replica whose offset equals the primary's, and no
/// command has one byte, so it never picks the import. `WAIT` counts it from the same commands on.
fn acknowledgement(applied: u64) -> Vec<u8> {
    line_command(&format!("REPLCONF ACK {}", applied + 1))
}

async fn acknowledge(mut output: Output, mut applied: watch::Receiver<u64>) {
    loop {
        let command = acknowledgement(*applied.borrow_and_update());
        // The reader notices a broken connection, too.
        if output.send(&command).await.is_err()
            || matches!(timeout(limits::IMPORT_HEARTBEAT, applied.changed()).await, Ok(Err(_)))
        {
            return;
        }
    }
}

/// A snapshot from disk begins with its length. A diskless one stands between two equal marks, and nothing follows it before
/// the first acknowledgement behind it.
async fn download(input: &mut Input, mut file: File, progress: &Progress) -> Result<File> {
    let header = input.line().await?;
    let (mark, mut left) = match (header.strip_prefix(b"$EOF:"), header.strip_prefix(b"$").and_then(parse)) {
        (Some(mark), _) => (mark, u64::MAX),
        (None, Some(len)) => (&[][..], len),
        (None, None) => bail!("it sends no snapshot: {}", header.escape_ascii()),
    };
    // It holds back as many bytes as the mark has.
    let mut tail = Vec::new();
    while left > 0 && (mark.is_empty() || tail != mark) {
        let arrived = input.peek().await?;
        let len = left.min(arrived.len() as u64);
        tail.extend_from_slice(&arrived[..len as usize]);
        input.reader.consume(len as usize);
        file.write_all(tail.drain(..tail.len().saturating_sub(mark.len())).as_slice()).context(NO_ROOM)?;
        left -= len;
        progress.report().downloaded += len;
    }
    Ok(file)
}
