//! The connections of a worker to servers.

pub(crate) mod dedicated;
pub(crate) mod handshake;
pub(crate) mod upstream;
pub(crate) mod upstreams;
