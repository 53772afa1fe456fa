//! Sends one request to many leaves, and merges their responses into one.
//!
//! A client calls the root. The root calls a leaf for each shard, and responds in time with what it has received. The
//! response reports which shards are missing.
//!
//! The modules, in the order in which they are easiest to read:
//!
//! - `config` reads the flags and the routes.
//! - The crate [`gathering`] decides which leaves are called and when there are enough responses, and merges them.
//! - `leaves`, `connection`, `client`, `decompress` and `leaf` look up the leaves and call them.
//! - `merge_container` lets a container of the user merge the responses instead.
//! - `load_budget` and `memory_budget` limit the load, and `root` handles a request from its arrival to its response.
//! - [`app`] starts the process.

pub mod app;
mod config;

mod client;
mod connection;
mod decompress;
mod leaf;
mod leaves;
mod merge_container;
mod missing_shards;
mod srv;

mod load_budget;
mod memory_budget;
mod metrics;
mod problem;
mod root;
mod trace;

mod advise;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "scatter-gather",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "scatter/gather",
    about: "Sends each request to many servers, and merges their responses into one",
    probe_port: 9661,
    admin_port: 9662,
};
