//! Collects the metrics of applications that do not know Prometheus, and shows them on one page.
//!
//! Two kinds of input meet in the crate `exposition`. What is *pushed* (statsd, Graphite) is read by
//! one thread ([`ingest`]), and understood, named and kept by the crate `statsd`. What is *pulled* (JMX,
//! Jolokia, JSON) is asked for when a scrape comes in ([`pull`]) and turned into families by
//! [`jmx_rules`] or the mapping of `statsd`; nothing of it is kept but the last good answer.
//!
//! Reading order: [`config`] (what was asked for), [`ingest`] (pushed), [`collector`] (the beans of a JVM,
//! by the crate `jmx`), [`jmx_rules`] (beans to metrics), [`jolokia`], [`json`] and [`pull`] (pulled),
//! [`web`] (the page), [`explain`] (`check --explain`). [`app`] wires them.

#![expect(
    missing_docs,
    reason = "what is public is so for the tests of this image"
)]

pub mod app;
pub mod config;

pub mod ingest;

pub mod collector;

mod http_source;
pub mod jolokia;
pub mod json;
pub mod pull;
pub mod scrape;

mod auth;
pub mod explain;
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
    about: "Shows metrics from statsd, JMX and other sources on one page for Prometheus",
    probe_port: 9631,
    admin_port: 9632,
};
