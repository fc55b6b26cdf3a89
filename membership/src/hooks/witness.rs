/// Adds a message that a node was sent to the hash of the run.
#[cfg(not(madsim))]
#[inline]
pub fn witness<M: prost::Message>(_receiver: &str, _message: &M) {}

#[cfg(madsim)]
pub use hashed::{witness, witnessed};

#[cfg(madsim)]
mod hashed {
    use parking_lot::Mutex;
    use xxhash_rust::xxh3::Xxh3Default;

    // Held to add one message; never across an await.
    static SAID: Mutex<Option<Xxh3Default>> = Mutex::new(None);

    /// Adds a message that a node was sent to the hash of the run.
    pub fn witness<M: prost::Message>(receiver: &str, message: &M) {
        let mut said = SAID.lock();
        let hash = said.get_or_insert_default();
        hash.update(receiver.as_bytes());
        hash.update(&message.encode_to_vec());
    }

    /// The hash over everything that nodes have been sent so far.
    #[must_use]
    pub fn witnessed() -> u64 {
        SAID.lock().as_ref().map_or(0, Xxh3Default::digest)
    }
}
