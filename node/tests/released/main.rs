//! Programs written against the last release. They compile with every later version: a change here breaks users.
//!
//! `api/` names every public path with its signature, fields and traits. `.ci/semver.sh --pin` generates it.
#![cfg(not(madsim))]

mod embedding;

#[rustfmt::skip]
mod api {
    #![allow(deprecated, non_snake_case, unreachable_patterns, unused, clippy::all)]

    mod client;
    mod membership;
    mod models;
    mod node;
    mod proto;
    mod sim;

    /// A value of whatever type the compiler expects.
    fn inferred<T>() -> T {
        unreachable!("this module is compiled, and never run")
    }
}
