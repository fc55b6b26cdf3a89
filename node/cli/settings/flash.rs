//! The settings of flash.

use super::{Settings, rules::Complaint, units::ByteSize};
use shoal_node::{
    limits::FLASH_SEGMENT_BYTES,
    store::{EvictionPolicy, FlashConfig, FlashFile},
};
use std::{io, path::PathBuf, sync::Arc};

const MIN_SIZE: ByteSize = ByteSize(2 * FLASH_SEGMENT_BYTES);
const MIN_WRITE_RATE: ByteSize = ByteSize(64 << 10);

/// Flash settings that have been checked.
pub(crate) struct FlashSetup {
    pub(crate) directory: PathBuf,
    size: u64,
    write_rate: Option<u64>,
}

impl FlashSetup {
    /// `None` without flash.
    pub(super) fn of(settings: &Settings, complaints: &mut Vec<Complaint>) -> Option<Self> {
        let mut complain = |name, why: String| complaints.push((name, why));
        let (size, write_rate) =
            (settings.flash_size.0.map(|it| it.0), settings.flash_write_rate.0.map(|it| it.0));
        let Some(directory) = settings.flash_dir.0.clone() else {
            size.into_iter().for_each(|_| complain("flash_size", "it needs flash_dir".into()));
            return None;
        };
        let size = size.unwrap_or(0);
        if size < MIN_SIZE.0 {
            complain(
                "flash_size",
                format!("flash_dir needs a size of at least two segments, which make {MIN_SIZE}"),
            );
        }
        if write_rate.is_some_and(|rate| rate < MIN_WRITE_RATE.0) {
            complain("flash_write_rate", format!("expected at least {MIN_WRITE_RATE}"));
        }
        if EvictionPolicy::from(settings.eviction_policy.0) == EvictionPolicy::NoEviction {
            complain("flash_dir", "flash takes evicted values, and eviction_policy is noeviction".into());
        }
        if let Err(error) = FlashFile::check(&directory, size) {
            complain("flash_dir", error.to_string());
        }
        Some(Self { directory, size, write_rate })
    }

    /// Opens the log's file.
    ///
    /// # Errors
    /// See [`FlashFile::open`].
    pub(crate) fn open(&self) -> io::Result<FlashConfig> {
        let device = Arc::new(FlashFile::open(&self.directory, self.size)?);
        Ok(FlashConfig { device, size: self.size, write_rate: self.write_rate })
    }
}
