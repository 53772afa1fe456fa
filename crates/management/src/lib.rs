//! The management interface every image is built on.
//!
//! An image registers its health checks, counters and hooks. This crate provides everything an operator uses: flags and
//! environment variables, logging, signals, probes, the admin interface and the shutdown sequence. It runs on its own
//! OS thread with its own runtime, so that it can still report a failure when the image's runtime hangs.
//!
//! Read the modules in this order: [`settings`] (the configuration), [`program`] (the entry point for `main`),
//! [`runtime`] (starts the management thread), [`lifecycle`] (the state machine), then `api` (the HTTP endpoints). All
//! configuration comes through [`settings`]. Logic that belongs to a single image has no place in this crate.

#![forbid(unsafe_code)]

pub mod ctl;
pub mod program;
mod progress;
pub mod reload;
pub mod settings;

pub mod bytes;
pub mod duration;
pub mod secret;

mod core;
mod exchange;
pub mod runtime;

pub mod health;
pub mod lifecycle;
pub mod listener;
mod reasons;
pub mod replicate;
mod saved_state;
pub mod signals;
mod supervisor;
pub mod traffic;

mod inspect;
mod locks;
pub mod logging;
mod metrics;
mod network_loss;
mod pages;

mod api;
pub mod calls;
mod html;
mod login;
pub mod page;
mod problem;
mod request_line;
mod security;
mod server;
mod token;

pub mod docs;
mod files;
pub mod healthcheck;
mod memory_limit;
mod published;
mod timestamp;

pub use calls::{AdminCall, Endpoint};
pub use files::{ensure_writable, file_in_place_of_folder, read_text};
pub use health::{Critical, Heartbeat, lock};
pub use html::escape_html;
pub use inspect::helper::NAME as HELPER_ARGUMENT;
pub use inspect::was_helper;
pub use lifecycle::{Drain, ExitReason, Load, SaveTime, State};
pub use listener::{Listener, Slot};
pub use locks::NamedMutex;
pub use memory_limit::memory_bytes;
pub use metrics::{Families, Metric, Number, metrics};
pub use page::Chart;
pub use pages::Pages;
pub use problem::Problem;
pub use program::main;
pub use progress::Progress;
pub use reasons::LoggedReasons;
pub use reload::{RELOAD, ReloadOn, Reloaded};
pub use runtime::{Builder, Handle, StartError, Wrapped};
pub use saved_state::{RestoreInterrupted, SavedState, verify_saved_state};
pub use secret::Secret;
pub use security::{bearer, refuse_browsers};
pub use server::{serve_connection, serve_requests};
pub use settings::{
    ConfigError, Effective, Environment, FileSettings, Invocation, LoadError, Loaded, Location,
    SharedArgs, Subcommand, command, load, yaml_settings,
};
pub use signals::Signal;
pub use timestamp::rfc3339;
pub use token::Scope;
pub use traffic::{Traffic, TrafficKind, TrafficSource};

/// The version of the management contract, shown in `/mgmt/v1/info`.
pub const API_VERSION: &str = "1.0";

/// The constants of an image.
#[derive(Clone, Copy, Debug)]
pub struct Image {
    /// The name of the folder, crate, binary and image. In upper case, it is the prefix of the environment variables.
    pub name: &'static str,
    /// The version of the image, usually `env!("CARGO_PKG_VERSION")`.
    pub version: &'static str,
    /// The design pattern from the paper that the image implements.
    pub pattern: &'static str,
    /// One sentence for `--help` and `/mgmt/v1/info`.
    pub about: &'static str,
    /// Default port of the open, read-only probe listener.
    pub probe_port: u16,
    /// Default port of the loopback admin listener.
    pub admin_port: u16,
}

impl Image {
    /// Returns the name of a flag's environment variable: `ambassador-proxy` and `probe-addr` give
    /// `AMBASSADOR_PROXY_PROBE_ADDR`.
    #[must_use]
    pub fn variable(&self, flag: &str) -> String {
        format!("{}{}", self.prefix(), upper(flag))
    }

    pub(crate) fn prefix(&self) -> String {
        format!("{}_", upper(self.name))
    }
}

fn upper(name: &str) -> String {
    name.replace('-', "_").to_ascii_uppercase()
}
