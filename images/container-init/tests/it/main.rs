//! Tests container-init from outside, with the built binary.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]
mod differences;
mod exit_codes;
mod health;
mod hooks;
mod inits;
mod logs;
mod management;
mod metrics;
mod orphans;
mod pause;
mod replaced;
mod restart;
mod sidecar;
mod signals;
mod stop;
mod terminal;
mod threads;
mod wrapped;
