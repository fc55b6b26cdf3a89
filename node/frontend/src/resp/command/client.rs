//! `CLIENT`: what connections say of themselves, and of each other.

mod kill;
pub(super) mod line;
mod tracking;

use super::{Context, error::CommandError, is, number::integer};
use crate::resp::{
    blocking::waiters::Unblocked,
    pause::PauseScope,
    push::maintenance::{EndpointType, Notifications},
    session::{Replies, Session},
    wire::{request::Request, writer::Protocol},
};
use bytes::Bytes;
use std::{collections::BTreeSet, time::Duration};

/// `CLIENT subcommand`
pub(super) fn client(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, session, writer, .. } = context;
    match (request.subcommand(), request.len()) {
        ("ID", 2) => writer.integer(session.id as i64),
        ("GETNAME", 2) => {
            if session.name.is_empty() {
                writer.null()
            } else {
                writer.bulk(&session.name)
            }
        }
        ("SETNAME", 3) => {
            session.name = checked(request.shared(2), "Client names")?;
            writer.ok();
        }
        ("SETINFO", 4) => {
            match request.argument(2) {
                field if is(field, "LIB-NAME") => {
                    session.library = checked(request.shared(3), "lib-name")?;
                    session.dotnet_host = frontend.counters.dotnet_hosts.note(session);
                }
                field if is(field, "LIB-VER") => {
                    session.library_version = checked(request.shared(3), "lib-ver")?
                }
                field => return Err(CommandError::unrecognized(field)),
            }
            writer.ok();
        }
        ("INFO", 2) => writer.text(&line::of_this(frontend, session)),
        ("LIST", _) => {
            let chosen = Chosen::read(request)?;
            writer.text(&line::of_all(frontend, session, |other| chosen.has(other)));
        }
        ("KILL", 3..) => kill::kill(context, request)?,
        ("REPLY", 3) => match request.argument(2) {
            mode if is(mode, "ON") => {
                session.replies = Replies::On;
                writer.ok();
            }
            mode if is(mode, "OFF") => session.replies = Replies::Off,
            mode if is(mode, "SKIP") && session.replies != Replies::Off => {
                session.replies = Replies::SkipNext
            }
            mode if is(mode, "SKIP") => {}
            _ => return Err(CommandError::Syntax),
        },
        ("NO-EVICT", 3) => {
            session.no_evict = switch(request.argument(2))?;
            writer.ok();
        }
        ("NO-TOUCH", 3) => {
            session.no_touch = switch(request.argument(2))?;
            writer.ok();
        }
        ("MAINT_NOTIFICATIONS", 3..) => {
            let wanted = notifications(request)?;
            if wanted.is_some() && frontend.failover.as_ref().is_some_and(|it| !it.config.maint_notifications)
            {
                return Err(CommandError::NotOffered("the setting maint_notifications is off"));
            }
            if wanted.is_some() && session.protocol != Protocol::Resp3 {
                return Err(CommandError::NotOffered("notifications need RESP3: send HELLO 3 first"));
            }
            let database = session.database;
            session.notifications = wanted.map(|endpoint_type| Notifications { endpoint_type, database });
            writer.ok();
        }
        ("GETREDIR", 2) => writer.integer(tracking::redirection(session)),
        ("TRACKINGINFO", 2) => tracking::info(context),
        ("TRACKING", 3..) => tracking::tracking(context, request)?,
        ("CACHING", 3) => tracking::caching(context, request)?,
        ("UNBLOCK", 3 | 4) => {
            let why = match request.arguments().nth(3) {
                Some(why) if is(why, "ERROR") => Unblocked::Error,
                Some(why) if !is(why, "TIMEOUT") => {
                    return Err(CommandError::NotOffered("CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
                }
                _ => Unblocked::Timeout,
            };
            writer
                .integer(frontend.waiters.unblock(integer(request.argument(2))?.cast_unsigned(), why).into());
        }
        ("PAUSE", 3 | 4) => {
            let held = match request.arguments().nth(3) {
                Some(mode) if is(mode, "WRITE") => PauseScope::Writes,
                Some(mode) if !is(mode, "ALL") => return Err(CommandError::Syntax),
                _ => PauseScope::All,
            };
            let millis = integer(request.argument(2)).ok().and_then(|millis| u64::try_from(millis).ok());
            let millis =
                millis.ok_or(CommandError::NotOffered("timeout is not an integer or out of range"))?;
            frontend.pause.begin(held, Duration::from_millis(millis));
            writer.ok();
        }
        ("UNPAUSE", 2) => {
            frontend.pause.end();
            writer.ok();
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// `CLIENT MAINT_NOTIFICATIONS ON|OFF [MOVING-ENDPOINT-TYPE type]`. A node has one address for internal and external clients.
fn notifications(request: &Request) -> Result<Option<EndpointType>, CommandError> {
    let is_any = |names: [&str; 2]| names.iter().any(|name| is(request.argument(4), name));
    let wanted = match request.len() {
        3 => EndpointType::Ip,
        len if len != 5 || !is(request.argument(3), "MOVING-ENDPOINT-TYPE") => {
            return Err(CommandError::Syntax);
        }
        _ if is_any(["INTERNAL-IP", "EXTERNAL-IP"]) => EndpointType::Ip,
        _ if is_any(["INTERNAL-FQDN", "EXTERNAL-FQDN"]) => EndpointType::Name,
        _ if is(request.argument(4), "NONE") => EndpointType::None,
        _ => return Err(CommandError::Syntax),
    };
    Ok(switch(request.argument(2))?.then_some(wanted))
}

/// Which clients `CLIENT LIST` is to tell of.
struct Chosen {
    is_of_type: IsOfType,
    ids: Option<BTreeSet<u64>>,
}

impl Chosen {
    fn read(request: &Request) -> Result<Self, CommandError> {
        let mut chosen = Self { is_of_type: |_| true, ids: None };
        let mut at = 2;
        while at < request.len() {
            match request.argument(at) {
                option if is(option, "TYPE") && at + 1 < request.len() => {
                    chosen.is_of_type = client_type(request.argument(at + 1))?;
                    at += 2;
                }
                option if is(option, "ID") && at + 1 < request.len() => {
                    let ids = (at + 1..request.len()).map(|at| number(request.argument(at)));
                    chosen.ids = Some(ids.collect::<Result<_, _>>()?);
                    at = request.len();
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(chosen)
    }

    fn has(&self, session: &Session) -> bool {
        (self.is_of_type)(session) && self.ids.as_ref().is_none_or(|ids| ids.contains(&session.id))
    }
}

type IsOfType = fn(&Session) -> bool;

/// Tells the clients of the type with this name.
fn client_type(name: &[u8]) -> Result<IsOfType, CommandError> {
    match name {
        name if is(name, "NORMAL") => Ok(|session| session.subscriptions.is_none()),
        name if is(name, "PUBSUB") => Ok(|session| session.subscriptions.is_some()),
        name if ["MASTER", "REPLICA", "SLAVE"].iter().any(|other| is(name, other)) => Ok(|_| false),
        name => Err(CommandError::client_type(name)),
    }
}

/// The number of a client.
fn number(text: &[u8]) -> Result<u64, CommandError> {
    let number = integer(text).ok().and_then(|number| u64::try_from(number).ok());
    number.filter(|number| *number > 0).ok_or(CommandError::NotOffered("Invalid client ID"))
}

fn switch(text: &[u8]) -> Result<bool, CommandError> {
    match text {
        text if is(text, "ON") => Ok(true),
        text if is(text, "OFF") => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}

/// A name that can stand in a line of `CLIENT LIST`: printable and without blanks.
pub(in crate::resp) fn checked(name: Bytes, what: &'static str) -> Result<Bytes, CommandError> {
    if name.len() > shoal_node_base::limits::CLIENT_NAME_BYTES {
        return Err(CommandError::LongName(what));
    }
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::Name(what));
    }
    // A copy, so that a name does not keep alive the buffer it was read into.
    Ok(Bytes::copy_from_slice(&name))
}
