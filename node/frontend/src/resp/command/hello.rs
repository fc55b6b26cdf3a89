//! `HELLO`

use super::{Context, acl, client, error::CommandError, is, number::integer};
use crate::resp::wire::{
    request::Request,
    writer::{Protocol, Writer},
};
use bytes::Bytes;
use shoal_commands::REDIS_VERSION;

/// `HELLO [2|3 [AUTH user password] [SETNAME name]]`
#[derive(Default)]
pub(in crate::resp) struct Greeting<'a> {
    pub(in crate::resp) protocol: Option<Protocol>,
    /// A user and a password.
    pub(in crate::resp) proof: Option<(&'a [u8], &'a [u8])>,
    pub(in crate::resp) name: Option<Bytes>,
}

impl<'a> Greeting<'a> {
    pub(in crate::resp) fn read(request: &'a Request) -> Result<Self, CommandError> {
        let mut greeting = Self::default();
        if request.len() > 1 {
            greeting.protocol = match integer(request.argument(1)) {
                Ok(2) => Some(Protocol::Resp2),
                Ok(3) => Some(Protocol::Resp3),
                _ => return Err(CommandError::Protocol),
            };
        }
        let mut at = 2;
        while at < request.len() {
            match request.argument(at) {
                option if is(option, "AUTH") && at + 2 < request.len() => {
                    greeting.proof = Some((request.argument(at + 1), request.argument(at + 2)));
                    at += 3;
                }
                option if is(option, "SETNAME") && at + 1 < request.len() => {
                    greeting.name = Some(client::checked(request.shared(at + 1), "Client names")?);
                    at += 2;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(greeting)
    }
}

pub(super) fn hello(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Greeting { protocol, proof, name } = Greeting::read(request)?;
    if let Some((name, secret)) = proof {
        acl::prove(context, name, secret)?;
    }
    let Context { frontend, session, writer, .. } = context;
    if session.identity.is_none() {
        return Err(CommandError::HelloUnproven);
    }
    session.protocol = protocol.unwrap_or(session.protocol);
    if session.protocol == Protocol::Resp2 {
        // It could not be told of changes any more.
        (session.tracking, session.notifications) = (None, None);
    }
    session.name = name.unwrap_or_else(|| std::mem::take(&mut session.name));
    writer.set_protocol(session.protocol);
    let zone = frontend.dispatcher.as_ref().map(|it| it.coordinator.zone());
    let mut fields = vec![("mode", session.mode.name()), ("role", "master")];
    // As in Valkey, only if it is set.
    fields.extend(zone.as_deref().filter(|zone| *zone != "default").map(|zone| ("availability_zone", zone)));
    write_hello(writer, session.id, &fields);
    Ok(())
}

/// The reply, with the `fields` that describe the port.
pub(in crate::resp) fn write_hello(writer: &mut Writer<'_>, id: u64, fields: &[(&str, &str)]) {
    writer.map(5 + fields.len());
    // What it is itself, `INFO` tells: clients decide by these two what they may do.
    for (field, text) in [("server", "redis"), ("version", REDIS_VERSION)] {
        writer.bulk(field.as_bytes());
        writer.bulk(text.as_bytes());
    }
    writer.bulk(b"proto");
    writer.integer(writer.protocol().number());
    writer.bulk(b"id");
    writer.integer(id as i64);
    for (field, text) in fields {
        writer.bulk(field.as_bytes());
        writer.bulk(text.as_bytes());
    }
    writer.bulk(b"modules");
    writer.array(0);
}
