//! HyperLogLogs: strings in the format of Redis, so that `GET` and `SET` carry them between the two.

use super::{Command, ProgramError, Workspace, expiry::Expiry, flag, keys::ALL, string::store, words};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(super) const COMMANDS: &[Command] = &[
    Command::read("PFCOUNT", -2, |w, a| Ok(Output::Integer(Sketch::of(w, &a[1..])?.count())))
        .offer("key [key ...]", "Estimates how many distinct elements were added")
        .across(ALL),
    Command::write("PFADD", -2, add).offer("key [element ...]", "Adds elements to a HyperLogLog"),
    Command::write("PFMERGE", -2, merge).offer("destkey [sourcekey ...]", "Merges HyperLogLogs").across(ALL),
];

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The bits of a hash in which a register counts zeros.
const RUN_BITS: usize = 64 - INDEX_BITS as usize;
/// Magic, encoding, three spare bytes, and a cached count that is marked as stale.
const HEADER: [u8; 16] = *b"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80";
const ENCODING_AT: usize = 4;
const SPARSE_BYTES: usize = 3000;

/// One byte for each register.
struct Sketch(Vec<u8>);

fn add(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let mut sketch = Sketch::of(workspace, &arguments[1..2])?;
    let is_new = workspace.get(&arguments[1])?.is_none();
    let is_changed =
        words(&arguments[2..]).fold(is_new, |is_changed, element| sketch.add(element) | is_changed);
    if is_changed {
        store(workspace, &arguments[1], sketch.encode(), Expiry::Keep)?;
    }
    Ok(flag(is_changed))
}

fn merge(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let sketch = Sketch::of(workspace, &arguments[1..])?;
    store(workspace, &arguments[1], sketch.encode(), Expiry::Keep).map(|()| Output::ok())
}

impl Sketch {
    /// The union of what `keys` hold.
    fn of(workspace: &mut Workspace<'_>, keys: &[Bytes]) -> Result<Self, ProgramError> {
        let mut sketch = Self(vec![0; REGISTERS]);
        for key in keys {
            workspace.charge(REGISTERS)?;
            let Some(item) = workspace.get(key)? else { continue };
            match item.value.as_bytes().split_at_checked(HEADER.len()) {
                Some(([b'H', b'Y', b'L', b'L', 0, ..], dense)) if dense.len() == REGISTERS / 4 * 3 => {
                    sketch.merge_dense(dense)
                }
                Some(([b'H', b'Y', b'L', b'L', 1, ..], sparse)) => {
                    sketch
                        .merge_sparse(sparse)
                        .ok_or(ProgramError::Coded("INVALIDOBJ Corrupted HLL object detected"))?;
                }
                _ => {
                    return Err(ProgramError::Coded(
                        "WRONGTYPE Key is not a valid HyperLogLog string value.",
                    ));
                }
            }
        }
        Ok(sketch)
    }

    /// Three bytes hold four registers.
    fn merge_dense(&mut self, dense: &[u8]) {
        for (registers, [a, b, c]) in self.0.chunks_mut(4).zip(dense.as_chunks().0) {
            let bits = u32::from_le_bytes([*a, *b, *c, 0]);
            registers.iter_mut().zip(0..).for_each(|(it, at)| *it = (*it).max((bits >> (6 * at)) as u8 & 63));
        }
    }

    /// Runs of equal registers: `00nnnnnn` and `01nnnnnn nnnnnnnn` of zeros, `1vvvvvnn` of a value. All count from 1.
    fn merge_sparse(&mut self, mut sparse: &[u8]) -> Option<()> {
        let mut rest = &mut self.0[..];
        while let Some(&code) = sparse.split_off_first() {
            let (value, run) = match code >> 6 {
                0 => (0, code.into()),
                1 => (0, u16::from_be_bytes([code & 63, *sparse.split_off_first()?])),
                _ => ((code >> 2 & 31) + 1, (code & 3).into()),
            };
            rest.split_off_mut(..usize::from(run) + 1)?.iter_mut().for_each(|it| *it = value.max(*it));
        }
        rest.is_empty().then_some(())
    }

    fn encode(&self) -> Vec<u8> {
        self.encode_sparse().unwrap_or_else(|| {
            let bits = |registers: &[u8]| registers.iter().rfold(0, |bits, it| bits << 6 | u32::from(*it));
            HEADER
                .into_iter()
                .chain(self.0.chunks(4).flat_map(|it| bits(it).to_le_bytes().into_iter().take(3)))
                .collect()
        })
    }

    fn encode_sparse(&self) -> Option<Vec<u8>> {
        let mut bytes = HEADER.to_vec();
        bytes[ENCODING_AT] = 1;
        for run in self.0.chunk_by(u8::eq) {
            match (run[0], run.len() as u16 - 1) {
                _ if bytes.len() > SPARSE_BYTES => return None,
                (0, len @ ..64) => bytes.push(len as u8),
                (0, len) => bytes.extend((0x4000 | len).to_be_bytes()),
                (value @ ..=32, _) => {
                    bytes.extend(run.chunks(4).map(|part| 0x80 | (value - 1) << 2 | (part.len() as u8 - 1)))
                }
                _ => return None,
            }
        }
        Some(bytes)
    }

    /// Returns whether a register has grown.
    fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur64a(element);
        let run = (hash >> INDEX_BITS | 1 << RUN_BITS).trailing_zeros() as u8 + 1;
        let register = &mut self.0[hash as usize % REGISTERS];
        std::mem::replace(register, run.max(*register)) < run
    }

    /// Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017. It leaves out the correction for
    /// full registers, which takes 2^50 elements to matter.
    fn count(&self) -> i64 {
        let all = REGISTERS as f64;
        let empty = self.0.iter().filter(|it| **it == 0).count() as f64 / all;
        let sigma = empty + (1..30).map(|k| empty.powi(1 << k) * f64::from(1 << (k - 1))).sum::<f64>();
        let used: f64 = self.0.iter().filter(|it| **it > 0).map(|it| 1.0 / (1_u64 << it) as f64).sum();
        (all * all / (2.0 * std::f64::consts::LN_2) / (all * sigma + used)).round() as i64
    }
}

/// Austin Appleby's MurmurHash64A, with the seed that the format prescribes.
fn murmur64a(bytes: &[u8]) -> u64 {
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    let fold = |bits: u64| bits ^ bits >> 47;
    let (words, rest) = bytes.as_chunks();
    let words =
        words.iter().map(|word| fold(u64::from_le_bytes(*word).wrapping_mul(FACTOR)).wrapping_mul(FACTOR));
    let rest = rest.iter().rev().map(|byte| u64::from(*byte)).reduce(|word, byte| word << 8 | byte);
    let start = 0xadc8_3b19 ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    let hash = words.chain(rest).fold(start, |hash, word| (hash ^ word).wrapping_mul(FACTOR));
    fold(fold(hash).wrapping_mul(FACTOR))
}
