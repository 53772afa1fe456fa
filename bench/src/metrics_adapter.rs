//! Compares `metrics-adapter` with collectd for statsd, and with the JDK's own client for JMX.
//!
//! In reading order: `programs` starts metrics-adapter and collectd and reads their metrics,
//! `socket` reads what the kernel dropped, `blast` generates load, and `java` starts a JVM with
//! beans and the JDK's client. The groups of measurements are `statsd` (lines per second), `memory`
//! (many series), `scrape` (a large page), `jmx` (beans) and `footprint` (size and start).

mod blast;
mod footprint;
mod java;
mod jmx;
mod memory;
mod programs;
mod scrape;
mod socket;
mod statsd;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "metrics-adapter",
    binary: "metrics-adapter",
    peers: "collectd and the JDK's client",
    peer: "collectd",
    programs: &[("collectd", "-h"), ("java", "-version"), ("javac", "")],
    pinned: true,
    method: "everything runs on loopback; CPU is the user and system time of all threads of the \
             program under test; the number of dropped datagrams is read from /proc/net/udp; \
             figures are medians, with the spread in parentheses (highest minus lowest, in % of \
             the median)",
    groups: &[
        ("statsd", statsd::run),
        ("memory", memory::run),
        ("scrape", scrape::run),
        ("jmx", jmx::run),
        ("footprint", footprint::run),
    ],
    soak: None,
};
