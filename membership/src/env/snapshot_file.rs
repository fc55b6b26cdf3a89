use super::state_file::{make_directory, sync_entry};
use parking_lot::Mutex;
use shoal_proto::types::NodeId;
use std::{
    fs::{self, TryLockError},
    io::{self, BufWriter, Read, Write},
    path::{Path, PathBuf},
};

/// The file beside the snapshot that a running node locks. It names the node that wrote the snapshot.
const LOCK: &str = "node.lock";

/// Where a node that stops in order leaves its memory for its next start.
pub trait SnapshotFile: Send + Sync + 'static {
    /// Replaces what is there by what `fill` writes. When this returns, it survives a crash.
    ///
    /// # Errors
    /// When it could not be made durable, and what `fill` returns; there may be half of it then.
    fn write(&self, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()>;

    /// Opens what is there, from its beginning; `None` for nothing.
    ///
    /// # Errors
    /// When there is something that cannot be opened.
    fn open(&self) -> io::Result<Option<Box<dyn Read + Send>>>;

    /// Frees the room it takes.
    ///
    /// # Errors
    /// When it is still there.
    fn remove(&self) -> io::Result<()>;
}

/// The snapshot in a file of its own.
#[derive(Debug)]
pub struct DiskSnapshot {
    path: PathBuf,
    lock: Option<(fs::File, NodeId)>,
}

impl DiskSnapshot {
    /// Keeps it in `directory`, which is made if need be.
    ///
    /// # Errors
    /// When the directory cannot be made.
    pub fn open(directory: &Path) -> io::Result<Self> {
        make_directory(directory)?;
        Ok(Self { path: directory.join("node.snapshot"), lock: None })
    }

    /// Opens it for `node` alone, and keeps other nodes out until it is dropped: they would replace each other's snapshots.
    ///
    /// # Errors
    /// When the directory cannot be made, or another node runs on it or has left its snapshot there.
    pub fn open_exclusive(directory: &Path, node: &NodeId) -> io::Result<Self> {
        let snapshot = Self::open(directory)?;
        // Network file systems lock no directories. One that takes no file or no lock is no reason not to serve.
        let opened = fs::File::options().read(true).append(true).create(true).open(directory.join(LOCK));
        let Ok(mut lock) = opened else { return Ok(snapshot) };
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("another node uses this directory: give each node its own"));
        }
        let writer = io::read_to_string(&mut lock).unwrap_or_default();
        if !writer.is_empty() && writer != node.as_str() && snapshot.path.exists() {
            return Err(io::Error::other(format!(
                "it holds the snapshot of node {writer}: give each node its own directory, or remove node.snapshot"
            )));
        }
        Ok(Self { lock: Some((lock, node.clone())), ..snapshot })
    }
}

impl SnapshotFile for DiskSnapshot {
    fn write(&self, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        if let Some((lock, node)) = &self.lock {
            // The snapshot matters more than its label.
            let _ = lock.set_len(0).and_then(|()| (&mut &*lock).write_all(node.as_str().as_bytes()));
        }
        // It is as secret as what clients have stored.
        let mut only_for_me = fs::OpenOptions::new();
        only_for_me.write(true).create(true).truncate(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut only_for_me, 0o600);
        let mut file = BufWriter::with_capacity(1 << 20, only_for_me.open(&self.path)?);
        fill(&mut file)?;
        file.into_inner()?.sync_all()?;
        sync_entry(&self.path)
    }

    fn open(&self) -> io::Result<Option<Box<dyn Read + Send>>> {
        match fs::File::open(&self.path) {
            Ok(file) => Ok(Some(Box::new(file))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn remove(&self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// The snapshot in memory, for tests and simulation: it survives as long as the handle is kept.
#[derive(Debug, Default)]
pub struct MemorySnapshot(Mutex<Option<Vec<u8>>>);

impl SnapshotFile for MemorySnapshot {
    fn write(&self, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        let mut bytes = Vec::new();
        fill(&mut bytes)?;
        *self.0.lock() = Some(bytes);
        Ok(())
    }

    fn open(&self) -> io::Result<Option<Box<dyn Read + Send>>> {
        Ok(self.0.lock().clone().map(|bytes| Box::new(io::Cursor::new(bytes)) as Box<dyn Read + Send>))
    }

    fn remove(&self) -> io::Result<()> {
        *self.0.lock() = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn what_was_written_last_is_read_by_nobody_else_until_it_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let on_disk = DiskSnapshot::open(&directory.path().join("deep/er")).unwrap();
        let files: [&dyn SnapshotFile; 2] = [&on_disk, &MemorySnapshot::default()];
        for file in files {
            assert!(file.open().unwrap().is_none());
            for text in ["something long", "short"] {
                file.write(&mut |out| out.write_all(text.as_bytes())).unwrap();
                let mut read = String::new();
                file.open().unwrap().unwrap().read_to_string(&mut read).unwrap();
                assert_eq!(read, text);
            }
            let refused = file.write(&mut |_| Err(io::Error::other("no")));
            assert_eq!(refused.unwrap_err().to_string(), "no");
        }
        assert_eq!(fs::metadata(&on_disk.path).unwrap().permissions().mode() & 0o777, 0o600);
        for file in files {
            file.remove().unwrap();
            file.remove().unwrap();
            assert!(file.open().unwrap().is_none());
        }
    }
}
