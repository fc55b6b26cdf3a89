//! What each protocol says when the coordinator could not answer: one exhaustive match per protocol.

mod grpc;
mod http;
mod memcached;
mod metrics;
mod resp;

pub(crate) use grpc::{
    atomic_status, denial_failure, denial_status, failure, fault, out_of_memory, refusal_status, status,
    status_with_names,
};
pub use http::{HttpError, Kind, http_error};
pub use memcached::{memcached_error, memcached_status};
pub(crate) use metrics::failure_label;
pub use resp::resp_error;
pub(crate) use resp::resp_error_with_names;
