//! Shows all our processes that share a network namespace, as those of a pod do.
//!
//! `announcement` finds them, `overview` collects their levels and findings, and `view` shows the web UI of one of them
//! read-only. `memory` and `members` remember the processes that have crashed.
//!
//! Every program in the pod can announce itself, so neither an announcement nor a response is trusted.

mod announcement;
mod members;
pub mod memory;
pub(crate) mod overview;
pub(crate) mod view;

pub use announcement::{announce, find};

/// The admin addresses of the processes that have crashed.
pub async fn crashed() -> Vec<std::net::SocketAddr> {
    let absent = tokio::task::spawn_blocking(memory::query)
        .await
        .ok()
        .and_then(Result::ok);
    absent
        .unwrap_or_default()
        .into_keys()
        .filter_map(|member| member.admin)
        .collect()
}
