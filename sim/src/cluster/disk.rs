//! A simulated device for the log. It outlives the restarts of its node, and its faults go on after all others have healed.

use crate::{fault::Quirk, flash::Disk};
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use shoal_membership::hooks::buggify;
use shoal_node::store::FlashDevice;
use std::{io, time::Duration};
use tokio::time::{Instant, sleep};

pub(crate) const SLOW_READ: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(crate) struct SimulatedDisk {
    kind: Disk,
    /// The name of its node.
    node: String,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// As far as it has been written.
    bytes: Vec<u8>,
    rng: StdRng,
    /// With its end.
    spell: Option<(Spell, Instant)>,
}

/// What a faulty disk does for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Spell {
    Sound,
    /// Half of the reads fail.
    ReadErrors,
    /// Writes succeed, but only their beginning arrives.
    TornWrites,
    /// Writes fail.
    Full,
    /// Reads and writes take seconds.
    Stalled,
    /// Everything fails, and its contents are gone.
    Vanished,
}

impl SimulatedDisk {
    pub(crate) fn new(kind: Disk, node: String, rng: StdRng) -> Self {
        Self { kind, node, state: Mutex::new(State { bytes: Vec::new(), rng, spell: None }) }
    }

    /// Lets the time of one call pass. Returns the spell under which the call began.
    async fn wait(&self, usual: Duration) -> Spell {
        let (spell, time) = {
            let mut state = self.state.lock();
            let is_faulty = matches!(self.kind, Disk::Faulty | Disk::SmallAndFaulty);
            let spell = if is_faulty { state.spell() } else { Spell::Sound };
            (spell, if spell == Spell::Stalled { state.millis(100..12_000) } else { usual })
        };
        sleep(time).await;
        spell
    }
}

impl State {
    fn spell(&mut self) -> Spell {
        use Spell::{Full, ReadErrors, Sound, Stalled, TornWrites, Vanished};
        if let Some((spell, _)) = self.spell.filter(|(_, end)| Instant::now() < *end) {
            return spell;
        }
        let spells = [ReadErrors, TornWrites, Full, Stalled, Vanished];
        let spell = spells.get(self.rng.random_range(0..2 * spells.len())).copied().unwrap_or(Sound);
        if spell == Vanished {
            self.bytes.fill(0);
        }
        self.spell = Some((spell, Instant::now() + self.millis(200..2_000)));
        spell
    }

    fn millis(&mut self, range: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.rng.random_range(range))
    }
}

impl FlashDevice for SimulatedDisk {
    fn read(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        async move {
            match self.wait(if self.kind == Disk::Slow { SLOW_READ } else { Duration::from_millis(1) }).await
            {
                Spell::ReadErrors if self.state.lock().rng.random_ratio(1, 2) => {
                    Err(io::Error::other("bad block"))
                }
                Spell::Vanished => Err(io::ErrorKind::NotFound.into()),
                _ => self.read_blocking(offset, len),
            }
        }
        .boxed()
    }

    fn read_blocking(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let state = self.state.lock();
        let bytes = state.bytes.get(offset as usize..offset as usize + len);
        bytes.map(<[u8]>::to_vec).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&self, offset: u64, parts: Vec<Bytes>) -> BoxFuture<'_, io::Result<()>> {
        async move {
            let (spell, offset, bytes) =
                (self.wait(Duration::from_millis(1)).await, offset as usize, parts.concat());
            let spell = if buggify(Quirk::SlowDisk.place(), &self.node) { Spell::Full } else { spell };
            let mut state = self.state.lock();
            let len = match spell {
                Spell::Full => return Err(io::ErrorKind::StorageFull.into()),
                Spell::Vanished => return Err(io::ErrorKind::NotFound.into()),
                Spell::TornWrites => state.rng.random_range(0..bytes.len()),
                _ if self.kind == Disk::Forgetful && offset < state.bytes.len() => 0,
                _ => bytes.len(),
            };
            let end = state.bytes.len().max(offset + len);
            state.bytes.resize(end, 0);
            state.bytes[offset..offset + len].copy_from_slice(&bytes[..len]);
            Ok(())
        }
        .boxed()
    }

    fn is_blank(&self) -> bool {
        self.state.lock().spell.is_some_and(|(spell, _)| spell == Spell::Vanished)
    }
}
