//! Runs the `docker` command.

use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::wait;

/// How long to try to pause a container that the kernel cannot freeze yet.
const FROZEN_WITHIN: Duration = Duration::from_secs(30);

/// A Docker engine. The default is the one that the `docker` command finds.
#[derive(Clone, Debug, Default)]
pub struct Engine {
    /// Address of another engine, such as `unix:///run/docker.sock`.
    host: Option<String>,
}

/// Whether a Docker engine is running and this user may use it.
#[must_use]
pub fn engine_is_reachable() -> bool {
    docker(&["version", "--format", "{{.Server.Version}}"]).is_ok()
}

/// Whether the Docker engine has an image of this name.
#[must_use]
pub fn has_image(name: &str) -> bool {
    docker(&["image", "inspect", "--format", "{{.Id}}", name]).is_ok()
}

/// Runs `docker` with these arguments and returns what it printed, without trailing white space.
///
/// # Errors
/// `docker` is not installed or fails. The message has what it printed on stderr.
pub fn docker(arguments: &[&str]) -> Result<String> {
    Engine::default().docker(arguments)
}

/// Runs `docker VERB CONTAINER`, where the verb is kill, start, restart, pause, unpause or stop.
///
/// # Errors
/// See [`docker`].
pub fn control(verb: &str, container: &str) -> Result<()> {
    wait::until(&format!("docker {verb}"), FROZEN_WITHIN, || {
        match docker(&[verb, container]) {
            // Docker waits a fifth of a second for the container to freeze. A container that has
            // used up its CPU limit may not run at all in that time, so it cannot be frozen.
            Err(error) if error.to_string().contains("unable to freeze") => Ok(None),
            result => result.map(|_| Some(())),
        }
    })
}

/// Address on the host at which a port of a container is published.
///
/// # Errors
/// The port is not published, or the container is not running.
pub fn published(container: &str, port: u16) -> Result<SocketAddr> {
    let lines = docker(&["port", container, &port.to_string()])?;
    let first = lines.lines().next().unwrap_or_default();
    first.parse().with_context(|| {
        format!("`docker port {container} {port}` printed {first:?} instead of an address")
    })
}

/// Reads a property of a container, selected by a Go template such as `{{.State.ExitCode}}`.
///
/// # Errors
/// See [`docker`].
pub fn inspect(container: &str, template: &str) -> Result<String> {
    Engine::default().inspect(container, template)
}

// === impl Engine ===

impl Engine {
    /// The engine at an address, such as `unix:///run/docker.sock`.
    #[must_use]
    pub fn at(host: String) -> Self {
        Self { host: Some(host) }
    }

    /// Runs `docker` with these arguments and returns what it printed, without trailing white space.
    ///
    /// # Errors
    /// See [`docker`].
    pub fn docker(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("docker");
        if let Some(host) = &self.host {
            command.args(["--host", host]);
        }
        output(command.args(arguments))
    }

    /// Reads a property of a container, selected by a Go template such as `{{.State.ExitCode}}`.
    ///
    /// # Errors
    /// See [`docker`].
    pub fn inspect(&self, container: &str, template: &str) -> Result<String> {
        self.docker(&["container", "inspect", "--format", template, container])
    }
}

/// Runs a command without input and returns its stdout, without trailing white space.
///
/// # Errors
/// The command cannot be started or fails. The message has what it printed on stderr.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let result = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot start {}", command.get_program().display()))?;
    if !result.status.success() {
        let stderr = String::from_utf8_lossy(&result.stderr);
        bail!("{command:?} failed ({}): {}", result.status, stderr.trim());
    }
    Ok(String::from_utf8_lossy(&result.stdout)
        .trim_end()
        .to_owned())
}
