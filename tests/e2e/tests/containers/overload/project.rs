//! A Compose project in a temporary directory, whose containers cannot swap.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use e2e::compose::Compose;
use e2e::docker::{docker, inspect};
use tempfile::TempDir;

use super::memory;

pub(super) struct Project {
    pub(super) compose: Compose,
    directory: TempDir,
}

impl Project {
    /// Writes the Compose file and further files. In the Compose file, `recipes/` is the repository's `compose/`.
    pub(super) fn new(compose_file: &str, files: &[(&str, &str)]) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let path = directory.path();
        fs::set_permissions(path, Permissions::from_mode(0o755))?;
        symlink(e2e::root().join("compose"), path.join("recipes"))?;
        fs::write(path.join("compose.yml"), compose_file)?;
        for (name, content) in files {
            fs::write(path.join(name), content)?;
        }

        let compose = Compose::of_file(&path.join("compose.yml"), "overload")?;
        Ok(Self { compose, directory })
    }

    pub(super) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts the containers and runs `load`. Then checks the memory of these services, even if `load` has failed.
    pub(super) fn run(&self, services: &[&str], load: impl FnOnce() -> Result<()>) -> Result<()> {
        self.compose.run(&["up", "--no-start", "--no-build"])?;
        for service in services {
            // By default, Docker allows as much swap as memory. This option limits the sum of both.
            let container = self.compose.container(service)?;
            let limit = inspect(&container, "{{.HostConfig.Memory}}")?;
            docker(&["update", "--memory-swap", &limit, &container])?;
        }

        let outcome = self.start().and_then(|()| load());
        for service in services {
            memory::check(service, &self.compose.container(service)?)
                .with_context(|| format!("the load ended with {outcome:?}"))?;
        }
        outcome.inspect_err(|_| println!("{}", self.compose.logs()))
    }

    fn start(&self) -> Result<()> {
        self.compose.up(&[])?;
        self.compose.wait_healthy()
    }
}
