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
//!
//! Each layer imports only those above it:
//!
//! | modules | job |
//! | --- | --- |
//! | `limits`, `refusal`, `latency`, `memory`, `table`, `time` | constants and basic types |
//! | `pool` | the way from a key to a server |
//! | `state` | transactions, subscriptions, redirects and split requests that are in progress |
//! | `client` | one client: its reply queue, flow control and Redis session |
//! | `connection` | shared and dedicated connections to servers |
//! | `forward` | sends a request to one or several servers |
//! | `passthrough` | sends all bytes of a client to its dedicated connection |
//! | `redis`, `memcache` | decide what to do with each command |
//! | `streaming`, `requests` | find the requests in a client's input |
//! | `events` | the [`Core`], which handles input, failures, timeouts and reloads |

mod client;
mod connection;
mod events;
mod forward;
mod latency;
mod limits;
mod memcache;
mod memory;
mod passthrough;
mod pool;
mod redis;
mod refusal;
mod requests;
mod state;
mod streaming;
mod table;
mod time;

use cache_protocol::failure;

pub use cache_pools::{config, counters, ejection, placement, rejections, slots};
pub use connection::upstream::ConnectionState;
pub use events::Core;
#[cfg(any(test, feature = "simulation"))]
pub use events::simulation;
pub use failure::Failure;
pub use memory::budget::Budget;
pub use pool::PoolPlan;
pub use state::request::ClientId;
pub use table::{ClientIndex, PerServer, PoolIndex, ServerIndex, TableIndex, UpstreamIndex};
