//! When requests are sent.

use crate::{
    connection::{Connection, Latencies},
    mix::Mix,
    resp::TIMEOUT,
};
use anyhow::{Context as _, Result, ensure};
use rustix::{
    buffer::spare_capacity,
    event::epoll::{self, CreateFlags, Event, EventData, EventFlags},
    fd::OwnedFd,
    io::retry_on_intr,
    time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec},
};
use std::{
    num::NonZeroU32,
    thread,
    time::{Duration, Instant},
};

pub(crate) struct Turn {
    connections: Vec<Connection>,
    /// Which of them wait for room in their sockets.
    is_blocked: Vec<bool>,
    mix: Mix,
    pipeline: u32,
    /// Events carry the index of their connection; those of the timer, one beyond the last.
    epoll: OwnedFd,
    events: Vec<Event>,
    pub(crate) requests: u64,
    /// An open loop always measures them.
    pub(crate) latencies: Option<Latencies>,
}

impl Turn {
    pub(crate) fn new(connections: Vec<Connection>, mix: Mix, pipeline: u32) -> Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        for (i, connection) in connections.iter().enumerate() {
            epoll::add(&epoll, &connection.stream, EventData::new_u64(i as u64), EventFlags::IN)?;
        }
        let (is_blocked, events) =
            (vec![false; connections.len()], Vec::with_capacity(connections.len() + 1));
        Ok(Self { connections, is_blocked, mix, pipeline, epoll, events, requests: 0, latencies: None })
    }

    /// How many values were stored after a miss.
    pub(crate) fn loads(&self) -> u64 {
        self.connections.iter().map(|connection| connection.loads).sum()
    }

    /// Each connection sends a pipeline as soon as its last one is answered.
    pub(crate) fn closed_loop(&mut self, length: Duration) -> Result<()> {
        let end = Instant::now() + length;
        self.keep_busy(|turn, i, now| {
            if now < end {
                turn.queue_pipeline(i, now);
            }
        })
    }

    /// A closed loop that writes each key once through each port that is asked for it.
    pub(crate) fn fill(&mut self, rate: Option<NonZeroU32>) -> Result<()> {
        let began = Instant::now();
        self.keep_busy(|turn, i, now| {
            if let Some(rate) = rate {
                thread::sleep((Duration::from_secs(turn.requests) / rate.get()).saturating_sub(now - began));
            }
            turn.requests += turn.connections[i].queue_unwritten(&turn.mix, turn.pipeline, now);
        })
    }

    /// Pipelines are due at even intervals, on one connection after the other.
    pub(crate) fn open_loop(&mut self, length: Duration, rate: u32, from_send: bool) -> Result<()> {
        // The timeout of epoll counts in milliseconds.
        let timer = time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        let count = self.connections.len();
        epoll::add(&self.epoll, &timer, EventData::new_u64(count as u64), EventFlags::IN)?;
        self.latencies = Some(Latencies::default());

        let interval = (Duration::from_secs(self.pipeline.into()) / rate).max(Duration::from_nanos(1));
        let (mut due, mut next) = (Instant::now(), 0);
        let (end, mut next_tenth) = (due + length, due);
        while due < end {
            let (now, first) = (Instant::now(), next);
            while next_tenth <= now {
                let Latencies { hits, tenths, .. } = self.latencies.get_or_insert_default();
                tenths.push(hits.len());
                next_tenth += Duration::from_millis(100);
            }
            while due <= now && due < end {
                self.queue_pipeline(next % count, if from_send { now } else { due });
                self.latencies.get_or_insert_default().sends.push(now - due);
                (due, next) = (due + interval, next + 1);
            }
            // A generator that is far behind sends several pipelines in one call, and so catches up.
            for i in (first..next).take(count) {
                self.send(i % count)?;
            }
            if next > first {
                // Zero would stop the timer.
                let rest = due.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
                let once = Itimerspec { it_interval: Timespec::default(), it_value: rest.try_into()? };
                time::timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
            }
            self.poll(|_, _| Ok(()))?;
        }
        epoll::delete(&self.epoll, &timer)?;
        self.keep_busy(|_, _, _| {})
    }

    /// Lets `queue` give work to each connection that is idle, until all stay idle.
    fn keep_busy(&mut self, mut queue: impl FnMut(&mut Self, usize, Instant)) -> Result<()> {
        let mut refill = |turn: &mut Self, i: usize| {
            if !turn.connections[i].is_idle() {
                return Ok(());
            }
            queue(turn, i, Instant::now());
            if turn.connections[i].is_idle() { Ok(()) } else { turn.send(i) }
        };
        for i in 0..self.connections.len() {
            refill(self, i)?;
        }
        while !self.connections.iter().all(Connection::is_idle) {
            self.poll(&mut refill)?;
        }
        Ok(())
    }

    fn queue_pipeline(&mut self, i: usize, since: Instant) {
        for _ in 0..self.pipeline {
            self.connections[i].queue_random(&mut self.mix, since);
        }
        self.requests += u64::from(self.pipeline);
    }

    fn send(&mut self, i: usize) -> Result<()> {
        let connection = &mut self.connections[i];
        let is_blocked = connection.send().with_context(|| format!("port {}", connection.port))?;
        if is_blocked != self.is_blocked[i] {
            self.is_blocked[i] = is_blocked;
            let flags = if is_blocked { EventFlags::IN | EventFlags::OUT } else { EventFlags::IN };
            epoll::modify(&self.epoll, &connection.stream, EventData::new_u64(i as u64), flags)?;
        }
        Ok(())
    }

    /// Sleeps until there are events, and handles them. Calls `received` for each connection that has read.
    fn poll(&mut self, mut received: impl FnMut(&mut Self, usize) -> Result<()>) -> Result<()> {
        let timeout = Timespec::try_from(TIMEOUT)?;
        self.events.clear();
        let count =
            retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(&mut self.events), Some(&timeout)))?;
        ensure!(count > 0, "no reply within {TIMEOUT:?}");
        for event in 0..count {
            let Event { flags, data, .. } = self.events[event];
            let i = data.u64() as usize;
            if flags.contains(EventFlags::OUT) {
                self.send(i)?;
            }
            if let Some(connection) = self.connections.get_mut(i).filter(|_| flags != EventFlags::OUT) {
                let result = connection.receive(&self.mix, self.latencies.as_mut());
                result.with_context(|| format!("port {}", connection.port))?;
                if connection.has_unsent() {
                    self.send(i)?;
                }
                received(self, i)?;
            }
        }
        Ok(())
    }
}
