//! Whole nodes on real sockets.
#![cfg(not(madsim))]

mod atomic;
mod cli;
mod members;
mod memory;
mod protocols;
mod quorum;
mod regions;
mod security;
mod support;
mod upgrades;
