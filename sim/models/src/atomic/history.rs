//! What clients were told, and whether some order of their operations explains it.

use super::operation::{Kind, Value};

/// What a client has seen of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Seen {
    /// It has begun.
    pub begun: bool,
    /// It was answered.
    pub done: bool,
    /// Operations that had ended when it began, a bit each.
    pub before: u8,
    /// What was there, by the answer.
    pub found: Value,
}

/// An operation with what a client has seen of it. It leaves its number, from 1 on, in the value.
pub type Told = (Kind, Seen);

/// Whether the operations can have happened in some order: each between its beginning and its answer, those without an answer
/// at any time after their beginning or never.
#[must_use]
pub fn explains(told: &[Told], first: Value) -> bool {
    in_some_order(told, 0, first)
}

fn in_some_order(told: &[Told], happened: u8, value: Value) -> bool {
    let mut left = told.iter().enumerate().filter(|(op, (_, seen))| seen.begun && happened & (1 << op) == 0);
    left.clone().all(|(_, (_, seen))| !seen.done)
        || left.any(|(op, (kind, seen))| {
            let is_explained = !seen.done || !kind.tells_value() || seen.found == value;
            seen.before & !happened == 0
                && is_explained
                && in_some_order(told, happened | 1 << op, kind.applied(value, op))
        })
}
