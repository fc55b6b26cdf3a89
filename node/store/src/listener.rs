use std::sync::{Arc, OnceLock};

/// Observes the keys that change in a store.
pub trait Listener: Send + Sync {
    /// Whether it wants calls of [`Listener::changed`] at the moment.
    fn listens(&self) -> bool;

    /// A value of this key was stored, replaced, deleted or evicted, or has expired. `hash` is the key's
    /// [`Store::hash`](super::Store::hash). The store calls it under a lock, so it must be quick and must not call the
    /// store.
    fn changed(&self, hash: u64, key: &[u8]);

    /// The value of this key has expired. Called in the same way, whether it listens or not.
    fn expired(&self, _key: &[u8]) {}

    /// A hash has expired with its last field.
    fn fields_expired(&self, key: &[u8]) {
        self.expired(key);
    }
}

/// The one listener of a store, once there is one.
#[derive(Clone, Default)]
pub(super) struct Listening(Arc<OnceLock<Arc<dyn Listener>>>);

impl Listening {
    /// Only the first counts.
    pub(super) fn begin(&self, listener: Arc<dyn Listener>) {
        self.0.get_or_init(|| listener);
    }

    pub(super) fn expired(&self, key: &[u8], with_last_field: bool) {
        match self.0.get() {
            Some(listener) if with_last_field => listener.fields_expired(key),
            Some(listener) => listener.expired(key),
            None => {}
        }
    }

    /// The listener, if it wants changes at the moment.
    pub(super) fn listener(&self) -> Option<&dyn Listener> {
        self.0.get().map(|listener| &**listener).filter(|listener| listener.listens())
    }
}
