//! Requests that this node answers alone, as programs of earlier releases make them.

use crate::{Coordinator, CoordinatorError, Expiry, RequestOptions, SetReply};
use shoal_node_base::limits;
use shoal_node_replica::{ValueInfo, ValueReader};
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

    /// Shows `look` the value of a key as of `now`, if this node can answer a read of it alone at this level, or at that which
    /// reads of the key are served by: returns that level. `None` otherwise, and nothing has happened.
    #[must_use]
    pub fn show(
        &self,
        key: &[u8],
        level: Option<Consistency>,
        now: UnixMillis,
        look: ValueReader<'_>,
    ) -> Option<Consistency> {
        self.show_part((key, None), level, now, look)
    }

    /// The same, or for one `field` of a hash.
    #[doc(hidden)]
    pub fn show_part(
        &self,
        (key, field): (&[u8], Option<&[u8]>),
        level: Option<Consistency>,
        now: UnixMillis,
        look: ValueReader<'_>,
    ) -> Option<Consistency> {
        let reads = self.own_reads();
        reads.show((key, reads.locate(key)?), level, now, |seen| match field {
            None => (seen.is_string() && seen.value_len() <= limits::SHOWN_VALUE_BYTES)
                .then(|| look(ValueInfo::of(seen), &mut seen.value())),
            Some(field) => seen.with_field(field, now, |value| {
                let info = ValueInfo { len: value.len(), ..ValueInfo::of(seen) };
                (info.len <= limits::SHOWN_VALUE_BYTES).then(|| look(info, &mut std::iter::once(value)))
            })?,
        })
    }
}
