//! The management interface every image is built on.
//!
//! An image registers its health checks, counters and hooks. This crate provides everything an operator uses: flags and
//! environment variables, logging, signals, probes, the admin interface and the shutdown sequence. It runs on its own
//! OS thread with its own runtime, so that it can still report a failure when the image's runtime hangs.
//!
//! This crate only connects the parts, and re-exports them, so that an image needs one dependency. The parts are the
//! crates [`settings`], `telemetry`, `http-server`, [`lifecycle`], `operator-tools` and `resource-limits`.
//!
//! Read [`command`] and [`load`] first (the command line), then [`main`] (the entry point), [`Builder`] (starts the
//! management thread) and [`Handle`]. Logic that belongs to a single image has no place in any of these crates.

#![forbid(unsafe_code)]

mod command_line;
pub mod commit;
pub mod docs;
mod program;
mod runtime;
mod usual_file;

pub use command_line::{
    ImageArgs, Invocation, Loaded, SharedArgs, Subcommand, command, help, load, load_with_ctl,
};
pub use program::main;
pub use runtime::{Builder, Handle, StartError, metrics};
pub use usual_file::UsualFile;

pub use http_server::page::Chart;
pub use http_server::security::{Stranger, bearer, refuse_browsers};
pub use http_server::{
    AdminCall, Endpoint, LargeResponses, Listener, Peer, Problem, Scope, Slot, calls, escape_html,
    listener, page, serve_connection, serve_peer, serve_requests,
};
pub use lifecycle::driver::CLEANUP_TIME;
pub use lifecycle::{
    self, Critical, Drain, ExitReason, Heartbeat, Load, PodReadiness, ReloadOn, Reloaded,
    RestoreInterrupted, SaveTime, SavedState, Signal, State, Unhealthy, verify_saved_state,
};
pub use operator_tools::api::RELOAD;
pub use operator_tools::command_output::COMMAND_OUTPUT;
pub use operator_tools::inspect::{HELPER_ARGUMENT, was_helper};
pub use operator_tools::{
    API_VERSION, Wrapped, ctl, facts, healthcheck, outcomes, pod, pod_page, progress, published,
    volumes,
};
pub use processes::{machine_memory_bytes, memory_bytes};
pub use resource_limits::{blocking, huge_pages};
pub use settings::{
    self, ConfigError, Effective, Environment, FileSettings, Image, LoadError, Location, Secret,
    WatchedFile, bytes, duration, ensure_writable, file_in_place_of_dir, for_tests,
    needs_restart_on_change, read_text, reload_on_change, secret, yaml_settings,
};
pub use telemetry::metrics::ImageMetrics;
pub use telemetry::{
    Families, Latency, LoggedReasons, Metric, NamedMutex, Number, Traffic, TrafficKind,
    TrafficSource, logging, rfc3339, traffic,
};
