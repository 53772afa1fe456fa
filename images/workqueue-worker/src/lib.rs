//! Runs a command for each file, of a folder or of a queue that many machines share.
//!
//! An item of work is a file, and a command that makes other files of it. Each result counts once,
//! however often workers crash, hang or come back.
//!
//! The crate `queue` makes the decisions, and the crate `command-quoting` puts file names into commands.
//!
//! Reading order: `config` (what was asked for), `store` and `broker` (where the queue is kept, and asked), `answer`
//! (what comes back), `notify` (webhooks), `worker`, `attempt` and `exec` (running commands), `blobs`, `bucket`,
//! `rows` and `walk` (files), `calls`, `api` and `client` (over HTTP), `each` and `commands` (the command line), `scale` (the number of
//! workers). [`app`] wires them.

pub mod app;
mod config;

mod answer;
mod broker;
mod notify;

mod attempt;
mod blobs;
mod bucket;
mod exec;
mod local;
mod rows;
mod source;
mod walk;
mod worker;

mod api;
mod calls;
mod client;
mod commands;
mod each;
mod metrics;
mod outcome;
mod print;
mod scale;
mod tokens;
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
