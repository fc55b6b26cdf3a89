//! The scripts and libraries that clients have sent to this node.

use crate::limits;
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_commands::digest;
use shoal_proto::types::Output;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// No lock is held across an await.
pub(super) struct Scripts {
    /// By `SCRIPT LOAD`. Clients that put their arguments into the text of `EVAL` do not push these out.
    pub(super) loaded: Cache,
    /// By `EVAL`.
    pub(super) evaluated: Cache,
    pub(super) libraries: Mutex<Libraries>,
}

impl Default for Scripts {
    fn default() -> Self {
        Self {
            loaded: Cache::new(usize::MAX),
            evaluated: Cache::new(limits::SCRIPTS),
            libraries: Mutex::default(),
        }
    }
}

impl Scripts {
    /// The script with this digest, in any case.
    pub(super) fn source(&self, digest: &[u8]) -> Option<Bytes> {
        let digest = <[u8; 40]>::try_from(digest).ok()?.map(|digit| digit.to_ascii_lowercase());
        [&self.loaded, &self.evaluated]
            .iter()
            .find_map(|cache| cache.cached.lock().sources.get(&digest[..]).cloned())
    }
}

/// What a script takes beside its source.
const ENTRY_BYTES: usize = 256;

/// The newest scripts, by their digests: at most `most`, within [`limits::SCRIPT_CACHE_BYTES`].
pub(super) struct Cache {
    most: usize,
    cached: Mutex<Cached>,
}

#[derive(Default)]
struct Cached {
    sources: BTreeMap<Bytes, Bytes>,
    /// The same sources. Finding one here is quicker than computing its digest.
    known: BTreeSet<Bytes>,
    oldest_first: VecDeque<Bytes>,
    bytes: usize,
}

impl Cache {
    fn new(most: usize) -> Self {
        Self { most, cached: Mutex::default() }
    }

    pub(super) fn insert(&self, source: &[u8]) {
        if self.cached.lock().known.contains(source) {
            return;
        }
        let digest = Bytes::from(digest(source));
        let Cached { sources, known, oldest_first, bytes } = &mut *self.cached.lock();
        sources.entry(digest).or_insert_with_key(|digest| {
            oldest_first.push_back(digest.clone());
            *bytes += ENTRY_BYTES + source.len();
            let source = Bytes::copy_from_slice(source);
            known.insert(source.clone());
            source
        });
        while let Some(oldest) =
            oldest_first.pop_front_if(|_| sources.len() > self.most || *bytes > limits::SCRIPT_CACHE_BYTES)
        {
            let source = sources.remove(&oldest).and_then(|source| known.take(&source));
            *bytes -= source.map_or(0, |source| ENTRY_BYTES + source.len());
        }
    }

    pub(super) fn clear(&self) {
        *self.cached.lock() = Cached::default();
    }
}

pub(super) struct Library {
    pub(super) name: Bytes,
    pub(super) source: Bytes,
    /// The name, description and flags of each function, by its name in lower case.
    pub(super) functions: BTreeMap<Vec<u8>, [Output; 3]>,
}

impl Library {
    /// Reads the output of `SHOAL.LIBRARY`.
    pub(super) fn of(source: &[u8], output: &Output) -> Option<Self> {
        use Output::{Array, Bulk};
        let Array(parts) = output else { return None };
        let [Bulk(name), Array(functions)] = &parts[..] else { return None };
        let function = |function: &Output| {
            let Array(parts) = function else { return None };
            let Bulk(name) = parts.first()? else { return None };
            Some((name.to_ascii_lowercase(), parts.clone().try_into().ok()?))
        };
        let functions = functions.iter().map(function).collect::<Option<_>>()?;
        Some(Self { name: name.clone(), source: Bytes::copy_from_slice(source), functions })
    }
}

/// Libraries by their names. None is dropped for room, since clients do not load them again.
#[derive(Default)]
pub(super) struct Libraries(pub(super) BTreeMap<Bytes, Library>);

/// Why a library is not added.
#[derive(Debug, thiserror::Error)]
pub(super) enum Conflict {
    #[error("ERR Library '{}' already exists", .0.escape_ascii())]
    Library(Bytes),
    #[error("ERR Function {} already exists", .0.escape_ascii())]
    Function(Vec<u8>),
    #[error("ERR a node keeps at most {} libraries", limits::LIBRARIES)]
    Full,
}

impl Libraries {
    pub(super) fn insert(&mut self, library: Library, may_replace: bool) -> Result<(), Conflict> {
        match self.0.contains_key(&library.name) {
            true if !may_replace => return Err(Conflict::Library(library.name)),
            false if self.0.len() >= limits::LIBRARIES => return Err(Conflict::Full),
            _ => {}
        }
        let is_taken = |name: &&Vec<u8>| self.owner(name).is_some_and(|owner| owner.name != library.name);
        if let Some(name) = library.functions.keys().find(is_taken) {
            return Err(Conflict::Function(name.clone()));
        }
        self.0.insert(library.name.clone(), library);
        Ok(())
    }

    /// The library of a function, whose name is in lower case.
    pub(super) fn owner(&self, function: &[u8]) -> Option<&Library> {
        self.0.values().find(|library| library.functions.contains_key(function))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_evaluated_scripts_push_out_the_oldest_and_no_loaded_one() {
        let scripts = Scripts::default();
        scripts.loaded.insert(b"loaded");
        (0..=limits::SCRIPTS).for_each(|n| scripts.evaluated.insert(n.to_string().as_bytes()));
        let has = |source: &str| scripts.source(digest(source.as_bytes()).as_bytes()).is_some();
        assert_eq!(["loaded", "0", "1"].map(has), [true, false, true]);
    }

    #[test]
    fn loaded_scripts_stay_until_their_bytes_reach_the_limit() {
        let scripts = Scripts::default();
        let has = |source: &[u8]| scripts.source(digest(source).as_bytes()).is_some();
        (0..10 * limits::SCRIPTS).for_each(|n| scripts.loaded.insert(n.to_string().as_bytes()));
        assert!(has(b"0"));
        // Stands for many long scripts, whose digests would take seconds.
        scripts.loaded.cached.lock().bytes = limits::SCRIPT_CACHE_BYTES;
        scripts.loaded.insert(b"newest");
        assert_eq!(
            ["0", "1", "2", "newest"].map(|source| has(source.as_bytes())),
            [false, false, true, true]
        );
    }

    #[test]
    fn a_full_node_replaces_libraries_and_adds_none() {
        let mut libraries = Libraries::default();
        let library = |n: usize| Library {
            name: n.to_string().into(),
            source: Bytes::new(),
            functions: BTreeMap::new(),
        };
        (0..limits::LIBRARIES).for_each(|n| libraries.insert(library(n), false).unwrap());
        assert!(matches!(libraries.insert(library(limits::LIBRARIES), true), Err(Conflict::Full)));
        assert!(libraries.insert(library(0), true).is_ok());
    }
}
