//! Installs and starts the Docker engine.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::{docker, wait};

use super::{apt, is_root, on_path, packages};
use crate::process::{command, run as run_command, succeeds};

/// Time limit for the Docker daemon to respond after its start.
const STARTS_WITHIN: Duration = Duration::from_secs(30);

/// Installs Docker, unless the machine has it or could not run it.
pub(super) fn install() -> Result<()> {
    ensure!(
        on_path("docker") || can_run_daemon(),
        "Docker is not installed, and this user lacks the privileges to run its daemon"
    );
    apt::install_service(packages::DOCKER)
}

/// Starts Docker if it is not running, as on a machine without systemd.
pub(super) fn start() -> Result<()> {
    let Err(error) = docker::docker(&["version"]) else {
        return Ok(());
    };
    if !on_path("dockerd") || !can_run_daemon() {
        return Err(error.context("cannot reach the Docker daemon"));
    }

    run_command(&mut command("service", &["docker", "start"]))
        .context("cannot start the Docker daemon")?;
    wait::until("the Docker engine", STARTS_WITHIN, || {
        Ok(docker::engine_is_reachable().then_some(()))
    })
}

/// Root in an unprivileged container may not create namespaces.
fn can_run_daemon() -> bool {
    is_root() && succeeds("unshare", &["--mount", "true"])
}
