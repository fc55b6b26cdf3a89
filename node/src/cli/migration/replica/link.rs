//! The replica's side of Redis's replication protocol.

use super::change::{Effect, effect};
use crate::cli::migration::{
    connection::{Connection, Input, Output, Reply},
    parse,
    report::Progress,
};
use anyhow::{Context as _, Result, bail};
use futures::FutureExt as _;
use shoal_node::limits;
use std::{fs::File, io::Write as _};
use tokio::{io::AsyncBufReadExt as _, sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

const NO_ROOM: &str = "cannot keep the snapshot in a temporary file (TMPDIR says where)";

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
        connection.ask("REPLCONF capa eof capa psync2").await?.checked().context("it takes no replica")?;
        // Valkey sends expiring fields only to replicas of this version. Redis answers an error.
        connection.ask("REPLCONF version 9.0.0").await?;
        let wanted = known.map_or("? -1".into(), |known| format!("{} {}", known.id, known.offset + 1));
        let answer =
            connection.ask(&format!("PSYNC {wanted}")).await?.text().context("it takes no replica")?;
        let (position, snapshot) = match (&str::from_utf8(&answer)?.split(' ').collect::<Vec<_>>()[..], known)
        {
            (&["CONTINUE", id], Some(known)) => (Position { id: id.into(), ..known.clone() }, None),
            (&["FULLRESYNC", id, offset], _) => {
                let position =
                    Position { id: id.into(), offset: offset.parse::<i64>()?.try_into()?, selected: 0 };
                (position, Some(download(&mut connection.input, progress).await?))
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

async fn acknowledge(mut output: Output, mut applied: watch::Receiver<u64>) {
    loop {
        let line = format!("REPLCONF ACK {}", *applied.borrow_and_update());
        // The reader notices a broken connection, too.
        if output.send_line(&line).await.is_err()
            || matches!(timeout(limits::IMPORT_HEARTBEAT, applied.changed()).await, Ok(Err(_)))
        {
            return;
        }
    }
}

/// A snapshot from disk begins with its length. A diskless one stands between two equal marks, and nothing follows it before
/// the first acknowledgement.
async fn download(input: &mut Input, progress: &Progress) -> Result<File> {
    let (mut file, header) = (tempfile::tempfile().context(NO_ROOM)?, input.line().await?);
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
