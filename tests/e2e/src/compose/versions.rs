//! The versions of Compose that the recipes support.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::docker::docker;
use crate::root;

/// The version that `cargo xtask setup` installs for Docker.
pub const NEWEST: &str = "5.5.1";
/// The versions of Debian 13 and of GitHub's runner, and the newest one.
pub const TESTED: [&str; 3] = ["2.26.1", "2.38.2", NEWEST];

/// Where `cargo xtask setup` installs one of the [`TESTED`] versions.
#[must_use]
pub fn prefix(version: &str) -> PathBuf {
    testing::cache_dir().join(format!("compose-{version}"))
}

/// The program in [`prefix`].
#[must_use]
pub fn program(version: &str) -> PathBuf {
    prefix(version).join("bin/docker-compose")
}

/// Checks that this machine's `docker compose` can load the recipes.
///
/// # Errors
/// Compose is missing, or rejects a recipe. The message has its own error.
pub fn check_installed() -> Result<()> {
    let version = docker(&["compose", "version"])
        .context("`docker compose` does not work (see https://docs.docker.com/compose/install/)")?;
    // Some builds do not know their version number. This recipe needs the newest features.
    let recipe = root().join("compose/workqueue-redis.yml");
    docker(&[
        "compose",
        "-f",
        &recipe.to_string_lossy(),
        "config",
        "--quiet",
    ])
    .with_context(|| {
        format!(
            "{version} rejects a recipe that loads with {} and later",
            TESTED[0]
        )
    })?;
    Ok(())
}
