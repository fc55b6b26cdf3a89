//! The client's own behaviour against nodes that misbehave on request.

mod atomic;
mod cache;
mod cache_load;
mod cache_lock;
mod fake_cluster;
mod fake_leases;
mod fake_node;
mod load;
mod outages;
mod pipeline;
mod reconnect;
mod released;
mod retries;
mod routing;
mod sessions;
mod timeout;
mod watching;
