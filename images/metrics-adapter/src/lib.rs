//! Converts statsd, Graphite, OTLP, JMX, Jolokia and JSON metrics to the Prometheus format.
//!
//! *Push* inputs (statsd, Graphite) are read by one thread in [`ingest`]. The crate `statsd` parses, maps and
//! aggregates their lines. `otlp_server` adds OpenTelemetry metrics to the same series, through the crate `otlp`.
//! *Pull* inputs are read on each scrape by [`pull`], through [`collector`] (JMX), [`jolokia`]
//! or [`json`]. The crate `jmx-rules` or a statsd mapping converts their values, and only the last good result is kept.
//! [`web`] serves both kinds, encoded by the crate `exposition`.
//!
//! Start reading at [`config`], and then at [`app`], which wires everything together.

#![expect(missing_docs, reason = "items are public only for this image's tests")]

pub mod app;
pub mod config;

pub mod ingest;
mod otlp_server;

pub mod collector;

mod http_source;
pub mod jolokia;
pub mod json;
mod memory;
mod prometheus;
pub mod pull;
pub mod scrape;
pub mod scrape_failure;

mod auth;
pub mod explain;
mod scrapers;
mod state;
mod watched_rules;
pub mod web;

pub mod metrics;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "metrics-adapter",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "adapter",
    about: "Exports statsd, OTLP, JMX, Graphite, Jolokia and JSON to Prometheus, and merges /metrics endpoints",
    probe_port: 9631,
    admin_port: 9632,
};
