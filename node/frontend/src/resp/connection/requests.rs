//! Takes the next request off the input, and prepares it.

use super::Connection;
use crate::resp::{
    command::{self, CommandError, Prepared},
    push::monitor,
    transaction::Phase,
    wire::{parser::Parsed, quick::Short, request::Request},
};
use shoal_proto::types::UnixMillis;

impl Connection<'_> {
    /// Prepares the next request, which may have been found to be `short`.
    #[inline]
    pub(super) fn next_request(&mut self, short: Option<Short>, now: UnixMillis) -> Option<Prepared> {
        if self.session.closing {
            return None;
        }
        if self.session.transaction != Phase::None {
            return self.next_of_transaction(now);
        }
        // The fast path has checked its slot.
        let is_checked = self.checks_slots && short.as_ref().is_some_and(Short::has_one_key);
        let parsed = match short {
            Some(short) => Ok(short.take(&mut self.input.bytes)).inspect(|request| self.measure(request)),
            None => self.parse()?,
        };
        self.session.begin();
        Some(match parsed {
            Ok(request) if self.session.only_listens() => command::check_subscribed(&request)
                .map_or_else(Prepared::Refused, |()| self.prepare(request, now)),
            Ok(request) if !is_checked && let Some(moved) = self.redirect_request(&request, now) => {
                Prepared::Refused(moved)
            }
            Ok(request) if self.lacks_script(&request) => Prepared::Lacking(request),
            Ok(request) => self.prepare(request, now),
            Err(error) => Prepared::Refused(error),
        })
    }

    /// Whether `request` calls a script that only other nodes may have.
    #[inline]
    fn lacks_script(&self, request: &Request) -> bool {
        self.session.identity.is_some()
            && command::script_digest(request).is_some_and(|it| self.frontend.scripts.source(it).is_none())
    }

    /// Prepares a request for whose script the other nodes have been asked.
    pub(super) fn prepare_fetched(&mut self, request: Request, now: UnixMillis) -> Prepared {
        match self.session.transaction {
            Phase::None => self.prepare(request, now),
            _ => self.prepare_within(Ok(request), now),
        }
    }

    /// Prepares a request that follows `MULTI`.
    fn prepare_within(&mut self, parsed: Result<Request, CommandError>, now: UnixMillis) -> Prepared {
        let prepared = match parsed {
            Ok(request) => command::prepare_within(self.frontend, &mut self.session, request, now),
            Err(error) => Prepared::Refused(error),
        };
        if matches!(prepared, Prepared::Refused(_)) {
            // Nothing of a transaction takes effect in which one command cannot.
            self.transaction.refuse();
        }
        prepared
    }

    #[inline]
    pub(super) fn prepare(&mut self, request: Request, now: UnixMillis) -> Prepared {
        let monitors = &self.frontend.log.monitors;
        let shown = (monitors.watch() && command::may_be_shown(&request))
            .then(|| Box::new((monitor::line(now, &self.session, &request), request.clone())));
        let mut prepared = command::prepare(self.frontend, &mut self.session, request, now);
        command::charge(self.frontend, &self.session, &mut prepared);
        if let Some(shown) = shown.filter(|_| !matches!(prepared, Prepared::Refused(_))) {
            let (line, request) = *shown;
            monitor::show(monitors, &line, request);
        }
        match prepared {
            Prepared::Plan(mut plan) => {
                if self.transaction.is_watching() {
                    command::read_at_quorum(self.frontend, &mut plan);
                }
                plan.tracked = self.session.keeps_copies();
                (plan.terms.mute, plan.terms.protocol) = (self.session.is_mute(), self.session.protocol);
                Prepared::Plan(plan)
            }
            prepared => prepared,
        }
    }

    /// Looks up the keyspace of the selected database, also for a command that waits.
    pub(super) fn follow_swaps(&mut self) {
        let (selected, databases) = (self.session.database, self.frontend.backend.databases());
        self.session.select(selected, databases, &*self.frontend.backend);
        let before = std::mem::replace(&mut self.databases, databases);
        if before != databases
            && let Some(Prepared::Plan(plan)) = &mut self.waiting
            && let Err(error) = plan.follow_swap(selected, before, databases)
        {
            self.waiting = Some(Prepared::Refused(error.into()));
        }
    }

    /// Prepares the next request between `MULTI` and `EXEC`, or the next queued one while they run.
    #[cold]
    fn next_of_transaction(&mut self, now: UnixMillis) -> Option<Prepared> {
        if self.session.transaction == Phase::Asking {
            return command::prepare_asking(&mut self.transaction);
        }
        if self.session.transaction == Phase::Running {
            // It has to run to its end, and some of its commands may not have started yet.
            if self.transaction.len() == 0 && self.pipeline.may_have_unstarted() {
                return None;
            }
            let Some(request) = self.transaction.pop() else {
                self.session.transaction = Phase::None;
                return self.next_request(None, now);
            };
            self.session.begin_within();
            if let Some(Some(_)) = self.transaction.outputs.front() {
                if self.frontend.log.monitors.watch() {
                    let line = monitor::line(now, &self.session, &request);
                    monitor::show(&self.frontend.log.monitors, &line, request.clone());
                }
                return Some(Prepared::Local(command::tell_output, request));
            }
            self.transaction.outputs.pop_front();
            return Some(self.prepare(request, now));
        }
        let parsed = self.parse()?;
        self.session.begin_within();
        Some(match parsed {
            Ok(request) if let Some(moved) = self.redirect_request(&request, now) => {
                self.prepare_within(Err(moved), now)
            }
            Ok(request) if self.lacks_script(&request) => Prepared::Lacking(request),
            parsed => self.prepare_within(parsed, now),
        })
    }

    fn parse(&mut self) -> Option<Result<Request, CommandError>> {
        self.input.parser.grant(self.session.identity.is_some());
        Some(match self.input.parser.next(&mut self.input.bytes).transpose()? {
            Ok(Parsed::Request(request)) => {
                self.measure(&request);
                Ok(request)
            }
            Ok(Parsed::TooLarge(too_large)) => Err(too_large.into()),
            Err(error) => Err(error.into()),
        })
    }

    #[inline]
    fn measure(&mut self, request: &Request) {
        if let Some(meter) = &mut self.meter {
            meter.request(self.session.id, request);
        }
    }
}
