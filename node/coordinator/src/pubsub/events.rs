//! Keyspace events. One node publishes each: the coordinator of a plain write, the leader of an atomic operation, and the
//! first living owner of a key that expires.

use super::Bus;
use shoal_proto::types::{
    Database, EventClasses, Key, KeyEvent, Keyspace, Message, MessageKind, UnixMillis, Version,
};
use std::sync::atomic::Ordering::Relaxed;

impl Bus {
    /// The classes of events that any node has turned on.
    #[inline]
    pub(crate) fn events(&self) -> EventClasses {
        EventClasses::from_bits(self.events.load(Relaxed))
    }

    /// Publishes an event, if its class is on.
    pub(crate) fn notify(&self, event: KeyEvent, key: &[u8]) {
        let (events, databases) = (self.events(), self.cluster.databases());
        let database = Database::all().find(|database| databases.keyspace(*database) == Keyspace::of(key));
        let Some(database) = database.filter(|_| events.contains(event.class)) else { return };
        let (key, name) = (Keyspace::name_of(key), event.name.as_bytes());
        let forms = [
            (EventClasses::KEYSPACE, "keyspace", key, name),
            (EventClasses::KEYEVENT, "keyevent", name, key),
        ];
        for (_, form, subject, payload) in forms.into_iter().filter(|(form, ..)| events.contains(*form)) {
            let channel = [format!("__{form}@{database}__:").as_bytes(), subject].concat();
            self.publish(&Message::new(MessageKind::Plain, &channel, payload));
        }
    }

    /// This node has coordinated a plain write.
    #[cold]
    pub(crate) fn written(&self, key: &Key, version: Version, was_live: bool, now: UnixMillis) {
        let events: &[KeyEvent] =
            match (version.dead || version.is_past(now), version.touch, version.expires_at) {
                (true, ..) if was_live => &[KeyEvent::DEL],
                (true, ..) => &[],
                (false, 0, None) => &[KeyEvent::SET],
                (false, 0, Some(_)) => &[KeyEvent::SET, KeyEvent::EXPIRE],
                (false, _, None) => &[KeyEvent::PERSIST],
                (false, _, Some(_)) => &[KeyEvent::EXPIRE],
            };
        events.iter().for_each(|event| self.notify(*event, key.as_bytes()));
    }

    /// This node's copy of a key has expired.
    pub fn expired(&self, key: &[u8]) {
        if self.events().contains(EventClasses::EXPIRED) && self.is_first_owner(key) {
            self.notify(KeyEvent::EXPIRED, key);
        }
    }

    /// The last field of this node's copy of a hash has expired.
    pub fn fields_expired(&self, key: &[u8]) {
        if !self.events().is_empty() && self.is_first_owner(key) {
            self.notify(KeyEvent { class: EventClasses::HASH, name: "hexpired" }, key);
            self.notify(KeyEvent::DEL, key);
        }
    }

    /// Whether `message` is an event of a key whose first living owner is another node.
    pub fn is_event_of_other_node(&self, Message { channel, payload, .. }: &Message) -> bool {
        let key = || {
            let by_key = channel.strip_prefix(b"__keyspace@");
            let mut parts =
                by_key.or_else(|| channel.strip_prefix(b"__keyevent@"))?.splitn(2, |byte| *byte == b':');
            let number: u8 = str::from_utf8(parts.next()?.strip_suffix(b"__")?).ok()?.parse().ok()?;
            let name = if by_key.is_some() { parts.next()? } else { payload };
            self.cluster.databases().keyspace(Database::new(number)?).key(name).ok()
        };
        key().is_some_and(|key| !self.is_first_owner(key.as_bytes()))
    }

    fn is_first_owner(&self, key: &[u8]) -> bool {
        let view = self.cluster.glance();
        let mut owners = view.vnode_of(key).into_iter().flat_map(|vnode| view.owners(vnode));
        owners.find(|owner| view.member(**owner).live).is_some_and(|first| view.my_index() == Some(*first))
    }
}
