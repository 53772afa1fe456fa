//! Runs tests on a real Kubernetes node.
//!
//! `cargo xtask kubernetes` starts one [`Node`] for all tests. Each test calls [`test()`], and gets a
//! [`Namespace`] of its own on that node.

mod namespace;
mod node;
mod pod;
mod workers;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use anyhow::Result;
use testing::skip::{self, Equipment};

pub use self::namespace::Namespace;
pub use self::node::{Node, Started};
pub use self::pod::Pod;
pub use self::workers::Workers;

/// An image that every node has, with busybox, bash, redis-server and redis-cli.
pub const TOOLS_IMAGE: &str = "cluster.local/tools:1";

/// Seconds for which CoreDNS caches names in most clusters. It also caches that a name does not exist.
pub const USUAL_DNS_CACHE: u32 = 30;

/// Time limit for every condition. Only a failing test reaches it.
const WITHIN: Duration = Duration::from_secs(180);
/// Pause between two checks of a condition.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Runs a test in a new namespace, or skips it if there is no node.
///
/// The calling thread moves into the network of the node. So the test, and the threads and programs that it
/// starts, reach the addresses of pods and Services. If the test fails, the events and logs of its pods are printed.
///
/// # Errors
/// The namespace cannot be created, or the test fails.
pub fn test(body: impl FnOnce(&Namespace) -> Result<()>) -> Result<()> {
    let Some(node) = Node::of_this_run() else {
        skip::for_lack_of(Equipment::KubernetesNode);
        return Ok(());
    };
    run_on(node, body)
}

/// Like [`test()`], on a cluster of its own with three worker nodes, which the test may break.
///
/// # Errors
/// The cluster cannot start, or the test fails.
pub fn test_with_workers(body: impl FnOnce(&Namespace, &Workers) -> Result<()>) -> Result<()> {
    if Node::of_this_run().is_none() {
        skip::for_lack_of(Equipment::KubernetesNode);
        return Ok(());
    }
    let cluster = Node::start(USUAL_DNS_CACHE)?;
    let workers = Workers::start(cluster.dir())?;
    run_on(cluster.node(), |namespace| body(namespace, &workers))
}

fn run_on(node: Node, body: impl FnOnce(&Namespace) -> Result<()>) -> Result<()> {
    node.enter_network()?;
    let namespace = Namespace::create(node)?;

    let outcome = catch_unwind(AssertUnwindSafe(|| body(&namespace)));
    if !matches!(outcome, Ok(Ok(()))) {
        namespace.print_events_and_logs();
    }
    namespace.delete();
    outcome.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Calls `condition` until it returns a value. `what` completes the error message "waited 180s for …".
///
/// An error of the condition counts as "not yet", because pods and their ports come and go.
///
/// # Errors
/// There is no value within three minutes. The message has the last error of the condition.
pub fn until<T>(what: &str, mut condition: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last_error = None;
    let result = crate::wait::until_every(CHECK_EVERY, what, WITHIN, || {
        Ok(condition().map_err(|error| last_error = Some(error)).ok())
    });
    result.map_err(|timeout| match last_error {
        Some(error) => error.context(timeout),
        None => timeout,
    })
}
