//! Tools for tests of a built program: processes, ports, an HTTP client and server, a faulty
//! network, waiting and random numbers. Also contains the tests that every image must pass.
//!
//! This crate depends on no image. Each image describes itself to [`mod@conformance`] in its file
//! `tests/it/management.rs`, and so gets every shared test that is added later.

pub mod baseline;
pub mod binaries;
pub mod cache;
pub mod child;
pub mod chromium;
pub mod config_errors;
pub mod config_map;
pub mod conformance;
pub mod dns;
pub mod file_system;
pub mod freeze;
pub mod http;
pub mod huge_pages;
pub mod java;
pub mod limits;
pub mod needs;
pub mod networks;
pub mod port;
pub mod process_tree;
pub mod promtool;
pub mod proxy;
pub mod python;
pub mod readme;
pub mod redis;
pub mod released;
pub mod rng;
mod script;
pub mod seaweed;
pub mod server;
mod signals;
pub mod skip;
pub mod transcript;
pub mod users;
pub mod verdict;
pub mod wait;

pub use child::Child;
pub use nix::sys::signal::Signal;
pub use port::{free_address, free_port, free_ports};
pub use rng::Rng;

/// The directory for tools that are downloaded once for a user, such as Python packages. `cargo clean` leaves it alone.
///
/// # Panics
/// The user has no home directory.
#[must_use]
pub fn cache_dir() -> std::path::PathBuf {
    let caches = match std::env::var_os("XDG_CACHE_HOME") {
        Some(dir) if !dir.is_empty() => dir.into(),
        _ => std::env::home_dir().unwrap().join(".cache"),
    };
    caches.join("container-patterns")
}

/// The root directory of the repository.
fn repository() -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
