//! What commands on streams need beside their code: for reads, a wait and a form in RESP3.

use super::{Prepared, Row, atomic::share_slot, blocking::check_keys, error::CommandError};
use crate::{
    Reply,
    resp::{
        RespFrontend,
        blocking::{Blocking, Kind},
        plan::{Plan, ReplyContext, Terms, TranslateReply, answer::Answer},
        session::Session,
        transaction::Phase,
        wire::writer::Protocol,
    },
};
use bytes::Bytes;
use shoal_commands::{
    blocking::Wanted,
    stream::read::{self, Read},
};
use std::{sync::Arc, time::Duration};
use xxhash_rust::xxh3::xxh3_64;

/// Completes `plan`. Returns a command in its place if it may wait, or takes from streams of several slots.
pub(super) fn prepare(
    frontend: &RespFrontend,
    session: &Session,
    row: Row,
    plan: &mut Plan,
) -> Result<Option<Prepared>, CommandError> {
    let Some(program) = plan.any_program().filter(|_| read::is_read(row)).cloned() else { return Ok(None) };
    plan.terms.translate = TranslateReply::Plain(answer);
    let (read, shares_slot) = (Read::parse(&program.arguments)?, share_slot(frontend, &program.keys));
    let is_one_request = read.block.is_none() && (shares_slot || read.reader.is_none());
    if is_one_request || session.transaction != Phase::None {
        return Ok(None);
    }
    check_keys(read.places().len())?;
    let each = if shares_slot { Vec::new() } else { read.check_ids().map(|()| read.split(&program.keys))? };
    let sources = if shares_slot {
        Vec::from_iter(&program.keys)
    } else {
        each.iter().flat_map(|it| &it.keys).collect()
    };
    let (kind, wanted) = match read.reader {
        Some([group, _]) => (Kind::ReadGroup, Wanted::Group(xxh3_64(group))),
        None => (Kind::Read, Wanted::Entries(session.id)),
    };
    Ok(Some(Prepared::Blocking(Box::new(Blocking {
        sources: sources.iter().map(|named| Bytes::copy_from_slice(&named.name)).collect(),
        each: each.into_iter().map(Arc::new).collect(),
        whole: shares_slot.then(|| program.clone()),
        keyspace: session.keyspace,
        demand: (session.database, wanted),
        kind,
        timeout: read
            .block
            .map_or(Some(Duration::ZERO), |block| Some(block).filter(|block| !block.is_zero())),
        terms: Terms { mute: session.is_mute(), protocol: session.protocol, ..plan.terms.clone() },
        permit: Default::default(),
    }))))
}

fn answer(reply: Reply, context: ReplyContext) -> Answer {
    match Answer::performed(reply, context) {
        Answer::Output(output) if context.protocol == Protocol::Resp3 => {
            Answer::Output(read::in_resp3(output))
        }
        other => other,
    }
}
