//! Tools for tests of a built program: processes, ports, an HTTP client and server, a faulty
//! network, waiting and random numbers. Also contains the tests that every image must pass.
//!
//! This crate depends on no image. Each image describes itself to [`mod@conformance`] in its file
//! `tests/it/management.rs`, and so gets every shared test that is added later.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]
#![expect(clippy::print_stdout, reason = "a test prints what replays it")]

pub mod cache;
pub mod child;
pub mod chromium;
pub mod conformance;
pub mod dns;
pub mod freeze;
pub mod http;
pub mod offered;
pub mod port;
pub mod promtool;
pub mod proxy;
pub mod python;
pub mod readme;
pub mod redis;
pub mod released;
pub mod rng;
pub mod seaweed;
pub mod server;
mod signals;
pub mod wait;

pub use child::Child;
pub use nix::sys::signal::Signal;
pub use port::{free_address, free_port, free_ports};
pub use rng::Rng;

/// Whether a test must fail if the machine lacks something that it needs. This is so in continuous
/// integration (`CI=true`). Elsewhere such a test is skipped.
#[must_use]
pub fn strict() -> bool {
    #[expect(
        clippy::disallowed_methods,
        reason = "this variable decides whether a skipped test is an error"
    )]
    let ci = std::env::var("CI");
    ci.is_ok_and(|value| value == "true")
}
