//! Pure: requests from bytes, and replies to bytes.

pub(super) mod inline;
pub(super) mod output;
pub(super) mod parser;
pub(super) mod quick;
pub(super) mod request;
pub(super) mod writer;
