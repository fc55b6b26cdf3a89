use parking_lot::Mutex;
use prost::Message as _;
use shoal_proto::{
    convert::DecodeError,
    types::{NodeId, NodeState},
    wire::ring::v1 as wire,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    io::Write as _,
    net::SocketAddr,
    path::{Path, PathBuf},
};
use xxhash_rust::xxh3::xxh3_64;

/// First bytes of a state file: name and format version.
const MAGIC: [u8; 8] = *b"shoal\0s1";
/// Magic, then the hash of the rest.
const HEADER_BYTES: usize = 16;
/// The file beside it that has a line for each member: its gossip address and its id.
const ADDRESSES: &str = "addresses";

/// Where a node keeps what it must not forget across restarts.
pub trait StateFile: Send + Sync + 'static {
    /// The state last saved; `None` for a new node.
    ///
    /// # Errors
    /// When there is a state that cannot be read: a node must not take itself for new then.
    fn load(&self) -> Result<Option<NodeState>, StateError>;

    /// Replaces the state. When this returns, the new state survives a crash.
    ///
    /// # Errors
    /// When it could not be made durable; the old state may still stand.
    fn save(&self, state: &NodeState) -> Result<(), StateError>;

    /// Where the members gossiped when they were last seen. By default nothing is kept.
    #[doc(hidden)]
    fn load_addresses(&self) -> BTreeMap<NodeId, SocketAddr> {
        BTreeMap::new()
    }

    /// Replaces them.
    ///
    /// # Errors
    /// When they could not be made durable.
    #[doc(hidden)]
    fn save_addresses(&self, _addresses: &BTreeMap<NodeId, SocketAddr>) -> Result<(), StateError> {
        Ok(())
    }

    /// No node calls it. It remains for programs that implement it, and by default names nobody.
    ///
    /// # Errors
    /// By default never.
    fn load_older_members(&self) -> Result<BTreeSet<NodeId>, StateError> {
        Ok(BTreeSet::new())
    }

    /// No node calls it either. By default it does nothing.
    ///
    /// # Errors
    /// By default never.
    fn save_older_members(&self, _members: &BTreeSet<NodeId>) -> Result<(), StateError> {
        Ok(())
    }
}

/// The state file could not be used.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The operating system refused.
    #[error("state file {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file is not what was written.
    #[error("state file {path} is corrupt ({what}); restore it, or delete it to start as a new node")]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// What does not fit.
        what: String,
    },
}

/// The state in a file of its own, written beside it, synced and renamed.
#[derive(Debug)]
pub struct DiskState {
    path: PathBuf,
}

impl DiskState {
    /// Keeps the state in `directory`, which is made if need be.
    ///
    /// # Errors
    /// When the directory cannot be made.
    pub fn open(directory: &Path) -> Result<Self, StateError> {
        let path = directory.join("node.state");
        make_directory(directory).map_err(|source| StateError::Io { path: path.clone(), source })?;
        Ok(Self { path })
    }
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = path.with_extension("draft");
    let mut options = fs::File::options();
    // The ring record holds the hashes of passwords.
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create(true).truncate(true).open(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&draft, path)?;
    sync_entry(path)
}

/// Makes a directory, and those above it that are missing, such that it is still there after a crash.
pub(super) fn make_directory(directory: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = directory.ancestors().take_while(|above| !above.exists()).collect();
    fs::create_dir_all(directory)?;
    for made in missing {
        match sync_entry(made) {
            // Who may make something there may not be allowed to read it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// A file that is new, or has a new name, is there for good only once the directory that names it is.
pub(super) fn sync_entry(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(here) if here.as_os_str().is_empty() => fs::File::open(".")?.sync_all(),
        Some(directory) => fs::File::open(directory)?.sync_all(),
        None => Ok(()),
    }
}

impl StateFile for DiskState {
    fn load(&self) -> Result<Option<NodeState>, StateError> {
        match fs::read(&self.path) {
            Ok(bytes) => decode(&bytes)
                .map(Some)
                .map_err(|what| StateError::Corrupt { path: self.path.clone(), what: what.to_string() }),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(StateError::Io { path: self.path.clone(), source }),
        }
    }

    fn save(&self, state: &NodeState) -> Result<(), StateError> {
        write_synced(&self.path, &encode(state))
            .map_err(|source| StateError::Io { path: self.path.clone(), source })
    }

    // What cannot be read is left to the seeds.
    fn load_addresses(&self) -> BTreeMap<NodeId, SocketAddr> {
        let parse = |line: &str| {
            let (address, node) = line.split_once(' ')?;
            Some((NodeId::new(node).ok()?, address.parse().ok()?))
        };
        let text = fs::read_to_string(self.path.with_file_name(ADDRESSES)).unwrap_or_default();
        text.lines().filter_map(parse).collect()
    }

    fn save_addresses(&self, addresses: &BTreeMap<NodeId, SocketAddr>) -> Result<(), StateError> {
        let lines = Vec::from_iter(addresses.iter().map(|(node, address)| format!("{address} {node}\n")));
        let path = self.path.with_file_name(ADDRESSES);
        write_synced(&path, lines.concat().as_bytes()).map_err(|source| StateError::Io { path, source })
    }
}

/// The state in memory, for tests and simulation: it survives as long as the handle is kept.
#[derive(Debug, Default)]
pub struct MemoryState(Mutex<Option<Vec<u8>>>);

impl StateFile for MemoryState {
    fn load(&self) -> Result<Option<NodeState>, StateError> {
        self.0
            .lock()
            .as_deref()
            .map(decode)
            .transpose()
            .map_err(|what| StateError::Corrupt { path: "memory".into(), what: what.to_string() })
    }

    fn save(&self, state: &NodeState) -> Result<(), StateError> {
        *self.0.lock() = Some(encode(state));
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
enum FormatError {
    #[error("not a state file of this version")]
    Magic,
    #[error("checksum does not match")]
    Checksum,
    #[error("undecodable: {0}")]
    Protobuf(#[from] prost::DecodeError),
    #[error(transparent)]
    Content(#[from] DecodeError),
}

fn encode(state: &NodeState) -> Vec<u8> {
    let body = wire::NodeState::from(state.clone()).encode_to_vec();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&xxh3_64(&body).to_le_bytes());
    bytes.extend_from_slice(&body);
    bytes
}

fn decode(bytes: &[u8]) -> Result<NodeState, FormatError> {
    let (magic, rest) = bytes.split_first_chunk::<8>().ok_or(FormatError::Magic)?;
    if *magic != MAGIC {
        return Err(FormatError::Magic);
    }
    let (checksum, body) = rest.split_first_chunk::<8>().ok_or(FormatError::Checksum)?;
    if u64::from_le_bytes(*checksum) != xxh3_64(body) {
        return Err(FormatError::Checksum);
    }
    Ok(wire::NodeState::decode(body)?.try_into()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::NodeId;

    fn state(generation: u64) -> NodeState {
        let node_id = NodeId::new("127.0.0.1:7382").unwrap();
        NodeState { generation, ..NodeState::new(node_id, 0) }
    }

    #[test]
    fn what_was_saved_is_loaded_and_a_new_directory_is_a_new_node() {
        let directory = tempfile::tempdir().unwrap();
        let file = DiskState::open(&directory.path().join("deep/er")).unwrap();
        assert_eq!(file.load().unwrap(), None);
        file.save(&state(1)).unwrap();
        file.save(&state(2)).unwrap();
        assert_eq!(file.load().unwrap(), Some(state(2)));
    }

    #[test]
    fn every_damaged_byte_and_every_cut_is_noticed() {
        let good = encode(&state(7));
        for i in 0..good.len() {
            let mut bad = good.clone();
            bad[i] ^= 0x40;
            assert!(decode(&bad).is_err(), "byte {i}");
            assert!(decode(&good[..i]).is_err(), "cut at {i}");
        }
    }

    #[test]
    fn a_corrupt_file_is_named_and_not_taken_for_a_new_node() {
        let directory = tempfile::tempdir().unwrap();
        let file = DiskState::open(directory.path()).unwrap();
        fs::write(directory.path().join("node.state"), "junk").unwrap();
        let error = file.load().unwrap_err().to_string();
        assert!(error.contains("node.state") && error.contains("corrupt"), "{error}");
    }
}
