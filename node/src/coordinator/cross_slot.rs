//! Commands such as `SUNIONSTORE` on keys of several hash slots, which no round can take together.
//!
//! The coordinator reads the keys, runs the command, and stores each changed key by a compare-and-set. It begins anew if one has
//! changed meanwhile. A destination is stored before its source, so an interrupted move leaves two copies, never none.

use super::{Coordinator, CoordinatorError, GetReply, RequestOptions};
use crate::{
    limits,
    program::{self, Cell, Item, Workspace, effect::Effect, replace},
};
use futures::future::try_join_all;
use shoal_proto::types::{Consistency, Output, Program, Tag, UnixMillis, Value};
use std::sync::Arc;
use tokio::time::Instant;

const TOO_LARGE: CoordinatorError =
    CoordinatorError::TooLarge("a command combines at most 256 keys with values of 64 MiB together");

impl Coordinator {
    /// Reads all keys of `program`.
    pub(super) async fn get_all(
        &self,
        program: &Program,
        options: &RequestOptions,
        deadline: Instant,
    ) -> Result<Vec<GetReply>, CoordinatorError> {
        let mut reads: Vec<GetReply> = Vec::new();
        for keys in program.keys.chunks(limits::CROSS_SLOT_READS) {
            let options = options.until(deadline);
            reads.extend(try_join_all(keys.iter().map(|named| self.get(named.key.clone(), &options))).await?);
            let bytes: usize = reads.iter().flat_map(|read| &read.value).map(Value::size).sum();
            if bytes > limits::CROSS_SLOT_BYTES || program.keys.len() > limits::ATOMIC_KEYS {
                return Err(TOO_LARGE);
            }
        }
        Ok(reads)
    }

    /// Runs a program whose keys differ from each other.
    pub(super) async fn perform_across(
        &self,
        program: &Program,
        deadline: Instant,
    ) -> Result<Output, CoordinatorError> {
        let mut has_written = false;
        let why = loop {
            match self.try_across(program, deadline, &mut has_written).await {
                Ok(Some(output)) => return Ok(output),
                Ok(None) if Instant::now() < deadline => {}
                Ok(None) => break "other clients kept changing the keys of the command".into(),
                Err(error) if has_written => {
                    break format!("the command has changed only its destination: {error}");
                }
                Err(error) => return Err(error),
            }
        };
        Err(CoordinatorError::Unfinished { why, maybe: has_written })
    }

    /// `None` if another client has changed a key first.
    async fn try_across(
        &self,
        program: &Program,
        deadline: Instant,
        has_written: &mut bool,
    ) -> Result<Option<Output>, CoordinatorError> {
        let options = RequestOptions { consistency: Some(Consistency::Quorum), ..RequestOptions::default() };
        let (output, steps, effects) =
            steps(program, &self.get_all(program, &options, deadline).await?, self.now());
        for step in steps.into_iter().rev() {
            if self.perform_by(Arc::new(step), None, deadline).await? != Output::Integer(1) {
                return Ok(None);
            }
            *has_written = true;
        }
        self.bus.publish_effects(&effects);
        Ok(Some(output))
    }
}

/// What `program` answers after `reads` of its keys, the compare-and-set of each key that it changes, and its events.
fn steps(program: &Program, reads: &[GetReply], now: UnixMillis) -> (Output, Vec<Program>, Vec<Effect>) {
    // Strings serve as locks and counters, whose users rely on one step. An empty one is only a marker, such as
    // Spring Session renames at a login.
    if program::is(&program.arguments[0], "RENAME")
        && reads[0].value.as_ref().is_some_and(|it| it.collection().is_none() && !it.as_bytes().is_empty())
    {
        return (Output::Error(program::CROSS_SLOT.into()), Vec::new(), Vec::new());
    }
    let mut items = reads
        .iter()
        .map(|read| Some(Item { value: read.value.clone()?, expires_at: read.outcome.expires_at }));
    let mut workspace = Workspace::new(&program.keys, now, Tag::FIRST, |_| Cell {
        item: items.next().flatten(),
        ..Cell::default()
    });
    workspace.raises_events = true;
    let output = program::call(&mut workspace, &program.arguments).unwrap_or_else(Output::from);
    let changed = workspace.cells().zip(reads).filter(|((_, cell), _)| cell.is_changed);
    let steps = changed.map(|((named, cell), read)| {
        replace::program(
            named.key.clone(),
            read.value.as_ref().and(read.outcome.revision),
            cell.item.as_ref(),
        )
    });
    (output, steps.collect(), workspace.effects.list)
}
