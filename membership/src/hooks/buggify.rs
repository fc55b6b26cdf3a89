#[cfg(not(madsim))]
mod imp {
    /// Whether `node` is to misbehave at this place, this time.
    #[inline]
    #[must_use]
    pub fn buggify(_quirk: &'static str, _node: &str) -> bool {
        false
    }

    /// Waits if `node` is to be slow at this place.
    #[inline]
    pub async fn stall(_quirk: &'static str, _node: &str) {}

    /// Never returns if `node` is to die at this place.
    #[inline]
    pub async fn crash_point(_point: &'static str, _node: &str) {}
}

#[cfg(madsim)]
mod imp {
    use parking_lot::Mutex;
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use std::{collections::BTreeMap, future::pending, time::Duration};
    use tokio::sync::Notify;

    /// How a node misbehaves at a place.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum Quirk {
        /// In so many of a hundred cases.
        Percent(u32),
        /// It takes so long every time.
        Slow(Duration),
        /// It dies when it gets there.
        Crash,
    }

    struct Armed {
        rng: StdRng,
        quirks: BTreeMap<(&'static str, String), Quirk>,
        crashed: Vec<String>,
    }

    // Held to look one quirk up; never across an await.
    static ARMED: Mutex<Option<Armed>> = Mutex::new(None);
    static CRASH: Notify = Notify::const_new();

    /// Seeds what decides which cases misbehave; nothing does before.
    pub fn seed(seed: u64) {
        let rng = StdRng::seed_from_u64(seed);
        *ARMED.lock() = Some(Armed { rng, quirks: BTreeMap::new(), crashed: Vec::new() });
    }

    /// Has `node` misbehave at the places called `name` from now on.
    pub fn arm(name: &'static str, node: &str, quirk: Quirk) {
        if let Some(armed) = &mut *ARMED.lock() {
            armed.quirks.insert((name, node.to_owned()), quirk);
        }
    }

    /// Ends it.
    pub fn disarm(name: &'static str, node: &str) {
        if let Some(armed) = &mut *ARMED.lock() {
            armed.quirks.remove(&(name, node.to_owned()));
        }
    }

    /// Waits until some node has got to where it is to die; its task goes no further. Returns which.
    pub async fn crashed() -> String {
        loop {
            let notified = CRASH.notified();
            if let Some(node) = ARMED.lock().as_mut().and_then(|armed| armed.crashed.pop()) {
                return node;
            }
            notified.await;
        }
    }

    /// Whether `node` is to misbehave at this place, this time.
    #[must_use]
    pub fn buggify(quirk: &'static str, node: &str) -> bool {
        let mut armed = ARMED.lock();
        let Some(armed) = &mut *armed else { return false };
        match armed.quirks.get(&(quirk, node.to_owned())) {
            Some(Quirk::Percent(percent)) => armed.rng.random_ratio(*percent, 100),
            _ => false,
        }
    }

    /// Waits if `node` is to be slow at this place.
    pub async fn stall(quirk: &'static str, node: &str) {
        let slow =
            ARMED.lock().as_ref().and_then(|armed| armed.quirks.get(&(quirk, node.to_owned())).copied());
        if let Some(Quirk::Slow(pause)) = slow {
            tokio::time::sleep(pause).await;
        }
    }

    /// Never returns if `node` is to die at this place.
    pub async fn crash_point(point: &'static str, node: &str) {
        let dies = ARMED.lock().as_mut().is_some_and(|armed| {
            let hit = armed.quirks.remove(&(point, node.to_owned())) == Some(Quirk::Crash);
            if hit {
                armed.crashed.push(node.to_owned());
            }
            hit
        });
        if dies {
            CRASH.notify_one();
            pending().await
        }
    }
}

pub use imp::*;
