//! HyperLogLogs: strings in the format of Redis, so that `GET` and `SET` carry them between the two.

use crate::{ProgramError, Workspace, expiry::Expiry, flag, string::store, table::prelude::*, words};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("PFCOUNT", -2, count)
        .doc("key [key ...]", "Estimates how many distinct elements were added")
        .across(ALL)
        .uses(KeyUse::ReadAndCache)
        .flags(HYPERLOGLOG),
    Command::write("PFADD", -2, Event::string("pfadd"), add)
        .doc("key [element ...]", "Adds elements to a HyperLogLog")
        .uses(KeyUse::Insert)
        .flags(HYPERLOGLOG | DENY_OOM | FAST | BATCHABLE),
    Command::write("PFMERGE", -2, Event::string("pfadd"), merge)
        .doc("destkey [sourcekey ...]", "Merges HyperLogLogs")
        .across(ALL)
        .uses_each(KeyUse::Merge, KeyUse::Read)
        .flags(HYPERLOGLOG | DENY_OOM),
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

/// The registers of a value.
enum Encoding<'a> {
    /// Six bits for each, the lowest first.
    Dense(&'a [u8]),
    Sparse(Vec<Run>),
}

/// A value, and how many registers in a row have it.
type Run = (u8, usize);

/// It unpacks no [`Sketch`] for a single element, since scripts add them by the thousand.
fn add(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, marks) = (&arguments[1], words(&arguments[2..]).map(mark).collect::<Vec<_>>());
    let held = workspace.get(key)?.map(|item| Encoding::of(item.value.as_bytes())).transpose()?;
    match (held, &marks[..]) {
        (Some(Encoding::Dense(dense)), _)
            if marks.iter().all(|(at, value)| register(dense, *at) >= *value) =>
        {
            Ok(flag(false))
        }
        (Some(Encoding::Dense(_)), _) => workspace.edit(key, 0, |bytes| {
            let (header, dense) = bytes.split_at_mut(HEADER.len());
            header.copy_from_slice(&HEADER);
            marks.iter().for_each(|(at, value)| raise_register(dense, *at, *value));
            flag(true)
        }),
        (Some(Encoding::Sparse(mut runs)), [(at, value)]) => {
            workspace.charge(runs.len() * size_of::<Run>())?;
            if !raise_run(&mut runs, *at, *value) {
                return Ok(flag(false));
            }
            let bytes =
                encode_sparse(runs.iter().copied()).unwrap_or_else(|| Sketch::of_runs(&runs).encode());
            store(workspace, key, bytes, Expiry::Keep).map(|()| flag(true))
        }
        (held, _) => {
            let (is_new, mut sketch) = (held.is_none(), Sketch::of(workspace, &arguments[1..2])?);
            let is_changed = marks.iter().fold(is_new, |is_changed, mark| sketch.raise(*mark) | is_changed);
            if is_changed {
                store(workspace, key, sketch.encode(), Expiry::Keep)?;
            }
            Ok(flag(is_changed))
        }
    }
}

/// The register of an element, and the least value that it gives this register.
fn mark(element: &[u8]) -> (usize, u8) {
    let hash = murmur64a(element);
    (hash as usize % REGISTERS, (hash >> INDEX_BITS | 1 << RUN_BITS).trailing_zeros() as u8 + 1)
}

/// Three bytes hold four registers.
fn register(dense: &[u8], at: usize) -> u8 {
    let [a, b, c] = dense.as_chunks().0[at / 4];
    (u32::from_le_bytes([a, b, c, 0]) >> (6 * (at % 4))) as u8 & 63
}

fn raise_register(dense: &mut [u8], at: usize, value: u8) {
    let old = register(dense, at);
    let flipped = u32::from(old ^ old.max(value)) << (6 * (at % 4));
    dense[at / 4 * 3..].iter_mut().zip(&flipped.to_le_bytes()[..3]).for_each(|(byte, bits)| *byte ^= bits);
}

/// Returns whether the register has grown.
fn raise_run(runs: &mut Vec<Run>, mut at: usize, value: u8) -> bool {
    let mut place = 0;
    while at >= runs[place].1 {
        at -= runs[place].1;
        place += 1;
    }
    let (old, len) = runs[place];
    if old < value {
        runs.splice(
            place..=place,
            [(old, at), (value, 1), (old, len - at - 1)].into_iter().filter(|run| run.1 > 0),
        );
    }
    old < value
}

/// `None` if the dense encoding must take over.
fn encode_sparse(runs: impl Iterator<Item = Run>) -> Option<Vec<u8>> {
    let (mut bytes, mut runs) = (HEADER.to_vec(), runs.peekable());
    bytes[ENCODING_AT] = 1;
    while let Some((value, mut len)) = runs.next() {
        while let Some((_, more)) = runs.next_if(|next| next.0 == value) {
            len += more;
        }
        match (value, len as u16 - 1) {
            _ if bytes.len() > SPARSE_BYTES => return None,
            (0, len @ ..64) => bytes.push(len as u8),
            (0, len) => bytes.extend((0x4000 | len).to_be_bytes()),
            (..=32, _) => bytes
                .extend((0..len).step_by(4).map(|at| 0x80 | (value - 1) << 2 | (len - at - 1).min(3) as u8)),
            _ => return None,
        }
    }
    Some(bytes)
}

impl<'a> Encoding<'a> {
    fn of(value: &'a [u8]) -> Result<Self, ProgramError> {
        match value.split_at_checked(HEADER.len()) {
            Some(([b'H', b'Y', b'L', b'L', 0, ..], dense)) if dense.len() == REGISTERS / 4 * 3 => {
                Ok(Self::Dense(dense))
            }
            Some(([b'H', b'Y', b'L', b'L', 1, ..], sparse)) => {
                Self::sparse(sparse).ok_or(ProgramError::Coded("INVALIDOBJ Corrupted HLL object detected"))
            }
            _ => Err(ProgramError::Coded("WRONGTYPE Key is not a valid HyperLogLog string value.")),
        }
    }

    /// Runs of equal registers: `00nnnnnn` and `01nnnnnn nnnnnnnn` of zeros, `1vvvvvnn` of a value. All count from 1.
    fn sparse(mut sparse: &[u8]) -> Option<Self> {
        let (mut runs, mut left) = (Vec::with_capacity(sparse.len().min(REGISTERS) + 2), REGISTERS);
        while let Some(&code) = sparse.split_off_first() {
            let (value, len) = match code >> 6 {
                0 => (0, code.into()),
                1 => (0, u16::from_be_bytes([code & 63, *sparse.split_off_first()?])),
                _ => ((code >> 2 & 31) + 1, (code & 3).into()),
            };
            left = left.checked_sub(usize::from(len) + 1)?;
            runs.push((value, usize::from(len) + 1));
        }
        (left == 0).then_some(Self::Sparse(runs))
    }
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
            match Encoding::of(item.value.as_bytes())? {
                Encoding::Dense(dense) => sketch.merge((0..REGISTERS).map(|at| register(dense, at))),
                Encoding::Sparse(runs) => sketch.merge(Self::of_runs(&runs).0),
            }
        }
        Ok(sketch)
    }

    fn of_runs(runs: &[Run]) -> Self {
        let mut registers = Vec::with_capacity(REGISTERS);
        runs.iter().for_each(|(value, len)| registers.resize(registers.len() + len, *value));
        Self(registers)
    }

    fn merge(&mut self, registers: impl IntoIterator<Item = u8>) {
        self.0.iter_mut().zip(registers).for_each(|(it, other)| *it = other.max(*it));
    }

    fn encode(&self) -> Vec<u8> {
        encode_sparse(self.0.chunk_by(u8::eq).map(|run| (run[0], run.len()))).unwrap_or_else(|| {
            let bits = |registers: &[u8]| registers.iter().rfold(0, |bits, it| bits << 6 | u32::from(*it));
            HEADER
                .into_iter()
                .chain(self.0.chunks(4).flat_map(|it| bits(it).to_le_bytes().into_iter().take(3)))
                .collect()
        })
    }

    /// Returns whether the register has grown.
    fn raise(&mut self, (at, value): (usize, u8)) -> bool {
        let register = &mut self.0[at];
        std::mem::replace(register, value.max(*register)) < value
    }
}

/// It unpacks no [`Sketch`] for a single key.
fn count(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let [_, key] = arguments else {
        return Ok(estimate(Sketch::of(workspace, &arguments[1..])?.0.into_iter().map(|value| (value, 1))));
    };
    workspace.charge(REGISTERS)?;
    Ok(match workspace.get(key)?.map(|item| Encoding::of(item.value.as_bytes())).transpose()? {
        None => Output::Integer(0),
        Some(Encoding::Dense(dense)) => estimate((0..REGISTERS).map(|at| (register(dense, at), 1))),
        Some(Encoding::Sparse(runs)) => estimate(runs),
    })
}

/// Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017. It leaves out the correction for
/// full registers, which takes 2^50 elements to matter.
fn estimate(runs: impl IntoIterator<Item = Run>) -> Output {
    let mut registers_by_value = [0; 64];
    runs.into_iter().for_each(|(value, len)| registers_by_value[usize::from(value)] += len);
    let all = REGISTERS as f64;
    let empty = registers_by_value[0] as f64 / all;
    let sigma = empty + (1..30).map(|k| empty.powi(1 << k) * f64::from(1 << (k - 1))).sum::<f64>();
    let used: f64 = (1..64).map(|value| registers_by_value[value] as f64 / (1_u64 << value) as f64).sum();
    Output::Integer((all * all / (2.0 * std::f64::consts::LN_2) / (all * sigma + used)).round() as i64)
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
