//! Sends one request to many leaves, and merges their answers into one.
//!
//! A client calls the root. The root calls a leaf for each shard, and answers in time with what it has got. The answer
//! says which shards are missing.
//!
//! The modules, in the order in which they are easiest to read:
//!
//! - `config` reads the flags and the routes.
//! - [`policy`], [`balance`], [`hedge`] and [`gather`] decide which leaves are called, and when there are enough answers.
//!   These modules do no I/O and get the time as an argument, so tests can replay every situation.
//! - `leaves`, `connection`, `client`, `coding` and `leaf` look up the leaves and call them.
//! - `json`, `decimal`, `media`, `record` and `merge` make one answer of many.
//! - `room` limits the load, and `root` handles a request from its arrival to its answer.
//! - [`app`] starts the process.

pub mod app;
mod config;

pub mod balance;
pub mod gather;
pub mod hedge;
pub mod policy;

mod client;
mod coding;
mod connection;
pub mod fields;
pub mod leaf;
mod leaves;
mod missing_shards;
mod service;

mod decimal;
mod json;
mod media;
mod merge;
mod query;
mod record;

mod metrics;
mod room;
mod root;
mod trace;

mod advise;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "scatter-gather",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "scatter/gather",
    about: "Sends each request to many servers, and merges their answers into one",
    probe_port: 9661,
    admin_port: 9662,
};
