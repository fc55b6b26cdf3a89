//! Requests that this node answers alone, as programs of earlier releases make them.

use crate::{
    coordinator::{Coordinator, CoordinatorError, Expiry, RequestOptions, SetReply},
    limits,
    replica::{ValueInfo, ValueReader},
};
use shoal_proto::types::{Consistency, Key, UnixMillis, Value};

impl Coordinator {
    /// Stores a value at once if one acknowledgement is enough and this node can give it; the other owners get theirs
    /// in the background. `None` when others must be waited for (use [`Coordinator::set`]).
    #[must_use]
    pub fn try_set(
        &self,
        key: &Key,
        value: &Value,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Option<Result<SetReply, CoordinatorError>> {
        self.try_set_at((key, value, expiry), options, self.known_micros()?)
    }

    /// [`Coordinator::show`] for one `field` of a hash.
    pub(crate) fn show_field(
        &self,
        (key, field): (&[u8], &[u8]),
        level: Option<Consistency>,
        now: UnixMillis,
        look: ValueReader<'_>,
    ) -> Option<Consistency> {
        let reads = self.own_reads();
        reads.show((key, reads.locate(key)?), level, now, |seen| {
            seen.with_field(field, now, |value| {
                let info = ValueInfo { len: value.len(), ..ValueInfo::of(seen) };
                (info.len <= limits::SHOWN_VALUE_BYTES).then(|| look(info, &mut std::iter::once(value)))
            })?
        })
    }
}
