//! Manages the lifecycle of a process, from startup to graceful shutdown, and tracks its health.
//!
//! Read `sequence` first, the state machine without I/O. [`Lifecycle`] shares it between threads, and [`driver`]
//! carries out its steps. [`Health`] computes the results of the probes from heartbeats and health checks. [`signals`]
//! and [`network_loss`] can trigger an exit. [`Reloader`] applies a new configuration, and [`StateStore`]
//! saves the state of the image.

#![forbid(unsafe_code)]

mod control;
pub mod driver;
mod sequence;
pub mod termination;

mod health;
pub mod network_loss;
mod probes;
pub mod signals;

mod reload;
mod saved_state;

pub use control::{Lifecycle, LifecycleReport, NamedRequests};
pub use health::{Check, CheckFuture, CheckReport, Critical, Heartbeat, Unhealthy, moment};
pub use probes::{Health, PodReadiness, ReadinessReport};
pub use reload::{CONFIGURATION_CHECK, ReloadOn, Reloaded, Reloader};
pub use saved_state::{
    RestoreInterrupted, SavedState, StateFileReport, StateReport, StateStore, verify_saved_state,
};
pub use sequence::{Applied, Conflict, Drain, ExitReason, Load, Plan, Request, SaveTime, State};
pub use signals::{Signal, SignalActions};
