//! A proxy that makes many memcached or Redis servers look like a single one on localhost.
//!
//! The proxy replaces twemproxy (`nutcracker`), and accepts its configuration files and command line unchanged.
//!
//! The crate [`routing`] decides which bytes clients and servers get. This crate gives it sockets, threads and a clock.
//!
//! | module | job |
//! | --- | --- |
//! | [`app`] | starts the parts of the process and connects them |
//! | `config` | command line and configuration file |
//! | `worker`, `workers` | the threads that read and write for the core |
//! | `health_check`, `addresses`, `server_link` | the state and the addresses of servers |
//! | `access`, `session` | TLS and passwords for the servers, and the proxy's own queries |
//! | `discovery`, `topology`, `source` | the primaries that Sentinels or a cluster report |
//! | `reload` | loads a changed configuration file |
//! | `stats_port`, `metrics` | statistics in the formats of nutcracker and Prometheus |
//! | `locate`, `docs` | the command `locate`, and the tables of the reference page |

pub mod app;
mod config;

mod locate;

mod worker;
mod workers;

mod access;
mod addresses;
mod discovery;
mod health_check;
mod reload;
mod server_link;
mod session;
mod source;
mod topology;

mod metrics;
mod stats_port;

mod docs;

use management::Image;

pub use config::{Config, Pools, parse_pools};

/// Name, version and ports of this image.
pub const IMAGE: Image = Image {
    name: "ambassador-proxy",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "ambassador",
    about: "Sharding proxy for Redis and memcached, compatible with twemproxy",
    probe_port: 9621,
    admin_port: 9622,
};

/// The version of nutcracker that this proxy replaces.
const NUTCRACKER_VERSION: &str = "0.5.0";
