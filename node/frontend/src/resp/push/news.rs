//! What a client is told besides answers: keys that have changed, commands of others, and published messages.

use super::mailbox::Mailbox;
use crate::{
    resp::wire::writer::Writer,
    tracking::{ChangedKeys, Inbox},
};
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::{Keyspace, Message};
use std::collections::VecDeque;
use tokio::sync::Notify;

/// What one client is still to be told. Bounded: of what is beyond it hears in sum.
#[derive(Debug, Default)]
pub(in crate::resp) struct News {
    // Held for an instant, at times under a lock of the store.
    waiting: Mutex<Waiting>,
    mailbox: Mutex<Mailbox>,
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    changed: ChangedKeys,
    /// They share one bound with the keys.
    commands: VecDeque<String>,
    command_bytes: usize,
    /// Commands that are not shown.
    missed: u64,
}

impl Inbox for News {
    fn changed(&self, key: &[u8]) {
        let mut waiting = self.waiting.lock();
        let (commands, bytes) = (waiting.commands.len(), waiting.command_bytes);
        waiting.changed.insert_beside(Keyspace::name_of(key), commands, bytes);
        drop(waiting);
        self.arrived.notify_one();
    }

    fn all_changed(&self) {
        self.waiting.lock().changed.set_any();
        self.arrived.notify_one();
    }
}

impl News {
    /// Somebody has sent a command.
    pub(in crate::resp) fn command(&self, line: &str) {
        let mut waiting = self.waiting.lock();
        if waiting.changed.has_room_beside(waiting.commands.len(), waiting.command_bytes) {
            waiting.command_bytes += line.len();
            waiting.commands.push_back(line.to_owned());
        } else {
            waiting.missed += 1;
        }
        drop(waiting);
        self.arrived.notify_one();
    }

    /// A message matches a subscription of the client.
    pub(in crate::resp) fn message(&self, message: &Message, pattern: Option<&Bytes>) {
        self.mailbox.lock().push(message, pattern);
        self.arrived.notify_one();
    }

    /// See [`Mailbox::take`].
    pub(in crate::resp) fn take_messages(&self, most: usize) -> Mailbox {
        self.mailbox.lock().take(most)
    }

    /// See [`Mailbox::bytes`].
    pub(in crate::resp) fn message_bytes(&self) -> Option<(usize, usize)> {
        self.mailbox.lock().bytes()
    }

    /// Waits until there may be something.
    pub(in crate::resp) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Tells all but messages. It must not come between the parts of an answer, nor before that of a read that has found what was
    /// there before. It names only keys that the client `may_read`.
    pub(in crate::resp) fn write(&self, writer: &mut Writer<'_>, may_read: impl Fn(&[u8]) -> bool) {
        let Waiting { changed, commands, missed, .. } = std::mem::take(&mut *self.waiting.lock());
        let mut changed = changed.into_keys();
        changed.iter_mut().for_each(|keys| keys.retain(|key| may_read(key)));
        if changed.as_ref().is_none_or(|keys| !keys.is_empty()) {
            writer.push(2);
            writer.bulk(b"invalidate");
            match changed {
                None => writer.null(),
                Some(keys) => {
                    writer.array(keys.len());
                    keys.iter().for_each(|key| writer.bulk(key));
                }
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
    use crate::resp::wire::{output::Output, writer::Protocol};
    use shoal_node_base::limits;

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
