//! Compares `ambassador-proxy` with nutcracker.
//!
//! In reading order: `servers` starts the servers and the proxies in front of them, and `workload`
//! has the requests with their exact replies. The groups of measurements are `rates` (CPU per
//! request, throughput, scaling over workers), `latency` (at equal load), `memory`, `reach` (a
//! cluster, TLS and Sentinel, which `deployments` starts) and `waiting` (wake-ups at rest, blocked
//! and subscribed clients). `soak` and `management` run on their own.

mod deployments;
mod latency;
pub(crate) mod management;
mod memory;
mod rates;
mod reach;
mod servers;
mod soak;
mod waiting;
mod workload;

use crate::Image;

/// Number of clients in every workload.
const CLIENTS: usize = 50;
/// How many times each workload is measured with each proxy.
const ROUNDS: usize = 3;

pub(crate) const IMAGE: Image = Image {
    name: "ambassador-proxy",
    binary: "ambassador-proxy",
    peers: "nutcracker",
    peer: "nutcracker",
    programs: &[
        ("nutcracker", "-V"),
        ("redis-server", "--version"),
        ("memcached", "-V"),
        ("haproxy", "-v"),
        ("stunnel", ""),
    ],
    pinned: true,
    method: "one thread runs 50 clients on loopback and compares every reply byte by byte; each \
             workload is measured 3 times for 5 s with each proxy in turn; figures are medians, \
             with the spread in parentheses (highest minus lowest, in % of the median)",
    groups: &[
        ("cpu", rates::cpu),
        ("throughput", rates::throughput),
        ("latency", latency::run),
        ("memory", memory::run),
        ("cluster", reach::cluster),
        ("tls", reach::tls),
        ("sentinel", reach::sentinel),
        ("rest", waiting::rest),
        ("waiting", waiting::memory),
        // Last, because on a machine with few cores it undoes the assignment of cores.
        ("scaling", rates::scaling),
    ],
    soak: Some(soak::run),
};
