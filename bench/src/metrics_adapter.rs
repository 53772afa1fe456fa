//! Compares `metrics-adapter` with collectd for statsd, and with the JDK's own client for JMX.
//!
//! In reading order: `programs` starts metrics-adapter and collectd and reads their metrics,
//! `socket` reads what the kernel dropped, `blast` generates load, and `java` starts a JVM with
//! beans and the JDK's client. The groups of measurements are `statsd` (lines per second), `memory`
//! (many series) and `jmx` (beans).

mod blast;
mod java;
mod jmx;
mod memory;
mod programs;
mod socket;
mod statsd;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "metrics-adapter",
    peer: ("collectd", "collectd"),
    programs: &[("collectd", "-h"), ("java", "-version"), ("javac", "")],
    packages: &[],
    pinned: true,
    ordinary: "statsd lines per CPU second: counters, one per datagram",
    method: "The peers stand in for the two exporters: collectd reads statsd, and a small Java \
             program with the JDK's client reads 2,000 beans over JMX. Each program has one core. \
             The statsd lines arrive over UDP on loopback, and update 100 series in random order \
             unless stated otherwise.",
    size_goal: 10.0,
    groups: &[
        ("statsd", statsd::run),
        ("memory", memory::run),
        ("jmx", jmx::run),
    ],
    soak: None,
};
