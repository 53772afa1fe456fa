//! Runs any program under an init process, and gives it the management interface.
//!
//! Read `config` first, then [`app`], then `supervisor`. The main thread runs the supervisor, which passes on signals,
//! reaps children and stops the program. It needs no other thread, so the program is served even if the interface
//! hangs.

pub mod app;
mod commands;
mod config;
mod ctl;
mod environment;
mod forward;
mod hook;
mod invalid_value;
mod limits;
mod log_file;
mod metrics;
mod output;
mod probe;
mod process_tree;
mod program;
mod scratch;
mod search;
mod signal;
mod spawn;
mod supervisor;
mod terminal;
mod trampoline;

use management::Image;

/// Name, version and ports of this image.
pub const IMAGE: Image = Image {
    name: "container-init",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "single-container management",
    about: "An init process for any program, with health checks, metrics and graceful shutdown",
    probe_port: 9671,
    admin_port: 9672,
};

/// Reports a problem in the log, or on standard error if there is no log because the interface is off.
fn warn(message: &str) {
    if tracing::dispatcher::has_been_set() {
        tracing::warn!("{message}");
    } else {
        print_message(message);
    }
}

/// Does the same as [`warn`] for a failure that the quietest level of the log must show too.
fn error(message: &str) {
    if tracing::dispatcher::has_been_set() {
        tracing::error!("{message}");
    } else {
        print_message(message);
    }
}

fn print_message(message: &str) {
    management::logging::print_line(&format!("container-init: {message}\n"));
}
