//! The file that a backup is written to until it is complete. Its writer holds a lock on it, which ends with the process.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::Path,
};
use tempfile::{Builder, NamedTempFile};

const PREFIX: &str = ".shoal-partial-";

/// Makes a new one in `folder`, after those of killed backups have made room.
pub(super) fn create(folder: &Path) -> io::Result<NamedTempFile> {
    remove_abandoned(folder);
    let file = Builder::new().prefix(PREFIX).tempfile_in(folder)?;
    // Some file systems have no locks.
    let _ = file.as_file().try_lock();
    Ok(file)
}

/// Removes those that nobody writes any more, as far as it may.
pub(super) fn remove_abandoned(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && entry.file_type().is_ok_and(|kind| kind.is_file())
            && let Ok(file) = File::open(entry.path())
            && !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}
