//! Serves a foreign [`Backend`]: one that another program has implemented, and that is no [`Dispatcher`].
//!
//! Its clients have the same connection, but no fast path and no batches. Each command goes to the backend by itself.

use super::{
    Backend,
    command::{self, CommandError, Row},
    coordination::Coordination,
    pipeline::Pipeline,
    plan::{Plan, answer::Answer},
    wire::request::Request,
};
use crate::{Command, Dispatcher, Reply};
use futures::{
    FutureExt as _,
    future::{BoxFuture, ready},
    stream::{self, BoxStream},
};
use shoal_commands::{Item, program::evaluate};
use shoal_node_base::{auth::Identity, metrics::Operation};
use shoal_node_coordinator::{Copies, GetReply, LeaderChange, Redelivery, RequestOptions};
use shoal_proto::types::{Consistency, Key, Keyspace, Output, Program, UnixMillis};
use std::time::Duration;

/// The dispatcher that `backend` is; `None` if it is foreign.
pub(super) fn dispatcher_of(backend: &dyn Backend) -> Option<Dispatcher> {
    backend.dispatcher().cloned()
}

/// Starts a plan that `pipeline` has admitted. It stands in for [`Pipeline::start`].
#[cold]
pub(super) fn start(
    backend: &dyn Backend,
    pipeline: &mut Pipeline<'_>,
    plan: Plan,
    now: UnixMillis,
) -> Option<Answer> {
    pipeline.start_with(plan, now, |pipeline, command, terms| {
        let key = pipeline.logged_key(&command);
        match backend.try_execute(command, &terms.options, now, pipeline.tally()) {
            Ok(result) => pipeline.answer_in_order(key, &terms, terms.answer(result, now)),
            Err(command) => {
                pipeline.note(&command, &terms);
                pipeline.send_now(command, terms);
                None
            }
        }
    })
}

/// Stands in for the coordinator, which a foreign backend does not show.
pub(super) struct NoCoordinator;

impl Coordination for NoCoordinator {
    /// Runs the command here, on what a plain read finds, because the backend's queries need not see an expiry.
    fn plan_read(&self, row: Row, request: &Request) -> Result<Plan, CommandError> {
        let program = command::program_of(row, request)?;
        let key = program.keys.first().ok_or(CommandError::Arity(row.name))?.key.clone();
        Ok(Plan::capturing(Command::Get(key), move |reply, context| {
            let item = match reply {
                Reply::Value(GetReply { value: Some(value), outcome }) => {
                    Some(Item { value, expires_at: outcome.expires_at })
                }
                _ => None,
            };
            Answer::Output(evaluate(row, &program, item, context.now).unwrap_or_else(Output::from))
        }))
    }

    fn options_of(&self, _: Option<&Identity>, _: &[Command], options: RequestOptions) -> RequestOptions {
        options
    }

    fn level_of(&self, _: Operation, _: &Key, _: &RequestOptions) -> Option<Consistency> {
        None
    }

    fn beyond_quorum(&self, _: &Program, _: &RequestOptions) -> Option<Consistency> {
        None
    }

    fn are_at_one(&self, _: &[(Operation, Key)], _: &RequestOptions) -> bool {
        false
    }

    fn needs_only_leader(&self, _: &Command, _: &RequestOptions) -> bool {
        false
    }

    fn cluster_evicts(&self) -> bool {
        false
    }

    fn reaches_all_owners(&self, _: &Key) -> bool {
        false
    }

    fn await_copies(&self, _: Keyspace, _: UnixMillis, _: usize, _: Duration) -> BoxFuture<'_, Copies> {
        ready(Copies::Held(0)).boxed()
    }

    fn idle_time(&self, _: Key) -> BoxFuture<'_, Result<Answer, CommandError>> {
        ready(Err(CommandError::NotOffered("idle time is not tracked"))).boxed()
    }

    /// Tells nothing, so that blocked clients try again at every check.
    fn checksums<'a>(&'a self, keys: &'a [Key]) -> BoxFuture<'a, Vec<Option<u64>>> {
        ready(vec![None; keys.len()]).boxed()
    }

    fn leader_changes(&self) -> BoxStream<'static, LeaderChange> {
        Box::pin(stream::empty())
    }

    fn redelivery(&self) -> Option<Redelivery<'_>> {
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::resp::testing::{client::Client, cluster::Cluster, foreign};
    use shoal_node_base::testing::eventually;
    use shoal_node_coordinator::testing::TestNode;

    #[tokio::test]
    async fn a_foreign_backend_gives_the_replies_of_a_node() {
        let lines = "SET k 1; GET k; GET nobody; EXISTS k; EXPIRE k 100; TTL k; STRLEN k; TYPE k; INCR k; INCR k; EXPIRE k 50; \
            PTTL k; MSET k 7 other 8; MGET k nobody other; DEL k other; HSET k f v; HGET k f; GET k; DEL k; RPUSH k a b; BLPOP k 0; \
            LRANGE k 0 -1; DEL k; WATCH k; MULTI; SET k 1; INCR k; EXEC; EVAL 'return redis.call(\"get\", KEYS[1])' 1 k; \
            CL ALL GET k; KEYS k*; SELECT 1; GET k; CLIENT REPLY SKIP; SET k 3; GET k; FLUSHALL; GET k; QUIT";
        // The backend answers at once for the first key, and later for the second.
        for key in ["k", "{far1}k"] {
            let mut replies = Vec::new();
            for is_foreign in [false, true] {
                let cluster = Cluster::start(1, &["far1"]).await;
                let frontend =
                    if is_foreign { foreign::frontend(cluster.first()) } else { cluster.frontend.clone() };
                let mut client = Client::connect(&frontend);
                client.request(&lines.replace(" k", &format!(" {key}")).replace("; ", "\r\n")).await;
                replies.push(client.rest().await.0);
            }
            assert!(
                replies[1].starts_with("+OK\r\n$1\r\n1\r\n$-1\r\n:1\r\n:1\r\n:100\r\n"),
                "{}",
                replies[1]
            );
            assert!(replies[1].ends_with("$1\r\n3\r\n+OK\r\n$-1\r\n+OK\r\n"), "{}", replies[1]);
            assert_eq!(replies[1], replies[0]);
        }
    }

    #[tokio::test]
    async fn its_commands_overlap_and_are_answered_in_order() {
        let cluster = Cluster::paused().await;
        let mut client = Client::connect(&foreign::frontend(cluster.first()));
        client.request("SET far1 1\r\nGET far2\r\nSET k 1\r\nINCR far3").await;
        cluster.expect_waiting(&["far1", "far2"]).await;
        cluster.resume("far2");
        cluster.resume("far1");
        client.expect("+OK\r\n$-1\r\n+OK\r\n").await;
        cluster.expect_waiting(&["far3"]).await;
        cluster.resume("far3");
        client.expect(":1\r\n").await;
    }

    #[tokio::test]
    async fn commands_that_need_a_coordinator_do_without() {
        let node = TestNode::alone();
        let frontend = foreign::frontend(&node);
        let mut client = Client::connect(&frontend);
        client.ask("WAIT 1 0\r\nOBJECT IDLETIME k", ":0\r\n-ERR idle time is not tracked\r\n").await;
        client.request("BLPOP k 0").await;
        eventually(|| frontend.counters.blocked() == 1).await;
        // A push through another frontend wakes nobody here.
        Client::connect(&foreign::frontend(&node)).ask("RPUSH k a", ":1\r\n").await;
        frontend.check_blocked().await;
        client.expect("*2\r\n$1\r\nk\r\n$1\r\na\r\n").await;
    }
}
