//! Any command by its name and arguments. The nodes' `table` says where it goes, and whether it may be repeated.

mod arguments;
mod reply;
mod table;

pub use arguments::ToArguments;
pub use reply::{FromReply, Reply};
pub(crate) use table::Table;

use crate::atomic::operation::{Head, Operation, Sent};
use crate::config::{COMMAND_ARGUMENTS, COMMAND_BYTES, MAX_MESSAGE_BYTES};
use crate::{CallOptions, Client, ClientError, Key, site::Deadline};
use bytes::Bytes;
use shoal_membership::ring;
use shoal_proto::types::{Keyspace, MAX_KEY_BYTES};
use shoal_proto::wire::commands::v1::{Command, ListRequest, RunRequest, commands_client::CommandsClient};
use tonic::transport::Channel;

const FEATURE: &str = "commands by name, which need Shoal 0.1.3";

impl Client {
    /// Runs a command on the keys that begin with `prefix`, which also names their database.
    pub(crate) async fn command(
        &self,
        prefix: &[u8],
        arguments: Vec<Bytes>,
        options: &CallOptions,
    ) -> Result<Reply, ClientError> {
        if arguments.len() > COMMAND_ARGUMENTS
            || arguments.iter().map(Bytes::len).sum::<usize>() > COMMAND_BYTES
        {
            let mib = COMMAND_BYTES >> 20;
            return Err(ClientError::Invalid(format!(
                "a command has at most {COMMAND_ARGUMENTS} arguments and {mib} MiB"
            )));
        }
        let deadline = Deadline::after(self.patience(options));
        let row = self.command_table(options).await?.find(&arguments);
        let first_key = row.and_then(|row| table::first_key(row, &arguments));
        let stored = |name: &Bytes| [prefix, name].concat();
        // Without a key any node will do. The first argument keeps the messages of one channel in order.
        let key = match first_key {
            Some(name) => Key::new(stored(name))?,
            None => Key::new(arguments.get(1).map_or(0, |it| ring::slot(it)).to_string())?,
        };
        let request = RunRequest {
            database: Keyspace::of(prefix).index() as u32,
            key_prefix: Bytes::copy_from_slice(Keyspace::name_of(prefix)),
            consistency: self.level(options),
            ..RunRequest::default()
        };
        let run = Run {
            row,
            keyspace: Keyspace::of(prefix),
            has_key: first_key.is_some(),
            request: RunRequest { arguments, ..request },
        };
        // Any argument may be a further key, of which the client has a copy.
        let written =
            run.request.arguments.iter().skip(2).filter(|it| run.writes() && it.len() <= MAX_KEY_BYTES);
        let written = Vec::from_iter(written.map(stored));
        let _writing = Vec::from_iter(written.iter().map(|key| self.shared.heard.copies.writing(Some(key))));
        self.attempt(key, run, &deadline.limit(options)).await
    }

    /// Asks a node for it once.
    async fn command_table(&self, options: &CallOptions) -> Result<&Table, ClientError> {
        if let Some(table) = self.shared.commands.get() {
            return Ok(table);
        }
        let rows = self.attempt(Key::new("")?, ListRequest {}, options).await?;
        Ok(self.shared.commands.get_or_init(|| Table::new(rows)))
    }
}

#[derive(Clone)]
struct Run<'a> {
    /// `None` if the table lacks it. A newer node may know it all the same.
    row: Option<&'a Command>,
    keyspace: Keyspace,
    has_key: bool,
    request: RunRequest,
}

impl Operation for Run<'_> {
    type Answer = Reply;
    const FEATURE: &'static str = FEATURE;

    fn writes(&self) -> bool {
        self.row.is_none_or(|row| row.writes)
    }

    fn is_repeatable(&self) -> bool {
        self.has_key && self.row.is_some_and(|row| row.repeatable)
    }

    fn describe(&self) -> (&'static str, i32) {
        ("command", self.request.consistency)
    }

    fn command(&self) -> Option<&str> {
        self.row.map(|row| row.name.as_str())
    }

    fn outcome(reply: &Reply) -> &'static str {
        if matches!(reply, Reply::Error(_)) { "refused" } else { "ok" }
    }

    fn error_code(reply: &Reply) -> Option<&str> {
        let Reply::Error(text) = reply else { return None };
        // A script may begin its error with data.
        text.split(' ').next().filter(|word| word.bytes().all(|it| it.is_ascii_uppercase())).or(Some("ERR"))
    }

    fn keyspace(&self, _: &[u8]) -> Keyspace {
        self.keyspace
    }

    async fn send(self, client: &Client, channel: Channel, head: Head) -> Sent<Reply> {
        let request =
            client.request(RunRequest { deadline_ms: head.deadline_ms, number: head.number, ..self.request });
        let mut service = CommandsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let response = service.run(request).await?.into_inner();
        Ok((response.clock_ms, Reply::of(response.reply.unwrap_or_default())))
    }
}

impl Operation for ListRequest {
    type Answer = Vec<Command>;
    const FEATURE: &'static str = FEATURE;

    fn writes(&self) -> bool {
        false
    }

    fn describe(&self) -> (&'static str, i32) {
        ("list_commands", 0)
    }

    async fn send(self, client: &Client, channel: Channel, _: Head) -> Sent<Vec<Command>> {
        Ok((0, CommandsClient::new(channel).list(client.request(self)).await?.into_inner().commands))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_gets_the_code_of_an_error_and_no_data() {
        let replies = ["WRONGTYPE Operation", "alice is unknown"].map(|text| Reply::Error(text.into()));
        assert_eq!(replies.each_ref().map(Run::error_code), [Some("WRONGTYPE"), Some("ERR")]);
    }
}
