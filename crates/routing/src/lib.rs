//! Routes the requests of Redis and memcached clients to the servers that have their keys: the core of
//! ambassador-proxy.
//!
//! A [`Core`] takes the bytes that clients and servers have sent, and decides which bytes they get. Sockets, threads,
//! clocks and seeds belong to the caller, so a simulation can replay any order of bytes, failures and timeouts.
//!
//! The crate [`cache_protocol`] finds the end of each request and reply, and the keys of a command.
//! The crate [`cache_pools`] has the settings and the state of pools, and finds the server of a key.
//!
//! Log lines have targets that begin with `ambassador_proxy::routing`, because users filter the log of the proxy by
//! these names.

mod router;

pub use cache_pools::{config, counters, ejection, placement, slots};
#[cfg(any(test, feature = "simulation"))]
pub use router::simulation;
pub use router::{Budget, ClientId, ConnectionState, Core, Failure, PoolPlan};
