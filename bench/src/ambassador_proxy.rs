//! Compares `ambassador-proxy` with twemproxy, whose program is called nutcracker, and with Envoy and HAProxy.
//!
//! In reading order: `servers` and `envoy` start the servers and the proxies in front of them, and
//! `workload` has the requests with their exact replies. The groups of measurements are `requests`
//! (CPU time and throughput), `unix_socket`, `latency`, `cluster`, `tls`, `passthrough`, `memory` and
//! `idle`. `soak` runs on its own.

mod cluster;
mod envoy;
mod idle;
mod latency;
mod memory;
mod passthrough;
mod requests;
mod servers;
mod soak;
mod unix_socket;
mod workload;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "ambassador-proxy",
    peer: ("twemproxy", "nutcracker"),
    programs: &[
        ("nutcracker", "-V"),
        ("redis-server", "--version"),
        ("memcached", "-V"),
        ("haproxy", "-v"),
        ("openssl", ""),
    ],
    packages: &[envoy::PACKAGE],
    pinned: true,
    ordinary: "CPU time per request: GET without pipelining",
    method: "Each proxy has one thread on a dedicated core, in front of two servers unless stated \
             otherwise. The load comes from 50 clients, which check every reply. They use TCP on \
             loopback unless the case names a Unix socket. \
             Added latency is relative to a direct connection, with one server. \
             Debian packages twemproxy as nutcracker.",
    groups: &[
        ("requests", requests::run),
        ("unix-socket", unix_socket::run),
        ("latency", latency::run),
        ("cluster", cluster::run),
        ("tls", cluster::run_with_tls),
        ("passthrough", passthrough::run),
        ("memory", memory::run),
        ("idle", idle::run),
    ],
    soak: Some(soak::run),
};
