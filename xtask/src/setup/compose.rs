//! Installs Compose as a plug-in of the Docker client. Debian 12 has only version 1.29, which cannot run the recipes.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};
use e2e::compose::versions::{self, NEWEST, TESTED};

use super::{apt, conda, on_path, packages};

/// Installs Compose, unless the machine has a version that loads the recipes.
pub(super) fn install() -> Result<()> {
    let Err(rejection) = versions::check_installed() else {
        println!("setup: found docker compose");
        return Ok(());
    };

    let installed = if on_path("micromamba") || apt::is_debian_12() {
        conda::install("docker-compose", NEWEST, &plugin_dir()?)
    } else {
        apt::install(&[packages::COMPOSE])
    };
    installed
        .map_err(|error| anyhow!("{rejection:#}; Compose could not be installed: {error:#}"))?;
    versions::check_installed()?;
    println!("setup: installed Compose, because {rejection:#}");
    Ok(())
}

/// Installs the versions with which a test loads the recipes.
pub(super) fn install_tested_versions() {
    for version in TESTED {
        let package = format!("docker-compose={version}");
        if !versions::program(version).exists()
            && let Err(error) = conda::create(&versions::prefix(version), &[&package])
        {
            println!(
                "setup: Compose {version} is missing, so the recipes are not loaded with it: {error:#}"
            );
        }
    }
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
