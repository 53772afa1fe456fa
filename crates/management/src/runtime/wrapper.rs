//! Lets an image run another program and report that program's health and metrics, as container-init does.

use std::sync::Arc;
use std::time::SystemTime;

use lifecycle::{Signal, driver};
use operator_tools::Wrapped;
use serde_json::json;
use settings::Image;
use tokio::runtime;
use tokio::sync::mpsc;

use super::{Builder, Handle, StartError};
use crate::SharedArgs;

impl Builder {
    /// Does the same as [`Builder::new`] for an image that runs another program. The image keeps all signals blocked
    /// and passes on those that request a shutdown. If a default port is taken, the interface takes a free one,
    /// because the program matters more.
    ///
    /// # Errors
    /// As [`Builder::new`].
    pub fn wrapper(
        image: Image,
        shared: &SharedArgs,
        signals: mpsc::UnboundedReceiver<Signal>,
    ) -> Result<Self, StartError> {
        let builder = Self::build(image, shared, super::Role::Wrapper)?;
        builder.install_log();
        Ok(builder.signals(signals).any_port_if_taken())
    }

    /// Installs only the log, for a wrapper that runs without the interface, and logs the warnings about the
    /// configuration. All signals must be blocked, because the log has a thread.
    ///
    /// # Errors
    /// As [`Builder::new`].
    pub fn log_only(image: Image, shared: &SharedArgs) -> Result<(), StartError> {
        Self::build(image, shared, super::Role::Wrapper)?.install_log();
        Ok(())
    }
}

impl Handle {
    /// Names the program that this image stands for. Only the first call has an effect.
    pub fn set_wrapped(&self, program: Arc<dyn Wrapped>) {
        self.parts.api.wrapped.set(program);
    }

    /// Makes `/startupz` pass, although the process may not be ready yet.
    pub fn set_started(&self) {
        self.parts.api.health.set_started();
    }

    /// Sets the reason that `/readyz` shows until [`Handle::set_ready`] declares the process ready.
    pub fn explain_not_ready(&self, reason: String) {
        self.parts.api.health.explain_not_ready(reason);
    }

    /// Sets the exit code for the case that `main` does not return in time after a shutdown.
    pub fn set_exit_code(&self, exit_code: u8) {
        self.parts.api.lifecycle.set_exit_code(exit_code);
    }

    /// Saves the state before the process exits. Returns whether that has succeeded; the log and the termination
    /// message give the reason of a failure.
    pub async fn save_state(&self) -> bool {
        driver::save_before_exit(&self.parts.api.lifecycle, &self.parts.api.store).await
    }

    /// Whether the shutdown has no time limit of its own, because a stop signal has begun it and `--grace` is not set.
    #[must_use]
    pub fn outlasts_grace(&self) -> bool {
        self.parts.api.lifecycle.outlasts_grace()
    }

    /// Whether a shutdown has begun.
    #[must_use]
    pub fn is_shutting_down(&self) -> bool {
        self.parts.api.lifecycle.is_ending()
    }

    /// The runtime of the management thread, for an image that has no runtime of its own. Its tasks must not block.
    #[must_use]
    pub fn runtime(&self) -> &runtime::Handle {
        &self.runtime
    }

    /// Adds a line of the program's output to `/mgmt/v1/logs`. `stream` is `stdout` or `stderr`. The line is not
    /// written to the standard error of this process.
    pub fn add_output_line(&self, time: SystemTime, stream: &str, text: &str) {
        let line = json!({"timestamp": telemetry::rfc3339(time), "level": "INFO", "target": stream, "message": text});
        self.parts.logs.ring.add(
            tracing::Level::INFO,
            stream.into(),
            line.to_string().as_bytes(),
        );
    }
}
