//! Which requests are sent, and which replies are right.

use crate::{
    http,
    keys::{DIGITS, Keys, PREFIX, digits},
    memcached,
    resp::{self, Token},
};
use anyhow::Result;
use clap::value_parser;
use fastrand::Rng;

/// Stands for the digits of a number, and is as long.
const NUMBER: &str = "__rand_int__";

#[derive(clap::Args)]
#[group(id = "mix")]
pub(crate) struct Options {
    /// Percent of the keys that are read and do not exist
    #[arg(long, default_value = "5", value_parser = value_parser!(u8).range(..=100))]
    misses: u8,
    /// Percent of the requests that write
    #[arg(long, default_value = "5", value_parser = value_parser!(u8).range(..=100))]
    writes: u8,
    /// Read so many keys by MGET, instead of one by GET
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    mget: Option<u16>,
    /// Only read stored keys, by GET /cache/{key}
    #[arg(long, conflicts_with_all = ["misses", "writes", "mget", "command", "fill", "level", "share"])]
    pub(crate) http: bool,
    /// Speak memcached's meta commands
    #[arg(long, conflicts_with_all = ["http", "mget", "command", "level"])]
    pub(crate) memcached: bool,
    /// Let any read miss, and then store its key; those writes count as no requests
    #[arg(long, conflicts_with_all = ["misses", "http", "command"])]
    pub(crate) cache_aside: bool,
    /// Seconds after which a value expires
    #[arg(long, conflicts_with = "command")]
    ttl: Option<u32>,
    /// Draw the key of rank n with a chance of about 1 / n
    #[arg(long)]
    skewed: bool,
    /// Bytes of a value, which begins with the number of its key
    #[arg(long, default_value = "100", value_parser = value_parser!(u32).range(DIGITS as i64..))]
    value_size: u32,
    /// Write by this command instead of SET; it must return an integer. Each __rand_int__ becomes the number of a key
    #[arg(last = true)]
    command: Vec<String>,
}

/// What the next token of the replies must be.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Expected {
    Hit {
        key: u32,
    },
    HitOrMiss {
        key: u32,
    },
    /// Of HTTP: it is at least as long as a value.
    Body,
    Miss,
    Ok,
    Integer,
    Array(usize),
}

/// An encoded command, and where numbers go.
struct Template {
    bytes: Vec<u8>,
    places: Vec<usize>,
}

impl Template {
    fn new(bytes: Vec<u8>) -> Self {
        let places = (0..bytes.len()).filter(|&at| bytes[at..].starts_with(NUMBER.as_bytes())).collect();
        Self { bytes, places }
    }

    fn append(&self, output: &mut Vec<u8>, mut number: impl FnMut() -> u32) {
        let start = output.len();
        output.extend_from_slice(&self.bytes);
        for place in &self.places {
            output[start + place..][..DIGITS].copy_from_slice(&digits(number()));
        }
    }
}

pub(crate) struct Mix {
    misses: u8,
    writes: u8,
    mget: Option<usize>,
    is_set: bool,
    is_http: bool,
    is_memcached: bool,
    is_cache_aside: bool,
    is_skewed: bool,
    read: Template,
    write: Template,
    /// What follows the number in a value.
    padding: String,
    rng: Rng,
}

impl Mix {
    pub(crate) fn new(options: &Options) -> Self {
        let padding = "v".repeat(options.value_size as usize - DIGITS);
        let (key, value) = (format!("{PREFIX}{NUMBER}"), format!("{NUMBER}{padding}"));
        let (mget, is_set) = (options.mget.map(usize::from), options.command.is_empty());
        let mut read = vec![if mget.is_some() { "MGET" } else { "GET" }];
        read.resize(1 + mget.unwrap_or(1), &key);
        let ttl = options.ttl.map(|seconds| seconds.to_string());
        let write: Vec<&str> = if is_set {
            ["SET", &key, &value].into_iter().chain(ttl.iter().flat_map(|seconds| ["EX", seconds])).collect()
        } else {
            options.command.iter().map(String::as_str).collect()
        };
        let Options { misses, writes, http: is_http, memcached: is_memcached, .. } = *options;
        let (read, write) = match (is_http, is_memcached) {
            (true, _) => (http::encode_get(&key), Vec::new()),
            (_, true) => (memcached::encode_get(&key), memcached::encode_set(&key, &value, ttl.as_deref())),
            _ => (resp::encode(&read), resp::encode(&write)),
        };
        Self {
            misses,
            writes,
            mget,
            is_set,
            is_http,
            is_memcached,
            is_cache_aside: options.cache_aside,
            is_skewed: options.skewed,
            read: Template::new(read),
            write: Template::new(write),
            padding,
            rng: Rng::new(),
        }
    }

    /// Appends a random request.
    pub(crate) fn draw(&mut self, keys: &Keys, output: &mut Vec<u8>, mut expect: impl FnMut(Expected)) {
        let (rng, is_skewed) = (&mut self.rng, self.is_skewed);
        let any = |rng: &mut Rng, numbers: &[u32]| {
            numbers
                [if is_skewed { by_rank(rng, numbers.len(), keys.count) } else { rng.usize(..numbers.len()) }]
        };
        if self.is_http {
            self.read.append(output, || any(rng, &keys.stored));
            expect(Expected::Body);
        } else if rng.u8(..100) >= self.writes {
            if let Some(length) = self.mget {
                expect(Expected::Array(length));
            }
            self.read.append(output, || {
                let is_miss = !self.is_cache_aside && rng.u8(..100) < self.misses;
                let key = any(rng, if is_miss { &keys.missing } else { &keys.stored });
                expect(match is_miss {
                    true => Expected::Miss,
                    false if self.is_cache_aside => Expected::HitOrMiss { key },
                    false => Expected::Hit { key },
                });
                key
            });
        } else if self.is_set {
            let key = any(rng, &keys.stored);
            expect(self.write(key, output));
        } else {
            self.write.append(output, || any(rng, &keys.stored));
            expect(Expected::Integer);
        }
    }

    /// Appends the write of one key.
    pub(crate) fn write(&self, key: u32, output: &mut Vec<u8>) -> Expected {
        self.write.append(output, || key);
        if self.is_set { Expected::Ok } else { Expected::Integer }
    }

    /// Takes the next token off the replies, unless it is incomplete.
    pub(crate) fn token<'a>(&self, input: &mut &'a [u8]) -> Result<Option<Token<'a>>> {
        match (self.is_http, self.is_memcached) {
            (true, _) => http::token(input),
            (_, true) => memcached::token(input),
            _ => resp::token(input),
        }
    }

    pub(crate) fn is_right(&self, expected: Expected, token: &Token) -> bool {
        match (expected, token) {
            (Expected::Hit { key } | Expected::HitOrMiss { key }, Token::Bulk(value)) => {
                value.strip_prefix(&digits(key)) == Some(self.padding.as_bytes())
            }
            (Expected::Body, Token::Bulk(body)) => body.len() >= DIGITS + self.padding.len(),
            (Expected::Array(length), Token::Array(its)) => length == *its,
            (Expected::Miss | Expected::HitOrMiss { .. }, Token::Nil)
            | (Expected::Ok, Token::Simple(b"OK"))
            | (Expected::Integer, Token::Integer(_)) => true,
            _ => false,
        }
    }
}

/// An index among the `len` keys of one port. The rank is drawn among `all` keys, so that the skew does not depend on the number of ports.
fn by_rank(rng: &mut Rng, len: usize, all: u32) -> usize {
    (f64::from(all).powf(rng.f64()) as usize - 1) * len / all as usize
}
