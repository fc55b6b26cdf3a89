//! What a client is told besides answers: keys that have changed, commands of others, and published messages.

use super::mailbox::Mailbox;
use crate::{frontend::resp::wire::writer::Writer, limits};
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::Message;
use std::collections::{BTreeSet, VecDeque};
use tokio::sync::Notify;

/// What one client is still to be told. Bounded: of what is beyond it hears in sum.
#[derive(Debug, Default)]
pub(in crate::frontend::resp) struct News {
    // Held for an instant, at times under a lock of the store.
    waiting: Mutex<Waiting>,
    mailbox: Mutex<Mailbox>,
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    /// Keys that have changed.
    changed: BTreeSet<Box<[u8]>>,
    /// Too many have: the client should take all for changed.
    all_changed: bool,
    commands: VecDeque<String>,
    /// Commands that are not shown.
    missed: u64,
    /// Of keys and commands.
    bytes: usize,
}

impl Waiting {
    fn has_room(&self) -> bool {
        self.changed.len() + self.commands.len() < limits::NEWS && self.bytes < limits::NEWS_BYTES
    }

    fn change_all(&mut self) {
        self.all_changed = true;
        self.bytes -= self.changed.iter().map(|key| key.len()).sum::<usize>();
        self.changed.clear();
    }
}

impl News {
    /// A key that the client knows has changed.
    pub(in crate::frontend::resp) fn changed(&self, key: &[u8]) {
        let mut waiting = self.waiting.lock();
        if waiting.all_changed {
            return;
        }
        if waiting.has_room() {
            waiting.bytes += if waiting.changed.insert(key.into()) { key.len() } else { 0 };
        } else {
            waiting.change_all();
        }
        drop(waiting);
        self.arrived.notify_one();
    }

    /// Any key may have changed.
    pub(in crate::frontend::resp) fn all_changed(&self) {
        self.waiting.lock().change_all();
        self.arrived.notify_one();
    }

    /// For a client that only tracks: the keys that have changed; `None` if any may have.
    pub(in crate::frontend::resp) fn take_changed(&self) -> Option<Vec<Bytes>> {
        let Waiting { changed, all_changed, .. } = std::mem::take(&mut *self.waiting.lock());
        (!all_changed).then(|| changed.into_iter().map(Bytes::from).collect())
    }

    /// Somebody has sent a command.
    pub(in crate::frontend::resp) fn command(&self, line: &str) {
        let mut waiting = self.waiting.lock();
        if waiting.has_room() {
            waiting.bytes += line.len();
            waiting.commands.push_back(line.to_owned());
        } else {
            waiting.missed += 1;
        }
        drop(waiting);
        self.arrived.notify_one();
    }

    /// A message matches a subscription of the client.
    pub(in crate::frontend::resp) fn message(&self, message: &Message, pattern: Option<&Bytes>) {
        self.mailbox.lock().push(message, pattern);
        self.arrived.notify_one();
    }

    /// See [`Mailbox::take`].
    pub(in crate::frontend::resp) fn take_messages(&self, most: usize) -> Mailbox {
        self.mailbox.lock().take(most)
    }

    /// See [`Mailbox::bytes`].
    pub(in crate::frontend::resp) fn message_bytes(&self) -> Option<usize> {
        self.mailbox.lock().bytes()
    }

    /// Waits until there may be something.
    pub(in crate::frontend::resp) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Tells all but messages. It must not come between the parts of an answer, nor before that of a read that has found what was
    /// there before. It names only keys that the client `may_read`.
    pub(in crate::frontend::resp) fn write(&self, writer: &mut Writer<'_>, may_read: impl Fn(&[u8]) -> bool) {
        let Waiting { mut changed, all_changed, commands, missed, .. } =
            std::mem::take(&mut *self.waiting.lock());
        changed.retain(|key| may_read(key));
        if all_changed || !changed.is_empty() {
            writer.push(2);
            writer.bulk(b"invalidate");
            if all_changed {
                writer.null();
            } else {
                writer.array(changed.len());
                changed.iter().for_each(|key| writer.bulk(key));
            }
        }
        commands.iter().for_each(|line| writer.simple(line));
        if missed > 0 {
            writer.simple(&format!(
                "{missed} more commands are not shown: they came faster than they were read"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::resp::wire::{output::Output, writer::Protocol};

    fn told(news: &News) -> String {
        let mut output = Output::default();
        news.write(&mut Writer::new(&mut output, Protocol::Resp3), |_| true);
        String::from_utf8(output.to_vec()).unwrap()
    }

    #[test]
    fn each_key_is_told_once_and_too_many_in_sum() {
        let news = News::default();
        [b"b", b"a", b"b"].iter().for_each(|key| news.changed(*key));
        assert_eq!(told(&news), ">2\r\n$10\r\ninvalidate\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n");
        assert_eq!(told(&news), "");
        (0..=limits::NEWS).for_each(|n| news.changed(&n.to_le_bytes()));
        assert_eq!(told(&news), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
        let large = vec![b'x'; limits::NEWS_BYTES];
        [b'a', b'b'].iter().for_each(|first| news.changed(&[&[*first], &*large].concat()));
        assert_eq!(told(&news), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
        news.changed(b"a");
        assert!(told(&news).ends_with("$1\r\na\r\n"));
    }

    #[test]
    fn commands_that_come_too_fast_are_counted() {
        let news = News::default();
        (0..limits::NEWS + 3).for_each(|n| news.command(&n.to_string()));
        let told = told(&news);
        assert_eq!(told.lines().count(), limits::NEWS + 1);
        assert!(told.lines().last().unwrap().starts_with("+3 more commands"), "{told}");
    }
}
