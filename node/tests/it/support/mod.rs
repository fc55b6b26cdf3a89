//! What tests of all kinds use: clusters, processes, ports and bare clients.

pub(crate) mod certificates;
pub(crate) mod child;
pub(crate) mod cluster;
pub(crate) mod hosts;
pub(crate) mod load;
pub(crate) mod ports;
pub(crate) mod raw;
pub(crate) mod relay;
pub(crate) mod rest_client;
pub(crate) mod stranger;
