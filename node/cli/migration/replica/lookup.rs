//! Asks the source, as an ordinary client, what its stream does not tell.

use super::change::{Change, Effect};
use crate::migration::{
    Name,
    connection::{Connection, Reply, command, interrupted},
};
use anyhow::{Context as _, Result};
use shoal_commands::rdb::{self, RdbError, Unsupported};
use shoal_node::{limits, program::Item};

/// The commands that one copy takes.
const READS: usize = 4;

pub(super) struct Lookup {
    pub(super) connection: Connection,
    /// Redis has `PEXPIRETIME` from 7.0 on.
    has_expire_time: bool,
    /// Up to 7.2, a Redis at `maxmemory` refuses even reads within `MULTI`.
    has_been_full: bool,
    /// The last request has each copy within `MULTI`.
    uses_multi: bool,
}

/// A key as it was at one offset of the stream.
pub(super) struct KeyCopy {
    pub(super) offset: u64,
    /// Its value, if it has one; or what it is, if Shoal cannot hold it.
    pub(super) item: Result<Option<Item>, String>,
}

impl Lookup {
    pub(super) async fn new(mut connection: Connection) -> Result<Self> {
        connection.input.longest = limits::IMPORT_PAYLOAD_BYTES;
        let has_expire_time = *connection.ask("COMMAND INFO pexpiretime").await?.at(0)? != Reply::Nil;
        Ok(Self { connection, has_expire_time, has_been_full: false, uses_multi: true })
    }

    /// Where the stream ends now.
    pub(super) async fn offset(&mut self) -> Result<u64> {
        offset(&self.connection.ask("ROLE").await?)
    }

    /// Finds the keys of unknown commands. Those without keys stay unknown.
    pub(super) async fn resolve(&mut self, effects: &mut [(u64, Effect)]) -> Result<()> {
        let mut questions = Vec::new();
        for (_, effect) in &*effects {
            if let Effect::Unknown(_, unknown) = effect {
                let mut words: Vec<&[u8]> = vec![b"COMMAND", b"GETKEYS"];
                words.extend(unknown.iter().map(|word| &word[..]));
                questions.extend(command(&words));
            }
        }
        self.connection.output.send(&questions).await?;
        for (_, effect) in effects {
            let Effect::Unknown(database, _) = *effect else { continue };
            let keys = self.connection.input.reply().await?;
            if !matches!(&keys, Reply::Error(why) if why.starts_with("ERR ")) {
                let touched = |key: &Reply| Ok((Name { database, key: key.text()? }, Change::Touched));
                *effect = Effect::Keys(keys.items()?.iter().map(touched).collect::<Result<_>>()?);
            }
        }
        Ok(())
    }

    /// Asks for copies of keys of one database. [`Lookup::receive`] returns them in order.
    pub(super) async fn request(&mut self, names: &[Name]) -> Result<()> {
        self.connection.ask(&format!("SELECT {}", names[0].database)).await?.checked()?;
        self.uses_multi = !self.has_been_full;
        let expiry: &[u8] = if self.has_expire_time { b"PEXPIRETIME" } else { b"PTTL" };
        let (before, after) = match self.uses_multi {
            true => (command(&[b"MULTI"]), command(&[b"EXEC"])),
            false => (command(&[b"ROLE"]), Vec::new()),
        };
        let mut questions = Vec::new();
        for Name { key, .. } in names {
            let reads: [&[&[u8]]; READS] = [&[b"TIME"], &[expiry, key], &[b"DUMP", key], &[b"ROLE"]];
            questions.extend([&before[..], &reads.map(command).concat(), &after].concat());
        }
        self.connection.output.send(&questions).await
    }

    /// `None` if the copy has failed, and another try may succeed.
    pub(super) async fn receive(&mut self) -> Result<Option<KeyCopy>> {
        let mut replies = Vec::new();
        for _ in 0..1 + READS + usize::from(self.uses_multi) {
            replies.push(self.connection.input.reply().await?);
        }
        if replies.iter().any(|reply| matches!(reply, Reply::Error(why) if why.starts_with("OOM"))) {
            self.has_been_full = true;
            return Ok(None);
        }
        replies.iter().try_for_each(|reply| reply.checked().map(drop))?;
        if self.uses_multi {
            return self.copy(replies[1 + READS].items()?).map(Some);
        }
        // Equal offsets before and after the reads show that no write came between them.
        let (before, copy) = (offset(&replies[0])?, self.copy(&replies[1..])?);
        Ok(Some(copy).filter(|copy| copy.offset == before))
    }

    fn copy(&self, reads: &[Reply]) -> Result<KeyCopy> {
        let [time, expiry, payload, role] = reads.first_chunk().context("a reply is too short")?;
        let origin = if self.has_expire_time { 0 } else { time.time()?.0 };
        let expires_at = Some(expiry.number()?)
            .filter(|it| *it >= 0)
            .map(|it| rdb::instant(it.saturating_add_unsigned(origin)));
        let item = match payload {
            Reply::Nil => Ok(None),
            Reply::TooLong => Err(Unsupported::TooLarge.to_string()),
            payload => match rdb::from_long_payload(&payload.text()?) {
                Ok(Ok(value)) => Ok(Some(Item { value, expires_at })),
                Ok(Err(Unsupported::Empty)) => Ok(None),
                Ok(Err(what)) => Err(what.to_string()),
                Err(RdbError::Unknown(kind)) => Err(format!("values of the unknown type {kind}")),
                Err(error) => return Err(error).context("cannot read an answer to DUMP"),
            },
        };
        Ok(KeyCopy { offset: offset(role)?, item })
    }
}

/// The offset in an answer to `ROLE`. A replica tells none while it lacks its primary.
fn offset(role: &Reply) -> Result<u64> {
    let offset = role.at(if role.at(0)?.text()? == "master" { 1 } else { 4 })?.number()?;
    offset.try_into().map_err(|_| interrupted("it has lost its primary"))
}
