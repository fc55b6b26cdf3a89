//! The steps of a run: the calls and faults that shrinking may leave out.
//!
//! Each step belongs to an *actor*, such as a client or a source of faults, which numbers its steps. A shrunk run is the same seed with
//! a [`Selection`] of them. Every actor still draws all of its steps, and takes the selected ones at their original times. So a
//! call meets the same fault as before, whatever is left out around it.
//!
//! `gate` decides that within a run, `search` looks for the smallest selection, and `exchange` carries both between processes.

pub(crate) mod exchange;
#[cfg(madsim)]
pub(crate) mod gate;
mod search;

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// When a step is taken, and where.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) at_ms: u64,
    /// The node that a client calls, if that depends on its earlier calls.
    pub(crate) node: Option<usize>,
}

/// A step that a run has taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Taken {
    pub(crate) actor: String,
    pub(crate) number: u32,
    pub(crate) place: Place,
    pub(crate) is_fault: bool,
    /// The key of a call, if it has exactly one.
    pub(crate) key: Option<String>,
}

/// The steps to take, by actor and number. `client-1:17@4512n2,18@4600n2/trouble:0@3000` has two calls of a client through node 2,
/// and one fault, each with its millisecond. `none` has no step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Selection(BTreeMap<String, BTreeMap<u32, Place>>);

impl Selection {
    fn of(steps: &[Taken]) -> Self {
        let mut selection = Self::default();
        for step in steps {
            selection.0.entry(step.actor.clone()).or_default().insert(step.number, step.place);
        }
        selection
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let step = |(number, place): (&u32, &Place)| {
            format!(
                "{number}@{}{}",
                place.at_ms,
                place.node.map(|node| format!("n{node}")).unwrap_or_default()
            )
        };
        let actors = self
            .0
            .iter()
            .map(|(actor, steps)| format!("{actor}:{}", Vec::from_iter(steps.iter().map(step)).join(",")));
        if self.0.is_empty() { f.write_str("none") } else { f.write_str(&Vec::from_iter(actors).join("/")) }
    }
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let step = |text: &str| {
            let (number, place) = text.split_once('@')?;
            let (at_ms, node) = place.split_once('n').map_or((place, None), |(at, node)| (at, Some(node)));
            let node = node.map(str::parse).transpose().ok()?;
            Some((number.parse().ok()?, Place { at_ms: at_ms.parse().ok()?, node }))
        };
        let actor = |text: &str| {
            let (actor, steps) = text.split_once(':')?;
            Some((actor.to_owned(), steps.split(',').map(step).collect::<Option<_>>()?))
        };
        let actors = text.trim().split('/').filter(|text| *text != "none").map(actor).collect::<Option<_>>();
        actors.map(Self).ok_or_else(|| {
            format!("'{text:.80}' is no list of steps: copy it from the output of a shrunk run")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_is_read_as_it_is_printed() {
        for good in ["none", "client-1:17@4512n2,18@4600n2/trouble:0@3000"] {
            assert_eq!(good.parse::<Selection>().unwrap().to_string(), good);
        }
        for bad in ["", "a", "a:", "a:1", "a:1@", "a:1@2n", "a:1@2/"] {
            assert!(bad.parse::<Selection>().is_err(), "{bad}");
        }
    }
}
