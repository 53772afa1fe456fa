//! Every image handles ten times its usual input under the memory limit of its Compose fragment, and is not killed.
//!
//! The usual input is that of the benchmarks in `docs/benchmarks.md`. These tests need optimised images, so
//! `cargo xtask soak` runs them, and the nextest profile `e2e` leaves them out.

mod ambassador_proxy;
mod container_init;
mod leader_elector;
mod log_sidecar;
mod memory;
mod metrics_adapter;
mod project;
mod scatter_gather;
mod workqueue_worker;

use std::thread;
use std::time::Duration;

use anyhow::Result;

/// Longest wait until an image has handled its input.
const DONE_WITHIN: Duration = Duration::from_secs(180);

/// Runs `count` clients at the same time. Each gets its number.
fn at_once<T: Send>(count: usize, client: impl Fn(usize) -> Result<T> + Sync) -> Result<Vec<T>> {
    let client = &client;
    thread::scope(|scope| {
        let start = |number| scope.spawn(move || client(number));
        let threads: Vec<_> = (0..count).map(start).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("a client does not panic"))
            .collect()
    })
}
