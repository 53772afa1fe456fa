//! Runs the life of a process, from its start to its graceful shutdown, and judges its health meanwhile.
//!
//! Read `sequence` first, the state machine without I/O. [`Lifecycle`] shares it between threads, and [`driver`]
//! carries out its steps. [`Health`] answers the probes from heartbeats and health checks. [`signals`], [`Watchdog`]
//! and [`network_loss`] can end the process. [`Reloader`] applies a new configuration, and [`StateStore`] saves the
//! state of the image.

#![forbid(unsafe_code)]

mod control;
pub mod driver;
mod sequence;
pub mod termination;

mod health;
pub mod network_loss;
mod probes;
pub mod signals;
mod watchdog;

mod reload;
mod saved_state;

pub use control::{Lifecycle, LifecycleReport, NamedRequests};
pub use health::{Check, CheckFuture, CheckReport, Critical, Heartbeat, moment};
pub use probes::{Health, PodReadiness, ReadinessReport};
pub use reload::{ReloadOn, Reloaded, Reloader};
pub use saved_state::{
    RestoreInterrupted, SavedState, StateFileReport, StateReport, StateStore, verify_saved_state,
};
pub use sequence::{Applied, Conflict, Drain, ExitReason, Load, Plan, Request, SaveTime, State};
pub use signals::{Signal, SignalActions};
pub use watchdog::Watchdog;
