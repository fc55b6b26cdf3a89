//! What the bytes of clients must never do, whatever they are: one function for each way in, which panics when they do
//! it. `node/fuzz` calls them with inputs that a fuzzer makes up, and the tests below with those that are kept.
//!
//! Add any input that broke a target to `node/fuzz/seeds/`.

pub use crate::{
    grpc::fuzzing::messages as grpc_messages,
    resp::fuzzing::{commands as resp_commands, parser as resp_parser},
};
#[cfg(not(madsim))]
pub use crate::{
    http::fuzzing::requests as http_requests, memcached::fuzzing::requests as memcached_requests,
};

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use shoal_node_base::testing::replay;

    #[test]
    fn what_was_kept_for_resp_does_no_harm() {
        replay("resp_parser", resp_parser);
        replay("resp_commands", resp_commands);
    }

    #[test]
    fn what_was_kept_for_memcached_does_no_harm() {
        replay("memcached_requests", memcached_requests);
    }

    #[test]
    fn what_was_kept_for_http_and_grpc_does_no_harm() {
        replay("http_requests", http_requests);
        replay("grpc_messages", grpc_messages);
    }
}
