//! The commands of Redis.

use super::{Cache, Call, Error};
use crate::{FromReply, Reply, ToArguments};

impl<C> Cache<C> {
    /// Runs a command of Redis by its name and arguments, such as `("XADD", "events", "*", "id", 7)`. It takes all commands on keys,
    /// those of scripts and functions, and `PUBLISH`. The nodes need version 0.1.3.
    ///
    /// - Each argument that is a key gets the handle's prefix. The handle's codec, TTL and session do not apply.
    /// - The client repeats a read, or an edit or script on keys of one slot, which takes effect once. It sends any other write again
    ///   only if nothing was done.
    /// - A blocking command returns nil shortly before the call's [timeout](Call::timeout), even if its own is longer.
    pub fn command(&self, command: impl ToArguments) -> Call<'_, Reply> {
        self.query(command)
    }

    /// Does [`Cache::command`], and converts the reply.
    pub fn query<T: FromReply>(&self, command: impl ToArguments) -> Call<'_, T> {
        let mut arguments = Vec::new();
        command.append_to(&mut arguments);
        Call::new(self.defaults, async |options| {
            match self.client.command(&self.prefix, arguments, &options.call).await? {
                Reply::Error(text) => Err(Error::Command(text)),
                reply => T::from_reply(reply).ok_or(Error::ReplyType(std::any::type_name::<T>())),
            }
        })
    }
}
