//! The libraries of functions. The ring record holds them, so every node has them, also after a restart.
//!
//! Cluster clients send each change to every node. So a node takes the change that another node has made once more, without an error.

use crate::resp::RespFrontend;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_node_base::limits;
use shoal_node_coordinator::{
    CoordinatorError, RequestOptions,
    operations::{ConfigChange, LIBRARY},
};
use shoal_proto::types::{ClusterConfig, Output};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone)]
pub(in crate::resp) struct Library {
    pub(in crate::resp) name: Bytes,
    pub(in crate::resp) source: Bytes,
    /// By their names in lower case.
    pub(in crate::resp) functions: BTreeMap<Vec<u8>, Function>,
}

/// Texts have one character for each byte.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::resp) struct Function {
    name: String,
    description: Option<String>,
    flags: Vec<String>,
}

/// A library in the ring record. No node has to run its source to know its functions.
#[derive(Serialize, Deserialize)]
struct Stored {
    source: String,
    functions: Vec<Function>,
}

fn text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn bytes(text: &str) -> Bytes {
    text.chars().map(|letter| letter as u8).collect()
}

impl Function {
    fn of(output: &Output) -> Option<Self> {
        let string = |output: &Output| if let Output::Bulk(it) = output { Some(text(it)) } else { None };
        let Output::Array(parts) = output else { return None };
        let [name, description, Output::Array(flags)] = &parts[..] else { return None };
        let flags = flags.iter().filter_map(string).collect();
        Some(Self { name: string(name)?, description: string(description), flags })
    }

    /// Its name, its description and its flags.
    pub(in crate::resp) fn fields(&self) -> [Output; 3] {
        let bulk = |text: &String| Output::Bulk(bytes(text));
        let flags = Output::Array(self.flags.iter().map(bulk).collect());
        [bulk(&self.name), self.description.as_ref().map_or(Output::Nil, bulk), flags]
    }
}

impl Library {
    /// Reads the output of `SHOAL.LIBRARY`.
    pub(in crate::resp) fn of(source: &[u8], output: &Output) -> Option<Self> {
        let Output::Array(parts) = output else { return None };
        let [Output::Bulk(name), Output::Array(functions)] = &parts[..] else { return None };
        let functions = functions.iter().map(Function::of).collect::<Option<_>>()?;
        Some(Self::new(name.clone(), Stored { source: text(source), functions }))
    }

    fn new(name: Bytes, Stored { source, functions }: Stored) -> Self {
        let by_name = functions.into_iter().map(|it| (it.name.to_ascii_lowercase().into_bytes(), it));
        Self { name, source: bytes(&source), functions: by_name.collect() }
    }

    fn stored(&self) -> Option<String> {
        let functions = self.functions.values().cloned().collect();
        serde_json::to_string(&Stored { source: text(&self.source), functions }).ok()
    }
}

/// None is dropped for room, since clients do not load them again.
#[derive(Default)]
pub(in crate::resp) struct Libraries {
    pub(in crate::resp) by_name: BTreeMap<Bytes, Library>,
    /// The names of those that were loaded or deleted through another node, and not yet through this one.
    changed_elsewhere: BTreeSet<Bytes>,
}

/// Why the libraries do not change.
#[derive(Debug, thiserror::Error)]
pub(in crate::resp) enum Conflict {
    #[error("ERR Library '{}' already exists", .0.escape_ascii())]
    Library(Bytes),
    #[error("ERR Function {} already exists", .0.escape_ascii())]
    Function(Vec<u8>),
    #[error("ERR a cluster keeps at most {} libraries", limits::LIBRARIES)]
    Full,
    #[error("ERR Library not found")]
    Missing,
}

impl Libraries {
    pub(in crate::resp) fn check_load(&self, library: &Library, may_replace: bool) -> Result<(), Conflict> {
        let is_repeat =
            |old: &Library| old.source == library.source && self.changed_elsewhere.contains(&old.name);
        match self.by_name.get(&library.name) {
            Some(old) if !may_replace && !is_repeat(old) => return Err(Conflict::Library(old.name.clone())),
            None if self.by_name.len() >= limits::LIBRARIES => return Err(Conflict::Full),
            _ => {}
        }
        let is_taken = |name: &&Vec<u8>| self.owner(name).is_some_and(|owner| owner.name != library.name);
        library.functions.keys().find(is_taken).map_or(Ok(()), |name| Err(Conflict::Function(name.clone())))
    }

    pub(in crate::resp) fn check_delete(&self, name: &[u8]) -> Result<(), Conflict> {
        (self.by_name.contains_key(name) || self.changed_elsewhere.contains(name))
            .then_some(())
            .ok_or(Conflict::Missing)
    }

    /// The library of a function, whose name is in lower case.
    pub(in crate::resp) fn owner(&self, function: &[u8]) -> Option<&Library> {
        self.by_name.values().find(|library| library.functions.contains_key(function))
    }

    fn replace(&mut self, by_name: BTreeMap<Bytes, Library>) {
        if self.changed_elsewhere.len() > 2 * limits::LIBRARIES {
            self.changed_elsewhere.clear();
        }
        let source = |all: &BTreeMap<Bytes, Library>, name| all.get(name).map(|it| it.source.clone());
        let names = by_name.keys().chain(self.by_name.keys());
        let changed = names.filter(|name| source(&by_name, *name) != source(&self.by_name, *name));
        self.changed_elsewhere.extend(changed.cloned());
        self.by_name = by_name;
    }
}

impl RespFrontend {
    /// Serves the libraries of a ring record.
    #[doc(hidden)]
    pub fn follow_libraries(&self, config: &ClusterConfig) {
        let libraries = config.settings.iter().filter_map(|(name, stored)| {
            let name = bytes(name.strip_prefix(LIBRARY)?);
            Some((name.clone(), Library::new(name, serde_json::from_str(stored).ok()?)))
        });
        let libraries = libraries.collect();
        self.libraries.lock().replace(libraries);
    }

    /// Stores or deletes the library with this name. Without a name it deletes all.
    pub(in crate::resp) async fn change_library(
        &self,
        name: Option<Bytes>,
        library: Option<Library>,
    ) -> Result<(), CoordinatorError> {
        if let Some(editor) = &self.config_editor {
            let change = match &name {
                Some(name) => ConfigChange::Library(text(name), library.and_then(|it| it.stored())),
                None => ConfigChange::FlushLibraries,
            };
            editor.change(&change, &RequestOptions::default()).await?;
        } else {
            let by_name = &mut self.libraries.lock().by_name;
            by_name.retain(|other, _| name.as_ref().is_some_and(|name| name != other));
            by_name.extend(library.map(|library| (library.name.clone(), library)));
        }
        self.libraries
            .lock()
            .changed_elsewhere
            .retain(|other| name.as_ref().is_some_and(|name| name != other));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(n: usize) -> Library {
        Library::new(n.to_string().into(), Stored { source: text(b"caf\xe9"), functions: Vec::new() })
    }

    #[test]
    fn a_full_cluster_replaces_libraries_and_adds_none() {
        let mut libraries = Libraries::default();
        libraries.replace((0..limits::LIBRARIES).map(library).map(|it| (it.name.clone(), it)).collect());
        assert!(matches!(libraries.check_load(&library(limits::LIBRARIES), true), Err(Conflict::Full)));
        assert!(libraries.check_load(&library(0), true).is_ok());
    }

    #[test]
    fn a_source_that_is_no_utf8_survives_the_ring_record() {
        let stored = serde_json::from_str(&library(0).stored().unwrap()).unwrap();
        assert_eq!(Library::new("0".into(), stored).source, &b"caf\xe9"[..]);
    }
}
