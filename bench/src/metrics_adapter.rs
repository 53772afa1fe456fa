//! Compares `metrics-adapter` with `statsd_exporter` and collectd for statsd, and with the agent of
//! `jmx_exporter` for JMX.
//!
//! In reading order: `programs` starts the programs and reads their metrics, `socket` reads what the
//! kernel dropped, `blast` generates load, and `java` starts a JVM with beans. The groups of
//! measurements are `steady` (statsd at a fixed rate), `statsd` (bursts), `memory` (many series),
//! `otlp` (OpenTelemetry), `jmx` (beans) and `everyday` (regex mappings and exponential histograms).

mod blast;
mod everyday;
mod java;
mod jmx;
mod memory;
mod merging;
mod otlp;
mod programs;
mod socket;
mod statsd;
mod steady;

use crate::Image;

const COLLECTD: &str = "collectd";

pub(crate) const IMAGE: Image = Image {
    name: "metrics-adapter",
    peer: (COLLECTD, "collectd"),
    programs: &[
        ("collectd", "-h"),
        ("java", "-version"),
        ("javac", ""),
        ("prometheus", "--version"),
    ],
    packages: &[],
    pinned: true,
    ordinary: "statsd lines per CPU second: counters, one per datagram",
    method: "statsd lines arrive over UDP on loopback: at a steady rate beside statsd_exporter, and \
             in bursts beside collectd. Every JMX figure includes the application's JVM, in which \
             jmx_exporter runs as an agent.",
    groups: &[
        ("steady", steady::run),
        ("statsd", statsd::run),
        ("memory", memory::run),
        ("otlp", otlp::run),
        ("jmx", jmx::run),
        ("merging", merging::run),
        ("everyday", everyday::run),
    ],
    soak: None,
};
