//! Runs a command for each file, of a directory or of a queue that many machines share.
//!
//! An item of work is a file, and a command that makes other files of it. Each result counts once,
//! however often workers crash, hang or come back.
//!
//! The crate `queue` makes the decisions, `queue-store` keeps its records, and `command-quoting` puts file names into
//! commands.
//!
//! The binary has four jobs: `server` owns the queue, `worker` runs commands, `cli` has the client commands and `make`,
//! and `each` is `run --each`. They share `protocol`, `client`, `exec`, `storage`, `inputs` and `rerun`.
//! [`app`] connects them as `config` says.

pub mod app;
mod config;

mod cli;
mod each;
mod server;
mod worker;

mod client;
mod clock;
mod disk;
mod display;
mod exec;
mod failure;
mod frozen;
mod inputs;
mod memory_pool;
mod own_files;
mod print;
mod protocol;
mod rerun;
mod side_files;
mod storage;
mod transfer_pool;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "workqueue-worker",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "work queue",
    about: "Runs a command for each file of a directory or a queue, on one machine or many, with \
            retries",
    probe_port: 9651,
    admin_port: 9652,
};
