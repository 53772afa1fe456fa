//! Saves the logs that an application writes to a shared volume into object storage, exactly once.
//!
//! log-sidecar saves byte ranges, not events. The log file is the buffer, the key of an object is the offset at
//! which its content begins, and the store is the record of what is saved. A crash at any moment therefore
//! neither loses nor duplicates a line.
//!
//! Reading order: [`config`] and [`pattern`] (configuration), [`disk`] (files), [`digest`], [`generation`] (the
//! content of a file until it is rotated), [`tail`] (rotation), [`object`] and [`redaction`] (the content of
//! objects), [`save`] (the upload protocol), [`journal`], [`store`] and [`recovery`] (persistent state),
//! [`archive`] and [`commands`] (reading logs back), [`spare`] (yielding to the application). [`app`] connects
//! them.

pub mod app;
pub mod config;

pub mod digest;
pub mod disk;
pub mod generation;
pub mod pattern;
pub mod prefix;
pub mod tail;

pub mod journal;
pub mod object;
pub mod redaction;
pub mod save;
pub mod store;

pub mod archive;
pub mod commands;
mod container;
pub mod recovery;
mod times;

mod metrics;
pub mod spare;

#[cfg(test)]
mod simulation;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "log-sidecar",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "sidecar",
    about: "Saves log files from a shared volume to object storage, each line once",
    probe_port: 9641,
    admin_port: 9642,
};
