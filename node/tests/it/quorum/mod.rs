//! Plain reads and writes: levels, order, hints and repair.

mod anti_entropy;
mod batched_reads;
mod batched_writes;
mod batches;
mod cache;
mod client_tags;
mod clocks;
pub(crate) mod default_levels;
mod expiry;
mod hiccups;
mod hints;
mod hot_keys;
mod idle_time;
mod leases;
mod levels;
pub(crate) mod long_collections;
mod order;
mod owners_work;
mod read_sampling;
mod sessions;
mod slow_links;
mod slow_machines;
mod smart_client;
mod stampede;
mod storefront;
mod thin_links;
mod touch;
