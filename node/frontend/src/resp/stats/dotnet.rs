//! Knows the hosts from which StackExchange.Redis is connected to the standalone port.
//!
//! That library takes turns among all its connections to masters, so with more than one its commands overtake each other.

use crate::resp::{
    redirects::host,
    session::{Mode, Session},
};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// So many hosts are known at once. One is enough to find the application.
const HOSTS: usize = 16;

/// Each host lives as long as a session holds it. The standard lock keeps the counters safe to unwind, as they were released.
#[derive(Debug, Default)]
pub struct DotnetHosts(Mutex<Vec<Weak<str>>>);

impl DotnetHosts {
    /// What `session` has to hold, now that it has named its library. Frameworks add a suffix to that name.
    pub(in crate::resp) fn note(&self, session: &Session) -> Option<Arc<str>> {
        if session.mode != Mode::Standalone || !session.library.starts_with(b"SE.Redis") {
            return None;
        }
        let (mut hosts, host) = (self.lock(), host(&session.peer));
        hosts.retain(|it| it.strong_count() > 0);
        let known = hosts.iter().filter_map(Weak::upgrade).find(|it| **it == *host);
        known.or_else(|| {
            let new = (hosts.len() < HOSTS).then(|| Arc::<str>::from(host))?;
            hosts.push(Arc::downgrade(&new));
            Some(new)
        })
    }

    pub fn connected(&self) -> Vec<String> {
        self.lock().iter().filter_map(Weak::upgrade).map(|it| it.to_string()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<str>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
