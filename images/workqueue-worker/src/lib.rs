//! Runs a command for each file, of a folder or of a queue that many machines share.
//!
//! An item of work is a file, and a command that makes other files of it. Each result counts once,
//! however often workers crash, hang or come back.
//!
//! Reading order: `config` and [`pipeline`] (what was asked for), [`queue`] (the state machine), [`store`]
//! and `broker` (where it is kept, and asked), [`notify`] (webhooks), `worker`, `attempt` and `exec` (running commands), `blobs`,
//! `name` and `walk` (files), `api` and `client` (over HTTP), `each` and `commands` (the command line),
//! `scale` (the number of workers). [`app`] wires them.

pub mod app;
mod config;

pub mod pipeline;
pub mod queue;

mod broker;
pub mod notify;
pub mod store;

mod attempt;
mod blobs;
mod command;
mod exec;
mod name;
mod source;
mod walk;
mod worker;

mod api;
mod client;
mod commands;
mod each;
mod metrics;
mod scale;
mod traffic;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "workqueue-worker",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "work queue",
    about: "Runs a command for each file of a folder or a queue, on one machine or many, with \
            retries",
    probe_port: 9651,
    admin_port: 9652,
};
