//! Commands about all keys.

use super::{
    error::CommandError,
    is,
    number::{cursor, scan_count},
};
use crate::{
    Command, Reply,
    resp::{
        plan::{Plan, answer::Answer},
        wire::request::Request,
    },
};
use bytes::Bytes;
use shoal_node_coordinator::operations::{KeyFilter, ScanRequest};
use shoal_proto::types::{Key, Keyspace, Value, ValueType};

/// How many keys a step of a scan looks at unless it is told.
const COUNT: u32 = 10;

/// `FLUSHALL [ASYNC | SYNC]`
pub(super) fn flush_all(request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Flush { prefix: Bytes::new(), swept: is_sync(request)? }, Answer::ok))
}

/// `FLUSHDB [ASYNC | SYNC]`
pub(super) fn flush_database(request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::FlushKeyspace { keyspace: Keyspace::FIRST, swept: is_sync(request)? }, Answer::ok))
}

/// Whether a flush waits until this node has its memory back.
fn is_sync(request: &Request) -> Result<bool, CommandError> {
    match (request.argument(1), request.len()) {
        (_, 1) => Ok(true),
        (mode, 2) if is(mode, "SYNC") => Ok(true),
        (mode, 2) if is(mode, "ASYNC") => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub(super) fn scan(request: &Request) -> Result<Plan, CommandError> {
    Ok(scan_plan(Command::Scan(scan_step(request, request.len())?)))
}

/// The step that the first so many `words` of a request ask for.
pub(super) fn scan_step(request: &Request, words: usize) -> Result<ScanRequest, CommandError> {
    let mut scan =
        ScanRequest { cursor: cursor(request.argument(1))?, count: COUNT, ..ScanRequest::default() };
    let (mut pattern, mut value_type) = (None, None);
    for at in (2..words).step_by(2) {
        if at + 1 == words {
            return Err(CommandError::Syntax);
        }
        match request.argument(at) {
            option if is(option, "MATCH") => pattern = Some(request.shared(at + 1)),
            option if is(option, "COUNT") => scan.count = scan_count(request.argument(at + 1))?,
            option if is(option, "TYPE") => value_type = Some(request.argument(at + 1)),
            _ => return Err(CommandError::Syntax),
        }
    }
    scan.filter = match value_type.map(|name| ValueType::ALL.iter().find(|it| is(name, it.name()))) {
        None => pattern.map_or(KeyFilter::All, KeyFilter::Glob),
        Some(Some(value_type)) => KeyFilter::Typed(*value_type, pattern),
        Some(None) => KeyFilter::Nothing,
    };
    Ok(scan)
}

pub(super) fn scan_plan(command: Command) -> Plan {
    Plan::one(command, |reply, context| {
        let (page, may_lack_keys) = match reply {
            Reply::Scanned(page) => (page, None),
            Reply::Surveyed(page, may_lack_keys) => (page, Some(may_lack_keys)),
            _ => return Answer::NULL,
        };
        Answer::written(context, |writer| {
            writer.array(2 + usize::from(may_lack_keys.is_some()));
            writer.bulk(page.cursor.to_string().as_bytes());
            Answer::keys(page.keys).write(writer);
            may_lack_keys.into_iter().for_each(|it| writer.integer(it.into()));
        })
    })
}

/// `KEYS pattern`
pub(super) fn keys(request: &Request, is_listed: impl Fn(&Key) -> bool + Send + Sync + 'static) -> Plan {
    Plan::capturing(Command::Keys(KeyFilter::Glob(request.shared(1))), move |reply, _| match reply {
        Reply::Scanned(page) if page.cursor == 0 => {
            Answer::keys(page.keys.into_iter().filter(&is_listed).collect())
        }
        _ => Answer::Untold("ERR there are too many keys for one answer of KEYS: use SCAN"),
    })
}

/// `RANDOMKEY`
pub(super) fn random_key() -> Plan {
    Plan::one(Command::RandomKey, |reply, _| match reply {
        Reply::Scanned(page) => {
            Answer::Value(page.keys.into_iter().next().and_then(|key| Value::new(key.into_bytes()).ok()))
        }
        _ => Answer::NULL,
    })
}
