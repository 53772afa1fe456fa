//! Saves the logs that an application writes to a shared volume into object storage.
//!
//! The crate [`tailing`] decides what is saved, and the crate [`redaction`] replaces secrets. This crate gives them
//! real files, a real store, a clock and threads.
//!
//! Reading order: `config` and `pattern` (configuration), `disk` (log files), `store` and `journal` (persistent
//! state), `cpu_priority` (yielding to the application), `commands` with `container`, `owner` and `times` (reading logs
//! back). [`app`] connects them.

pub mod app;
mod config;
mod pattern;

mod clock;
mod disk;
mod journal;
mod store;

mod commands;
mod container;
mod owner;
mod times;

mod cpu_priority;
mod metrics;
mod stats;

use management::Image;

/// The constants of this image.
const IMAGE: Image = Image {
    name: "log-sidecar",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "sidecar",
    about: "Saves log files from a shared volume to object storage, through crashes and rotation",
    probe_port: 9641,
    admin_port: 9642,
};
