//! Starts the recipes of `compose/` and `kubernetes/`, uses them, breaks them and removes them again.
//!
//! The end-to-end tests in `tests/` and `cargo xtask demo` are both built on this library. It
//! does not build images: `cargo xtask images` does, and `cargo xtask e2e` runs that first.

pub mod compose;
pub mod container_init;
pub mod docker;
pub mod document_search;
pub mod first_example;
pub mod fleet;
pub mod guide;
pub mod helm;
pub mod kubernetes;
pub mod leader_election;
pub mod log_saver;
pub mod main_containers;
pub mod metrics;
pub mod observer;
mod published;
mod response;
pub mod scatter_gather;
pub mod sharded_cache;
pub mod wait;
pub mod workqueue;
pub mod workqueue_redis;

use std::path::{Path, PathBuf};

/// Begins the line in which a test of a routine operation says what it expects. xtask prints these lines as a table.
pub const ROUTINE_MARK: &str = "routine operation: ";

/// The root directory of the workspace in which this crate was compiled.
#[must_use]
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("the crate is two directories below the root")
        .to_path_buf()
}

/// The directory from which the images under test were built: `TEST_BINARIES`, or else `dist/`.
#[must_use]
pub fn binaries() -> PathBuf {
    testing::binaries::other_binaries().unwrap_or_else(|| root().join("dist"))
}
