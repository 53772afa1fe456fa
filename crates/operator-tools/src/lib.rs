//! Lets operators look into a running process and change it: the admin interface, its web UI, and the command `ctl`.
//!
//! Read `tools` first: each tool has one module with its admin calls, its commands of `ctl` and its section of the web
//! UI. [`api`] serves the calls, and [`ctl`] runs the commands. [`ConfigEndpoint`], [`shared_metrics`],
//! [`NetworkEndpoint`], [`inspect`] and [`replicate`] do the work behind the calls. [`published`] lets [`ctl`] and
//! [`healthcheck`] find the process.

#![forbid(unsafe_code)]

pub mod api;
pub mod command_output;
mod config_endpoint;
mod exposition;
mod fact_sources;
mod image_calls;
pub mod inspect;
mod last_verdict;
mod log_readers;
mod metrics_endpoint;
mod network_endpoint;
mod page;
mod parts;
pub mod pod;
pub mod pod_page;
mod probes;
mod process_info;
pub mod replicate;
mod wrapped;

pub mod facts;
pub mod outcomes;
mod tools;
pub mod verdict;
pub mod volumes;

mod client;
pub mod ctl;
pub mod healthcheck;
pub mod progress;
pub mod published;

pub use config_endpoint::ConfigEndpoint;
pub use exposition::shared_metrics;
pub use fact_sources::FactSources;
pub use metrics_endpoint::MetricsEndpoint;
pub use network_endpoint::NetworkEndpoint;
pub use process_info::{API_VERSION, ProcessInfo};
pub use wrapped::{Wrapped, WrappedProgram};
