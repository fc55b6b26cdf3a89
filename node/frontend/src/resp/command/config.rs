//! `CONFIG`: what the node was told, and what of it can be told anew.

use super::{Context, error::CommandError};
use crate::resp::{session::Mode, wire::request::Request};
use shoal_node_coordinator::operations::Glob;

/// `CONFIG GET | SET | RESETSTAT`
pub(super) fn config(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let writer = &mut context.writer;
    match (request.subcommand(), request.len()) {
        ("GET", 3..) => {
            let patterns =
                request.arguments().skip(2).map(|pattern| Glob::new(&pattern.to_ascii_lowercase()));
            let patterns: Vec<Glob> = patterns.collect();
            let mut settings = context.frontend.live.all();
            settings.retain(|(name, _)| patterns.iter().any(|pattern| pattern.is_match(name.as_bytes())));
            writer.map(settings.len());
            for (name, value) in settings {
                writer.bulk(name.as_bytes());
                let is_denied = name == "cluster-enabled" && context.session.mode == Mode::Standalone;
                writer.bulk(if is_denied { b"no" } else { value.as_bytes() });
            }
        }
        ("SET", 4..) if request.len().is_multiple_of(2) => {
            let words: Vec<_> = request.arguments().skip(2).map(String::from_utf8_lossy).collect();
            let pairs: Vec<(&str, &str)> = words.chunks_exact(2).map(|pair| (&*pair[0], &*pair[1])).collect();
            context.frontend.live.set(&pairs)?;
            context.frontend.bus.iter().for_each(|bus| bus.refresh_events());
            tracing::info!(?pairs, client = %context.session.peer, "settings changed");
            writer.ok();
        }
        ("RESETSTAT", 2) => {
            context.frontend.reset_stats();
            writer.ok();
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}
