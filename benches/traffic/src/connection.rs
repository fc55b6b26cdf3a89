//! A connection that never blocks, and the replies that it waits for.

use crate::{
    keys::Keys,
    mix::{Expected, Mix},
    resp::{self, Token},
};
use anyhow::{Context as _, Result, bail, ensure};
use std::{
    collections::VecDeque,
    io::{ErrorKind, Read as _, Write as _},
    net::TcpStream,
    rc::Rc,
    time::{Duration, Instant},
};

/// One sample per key.
#[derive(Default)]
pub(crate) struct Latencies {
    pub(crate) hits: Vec<Duration>,
    pub(crate) misses: Vec<Duration>,
    pub(crate) writes: Vec<Duration>,
    /// How late each pipeline was sent.
    pub(crate) sends: Vec<Duration>,
    /// How many hits there were at the beginning of each tenth of a second.
    pub(crate) tenths: Vec<usize>,
}

pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    pub(crate) port: u16,
    keys: Rc<Keys>,
    output: Vec<u8>,
    /// The first `received` bytes are an incomplete token.
    input: Vec<u8>,
    received: usize,
    /// With the time from which the latency counts.
    expected: VecDeque<(Expected, Instant)>,
    /// How many values it has stored after a miss.
    pub(crate) loads: u64,
}

impl Connection {
    pub(crate) fn open(port: u16, keys: Rc<Keys>, greeting: &[&str]) -> Result<Self> {
        let mut stream = resp::connect(port)?;
        if !greeting.is_empty() {
            resp::call(&mut stream, greeting)?;
        }
        stream.set_nonblocking(true)?;
        let (output, input, expected) = (Vec::new(), vec![0; 1 << 15], VecDeque::new());
        Ok(Self { stream, port, keys, output, input, received: 0, expected, loads: 0 })
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.expected.is_empty()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.output.is_empty()
    }

    pub(crate) fn queue_random(&mut self, mix: &mut Mix, since: Instant) {
        mix.draw(&self.keys, &mut self.output, |expected| self.expected.push_back((expected, since)));
    }

    /// Queues writes of up to `most` keys that no connection to this port has filled yet, and returns how many.
    pub(crate) fn queue_unwritten(&mut self, mix: &Mix, most: u32, since: Instant) -> u64 {
        let keys = self.keys.take_unwritten(most as usize);
        for &key in keys {
            self.expected.push_back((mix.write(key, &mut self.output), since));
        }
        keys.len() as u64
    }

    /// Sends what the socket takes, and returns whether more is queued.
    pub(crate) fn send(&mut self) -> Result<bool> {
        match self.stream.write(&self.output) {
            Ok(length) => drop(self.output.drain(..length)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => bail!(error),
        }
        Ok(self.has_unsent())
    }

    /// Reads once, checks the replies, and queues the writes that follow misses.
    pub(crate) fn receive(&mut self, mix: &Mix, mut latencies: Option<&mut Latencies>) -> Result<()> {
        if self.received == self.input.len() {
            self.input.resize(2 * self.received, 0);
        }
        self.received += match self.stream.read(&mut self.input[self.received..]) {
            Ok(0) => bail!("the server closed the connection"),
            Ok(length) => length,
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            Err(error) => bail!(error),
        };
        let (now, mut rest) = (Instant::now(), &self.input[..self.received]);
        while let Some(token) = mix.token(&mut rest)? {
            let (expected, since) = self.expected.pop_front().context("a reply has no request")?;
            ensure!(mix.is_right(expected, &token), "expected {expected:?}, got {:.120}", token.to_string());
            let is_miss = matches!(token, Token::Nil);
            if is_miss && let Expected::HitOrMiss { key } = expected {
                self.expected.push_back((mix.write(key, &mut self.output), now));
                self.loads += 1;
            }
            let Some(latencies) = &mut latencies else { continue };
            match expected {
                Expected::Ok | Expected::Integer => latencies.writes.push(now - since),
                Expected::Array(_) => {}
                _ if is_miss => latencies.misses.push(now - since),
                _ => latencies.hits.push(now - since),
            }
        }
        let taken = self.received - rest.len();
        self.input.copy_within(taken..self.received, 0);
        self.received -= taken;
        Ok(())
    }
}
