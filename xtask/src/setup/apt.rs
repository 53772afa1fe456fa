//! Installs Debian packages with `apt-get`.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::is_root;
use super::packages::{Package, VALKEY};
use super::services::{self, Policy};
use crate::process::{command, run as run_command, succeeds};

const VERSION_FILE: &str = "/etc/debian_version";
const BACKPORTS_FILE: &str = "/etc/apt/sources.list.d/bookworm-backports.list";

/// Installs the missing packages for their programs alone: their services start neither now nor at the next boot.
///
/// # Errors
/// Some packages are still missing. The others have been installed.
pub(super) fn install(lists: &[&[Package]]) -> Result<()> {
    let enabled = services::enabled();
    let result = install_with(lists, "--no-install-recommends");
    for service in services::enabled().difference(&enabled) {
        services::disable(service);
    }
    result
}

/// Installs the missing packages with those that they recommend. Their services start at the next boot.
pub(super) fn install_service(packages: &[Package]) -> Result<()> {
    install_with(&[packages], "--install-recommends")
}

pub(super) fn is_debian_12() -> bool {
    std::fs::read_to_string(VERSION_FILE).is_ok_and(|version| version.starts_with("12."))
}

fn install_with(lists: &[&[Package]], recommends: &str) -> Result<()> {
    let mut names = missing(lists);
    if names.is_empty() {
        return Ok(());
    }
    let list = names.join(" ");
    ensure!(
        Path::new(VERSION_FILE).exists(),
        "packages are missing; their names in Debian are: {list}"
    );
    ensure!(
        is_root(),
        "packages are missing; run as root: apt-get install {list}"
    );

    if names.contains(&VALKEY.name) {
        add_backports()?;
    }
    // One unreachable source fails the update, although the other sources may have all packages.
    if let Err(error) = run_apt(&["update"]) {
        println!("setup: {error:#}");
    }

    let install = ["install", "--yes", "--no-remove", recommends];
    let can_install =
        |names: &[&str]| succeeds("apt-get", &[&install[..], &["--simulate"], names].concat());
    // apt installs nothing if a single package is unknown, or conflicts with an installed one.
    let mut conflicting = Vec::new();
    if !can_install(&names) {
        (names, conflicting) = names.iter().partition(|name| can_install(&[name]));
    }
    if !names.is_empty() {
        let _policy = Policy::deny()?;
        run_apt(&[&install[..], &names].concat())?;
    }
    // A part of a package, such as qemu-utils, may have been installed from the backports.
    for name in conflicting {
        let from_backports = ["--target-release=bookworm-backports", name];
        if is_debian_12() && can_install(&from_backports) {
            let _policy = Policy::deny()?;
            run_apt(&[&install[..], &from_backports].concat())?;
        }
    }

    let list = missing(lists).join(" ");
    ensure!(
        list.is_empty(),
        "packages could not be installed; for the reason, run: apt-get install {list}"
    );
    Ok(())
}

fn missing(lists: &[&[Package]]) -> Vec<&'static str> {
    let packages = lists.iter().copied().flatten();
    packages
        .filter(|package| !package.is_installed())
        .map(|package| package.name)
        .collect()
}

/// Lets Debian 12 find the packages of its backports, unless it knows Valkey already. They are installed only by name.
fn add_backports() -> Result<()> {
    if !is_debian_12() || succeeds("apt-cache", &["show", VALKEY.name]) {
        return Ok(());
    }
    println!("setup: adding {BACKPORTS_FILE}, for {}", VALKEY.name);
    let source = "deb http://deb.debian.org/debian bookworm-backports main\n";
    std::fs::write(BACKPORTS_FILE, source)
        .with_context(|| format!("cannot write the apt source {BACKPORTS_FILE}"))
}

/// Runs `apt-get` non-interactively.
fn run_apt(arguments: &[&str]) -> Result<()> {
    let mut command = command("apt-get", &["-q"]);
    command
        .args(arguments)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("NEEDRESTART_SUSPEND", "1")
        .env(services::DENY, "1");
    run_command(&mut command)
}
