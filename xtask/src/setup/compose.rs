//! Installs Compose as a plug-in of the Docker client. Debian 12 has only version 1.29, which cannot run the recipes.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::conda;

const VERSION: &str = "5.5.1";

/// Installs Compose, unless the machine has a version that is new enough.
pub(super) fn install() -> Result<()> {
    if e2e::compose::is_installed() {
        println!("setup: found docker compose");
        return Ok(());
    }

    println!("setup: docker compose is missing or too old");
    conda::install("docker-compose", VERSION, &plugin_dir()?).context(
        "`docker compose` 2.24 or later is missing; install it as https://docs.docker.com/compose/install/ says",
    )?;
    ensure!(
        e2e::compose::is_installed(),
        "Docker does not find the downloaded plug-in; try `docker compose version`"
    );
    Ok(())
}

/// The directory in which the Docker client of this user looks for plug-ins.
fn plugin_dir() -> Result<PathBuf> {
    let settings = match std::env::var_os("DOCKER_CONFIG") {
        Some(dir) => dir.into(),
        None => std::env::home_dir()
            .context("cannot find Docker's plug-in directory; set HOME or DOCKER_CONFIG")?
            .join(".docker"),
    };
    Ok(settings.join("cli-plugins"))
}
