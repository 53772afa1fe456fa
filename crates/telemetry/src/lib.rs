//! Records what a process does: its log, its metrics, its waits for locks and its network traffic.
//!
//! The modules [`logging`], [`metrics`], [`locks`] and [`traffic`] can be read in any order. This crate only collects;
//! the crate `operator-tools` serves the results.

#![forbid(unsafe_code)]

pub mod locks;
pub mod logging;
pub mod metrics;
mod reasons;
mod timestamp;
pub mod traffic;

pub use locks::NamedMutex;
pub use metrics::{Families, Latency, Metric, Number};
pub use reasons::LoggedReasons;
pub use timestamp::rfc3339;
pub use traffic::{Traffic, TrafficKind, TrafficSource};
