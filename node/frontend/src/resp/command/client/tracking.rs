//! `CLIENT TRACKING`, `CACHING` and `TRACKINGINFO`: clients that keep copies.

use super::{
    super::{Context, error::CommandError, is},
    switch,
};
use crate::{
    resp::{
        session::Session,
        wire::{request::Request, writer::Protocol},
    },
    tracking::Mode,
};
use bytes::Bytes;
use shoal_node_base::limits;

/// `CLIENT TRACKING ON [BCAST] [PREFIX prefix ...] [OPTIN | OPTOUT] [NOLOOP]`, or `OFF`
pub(super) fn tracking(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, session, writer, .. } = context;
    let (mode, skips_own) = options(request)?;
    if !switch(request.argument(2))? {
        session.tracking = None;
        writer.ok();
        return Ok(());
    }
    if session.protocol != Protocol::Resp3 {
        return Err(CommandError::NotOffered(
            "clients are told of changes on the connection that tracks, which takes RESP3: greet with HELLO 3",
        ));
    }
    let mode = match (session.tracking.as_ref().map(|tracking| &tracking.mode), mode) {
        (Some(Mode::Prefixes(before)), Mode::Prefixes(added)) => Mode::Prefixes(joined(before, added)),
        (_, mode) => mode,
    };
    if matches!(&mode, Mode::Prefixes(prefixes) if prefixes.len() > limits::TRACKED_PREFIXES) {
        return Err(CommandError::NotOffered("too many prefixes: follow fewer, or all keys"));
    }
    let news = session.news.get_or_insert_default().clone();
    // What was told of so far is, without a gap.
    let tracking = match &frontend.remote {
        _ if !skips_own => frontend.tracker.begin(session.id, mode, news),
        Some(remote) => remote.clone().begin_without_own(session.id, mode, news),
        None => return Err(CommandError::NotOffered("this backend does not offer NOLOOP")),
    };
    session.tracking.iter().for_each(|earlier| tracking.succeed(earlier));
    session.tracking = Some(tracking);
    writer.ok();
    Ok(())
}

/// The prefixes of before and those that are added, without any that another one covers; none stand for all keys.
fn joined(before: &[Bytes], added: Vec<Bytes>) -> Vec<Bytes> {
    if before.is_empty() || added.is_empty() {
        return Vec::new();
    }
    let mut all = [before, &added].concat();
    // One that covers others comes right before them.
    all.sort_unstable();
    all.dedup_by(|next, kept| next.starts_with(kept));
    all
}

/// The mode, and whether there is `NOLOOP`.
fn options(request: &Request) -> Result<(Mode, bool), CommandError> {
    let (mut prefixes, mut follows, mut chosen) = (Vec::new(), false, None);
    let (mut at, mut skips_own) = (3, false);
    while at < request.len() {
        match request.argument(at) {
            option if is(option, "BCAST") => follows = true,
            option if is(option, "PREFIX") && at + 1 < request.len() => {
                at += 1;
                prefixes.push(Bytes::copy_from_slice(request.argument(at)));
            }
            option if is(option, "OPTIN") && chosen.is_none() => chosen = Some(Mode::OptIn),
            option if is(option, "OPTOUT") && chosen.is_none() => chosen = Some(Mode::OptOut),
            option if is(option, "OPTIN") || is(option, "OPTOUT") => {
                return Err(CommandError::NotOffered("You can't specify both OPTIN mode and OPTOUT mode"));
            }
            option if is(option, "NOLOOP") => skips_own = true,
            option if is(option, "REDIRECT") => {
                return Err(CommandError::NotOffered(
                    "clients are told of changes on the connection that tracks",
                ));
            }
            _ => return Err(CommandError::Syntax),
        }
        at += 1;
    }
    match (follows, chosen) {
        (true, None) => Ok((Mode::Prefixes(prefixes), skips_own)),
        (true, Some(_)) => Err(CommandError::NotOffered("OPTIN and OPTOUT are not compatible with BCAST")),
        (false, _) if !prefixes.is_empty() => {
            Err(CommandError::NotOffered("PREFIX option requires BCAST mode to be enabled"))
        }
        (false, chosen) => Ok((chosen.unwrap_or(Mode::Reads), skips_own)),
    }
}

/// `CLIENT CACHING YES | NO`: about the next command.
pub(super) fn caching(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let session = &mut context.session;
    let mode = session.tracking.as_ref().map(|tracking| &tracking.mode);
    match (request.argument(2), mode) {
        (choice, Some(Mode::OptIn)) if is(choice, "YES") => session.chosen.next = Some(true),
        (choice, Some(Mode::OptOut)) if is(choice, "NO") => session.chosen.next = Some(false),
        (choice, Some(Mode::OptIn | Mode::OptOut)) if is(choice, "YES") || is(choice, "NO") => {
            return Err(CommandError::NotOffered(
                "CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode, and NO in OPTOUT mode",
            ));
        }
        (_, Some(Mode::OptIn | Mode::OptOut)) => return Err(CommandError::Syntax),
        _ => {
            return Err(CommandError::NotOffered(
                "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
            ));
        }
    }
    context.writer.ok();
    Ok(())
}

/// Where messages of changes go: nowhere but to the client itself.
pub(super) fn redirection(session: &Session) -> i64 {
    if session.tracking.is_some() { 0 } else { -1 }
}

/// `CLIENT TRACKINGINFO`
pub(super) fn info(context: &mut Context<'_>) {
    let Context { session, writer, .. } = context;
    let (flags, prefixes): (&[&str], &[Bytes]) =
        match session.tracking.as_ref().map(|tracking| &tracking.mode) {
            None => (&["off"], &[]),
            Some(Mode::Reads) => (&["on"], &[]),
            Some(Mode::OptIn) if session.chosen.next.is_some() => (&["on", "optin", "caching-yes"], &[]),
            Some(Mode::OptIn) => (&["on", "optin"], &[]),
            Some(Mode::OptOut) if session.chosen.next.is_some() => (&["on", "optout", "caching-no"], &[]),
            Some(Mode::OptOut) => (&["on", "optout"], &[]),
            Some(Mode::Prefixes(prefixes)) => (&["on", "bcast"], prefixes),
        };
    let skips_own = session.tracking.as_ref().is_some_and(|it| it.own_writes().is_some());
    let flags = [flags, skips_own.then_some("noloop").as_slice()].concat();
    writer.map(3);
    writer.bulk(b"flags");
    writer.set(flags.len());
    flags.iter().for_each(|flag| writer.bulk(flag.as_bytes()));
    writer.bulk(b"redirect");
    writer.integer(redirection(session));
    writer.bulk(b"prefixes");
    writer.array(prefixes.len());
    prefixes.iter().for_each(|prefix| writer.bulk(prefix));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_add_up_and_one_that_covers_others_stands_for_them() {
        let of = |texts: &[&'static str]| texts.iter().copied().map(Bytes::from).collect::<Vec<_>>();
        for (before, added, all) in [
            (&["b:"][..], &["a:"][..], &["a:", "b:"][..]),
            (&["a:x", "a:y", "b:"], &["a:"], &["a:", "b:"]),
            (&["a:"], &["a:", "a:x"], &["a:"]),
            (&[], &["a:"], &[]),
            (&["a:"], &[], &[]),
            (&["a:"], &[""], &[""]),
        ] {
            assert_eq!(joined(&of(before), of(added)), of(all), "{before:?} and {added:?}");
        }
    }
}
