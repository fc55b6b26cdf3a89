//! Deliberate bugs that prove the simulation, switched on by name through the environment variable `SHOAL_MUTANT`.

/// Whether the deliberate bug `name` is switched on. Always false in production builds.
#[cfg(shoal_mutants)]
#[must_use]
pub fn active(name: &str) -> bool {
    chosen() == Some(name)
}

/// Whether the deliberate bug `name` is switched on. Always false in production builds.
#[cfg(not(shoal_mutants))]
#[inline]
#[must_use]
pub fn active(_name: &str) -> bool {
    false
}

#[inline]
pub(super) fn is_any_active() -> bool {
    chosen().is_some()
}

#[cfg(shoal_mutants)]
fn chosen() -> Option<&'static str> {
    static CHOSEN: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    CHOSEN.get_or_init(|| std::env::var("SHOAL_MUTANT").ok()).as_deref()
}

#[cfg(not(shoal_mutants))]
#[inline]
fn chosen() -> Option<&'static str> {
    None
}

/// The deliberate bug of a later start that displaces and ends a living one. Gossip and the peer handshake both stand against it.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn newcomer_wins() -> bool {
    active("newcomer_wins")
}

/// The deliberate bug of an owner that tracks a key by itself before it holds the value. Tracking and the store both stand against it.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn track_in_empty_store() -> bool {
    active("track_in_empty_store")
}
