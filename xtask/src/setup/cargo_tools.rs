//! Installs cargo subcommands. Compiling one takes longer than all tests, so a prebuilt binary from conda-forge is
//! preferred. Debian 12 has no such packages.

use anyhow::Result;

use super::conda;
use crate::process::{cargo, cargo_home, output_of, run as run_command};

/// A program `cargo-NAME`, which has the same name on conda-forge and on crates.io.
pub(super) struct CargoTool {
    name: &'static str,
    /// The version to install: the newest that was tested from conda-forge, because compiling takes minutes.
    version: &'static str,
    /// Arguments of cargo that succeed if the machine has a suitable version already.
    trial: &'static [&'static str],
}

pub(super) const NEXTEST: CargoTool = CargoTool {
    name: "nextest",
    version: "0.9.132",
    trial: &["nextest", "show-config", "version"],
};

pub(super) const DENY: CargoTool = CargoTool {
    name: "deny",
    version: "0.19.0",
    trial: &["deny", "--version"],
};

impl CargoTool {
    /// Installs the tool, unless cargo finds it.
    pub(super) fn install(&self) -> Result<()> {
        let program = self.program();
        let Err(rejection) = self.check() else {
            println!("setup: found {program}");
            return Ok(());
        };

        println!("setup: installing {program}, because {rejection:#}");
        match self.download() {
            Ok(()) => return Ok(()),
            Err(error) => {
                println!("setup: compiling {program}, which takes several minutes: {error:#}")
            }
        }
        let package = format!("{program}@{}", self.version);
        // Without --force, cargo would not replace a link to a download that was deleted.
        run_command(&mut cargo(&["install", "--locked", "--force", &package]))
    }

    fn program(&self) -> String {
        format!("cargo-{}", self.name)
    }

    fn check(&self) -> Result<()> {
        // Cargo also finds its commands in its own directory, which may be missing in `PATH`.
        output_of(env!("CARGO"), self.trial).map(drop)
    }

    /// Installs the prebuilt binary into the cache, and links it where cargo looks for subcommands.
    fn download(&self) -> Result<()> {
        conda::install(&self.program(), self.version, &cargo_home().join("bin"))?;
        self.check()
    }
}
