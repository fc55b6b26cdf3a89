//! Atomic operations: counters, collections, queues, transactions and scripts.

mod blocked_clients;
mod collections;
mod coordinators;
mod cross_slot;
mod edits_at_one;
mod faults;
mod grpc;
mod interrupted_pops;
mod lock_marks;
mod locks;
mod pipelined_edits;
mod redelivery;
mod rest;
pub(crate) mod series;
mod sharded;
pub(crate) mod single_slot;
mod sole_owner;
mod streams;
mod transactions;
mod undeclared_keys;
