//! `setup`: installs missing Debian packages and tools, and starts no service. If nothing is missing, it returns at
//! once and needs no network.

mod apt;
mod cargo_tools;
mod compose;
mod conda;
mod engine;
mod kubernetes;
mod mdbook;
mod packages;
mod services;

use std::path::PathBuf;

use anyhow::Result;

use crate::process::command;
use crate::steps::Steps;

/// The Python packages with the linter and the type checker for Python.
pub(crate) const RUFF: &str = "ruff==0.17.9";
pub(crate) const MYPY: &str = "mypy==2.5.0";

/// Installs everything that CI needs, and goes on after a failure. Returns whether all steps have succeeded.
pub(crate) fn run() -> bool {
    let mut steps = Steps::default();
    steps.run("test runner", test_runner);
    steps.run("tests", install_for_tests);
    steps.run("lints", for_lints);
    steps.run("site", for_site);
    steps.run("containers", || {
        for_stand_ins()?;
        apt::install_service(packages::DOCKER)?;
        compose::install()
    });
    kubernetes::install();
    steps.finish()
}

/// Installs cargo-nextest.
pub(crate) fn test_runner() -> Result<()> {
    cargo_tools::NEXTEST.install()
}

/// Installs the servers, clients and peers that the tests run, as far as possible. Each test asks for what it needs.
pub(crate) fn for_running_tests() {
    if let Err(error) = install_for_tests() {
        println!("setup: some tests will be skipped: {error:#}");
    }
}

fn install_for_tests() -> Result<()> {
    let from_debian = apt::install(&[packages::TESTS, packages::PYTHON]);
    kubernetes::install_kubectl();
    kubernetes::install_helm();
    compose::install_tested_versions();

    // A test would install these too, but within its own time limit.
    for package in [
        testing::python::REDIS_APPLICATIONS,
        testing::python::CELERY_BEAT,
        testing::python::MEMCACHED_APPLICATIONS,
        testing::python::MOTO,
        testing::python::DUCKDB,
        testing::seaweed::PACKAGE,
    ] {
        if let Err(reason) = testing::python::install(package) {
            println!("setup: the tests that need {package} will be skipped: {reason}");
        }
    }
    from_debian
}

/// Installs everything for `cargo xtask test`. Only a missing test runner is an error.
pub(crate) fn for_tests() -> Result<()> {
    for_running_tests();
    test_runner()
}

/// Installs the packages for `cargo xtask kubernetes`. Only a missing test runner is an error.
pub(crate) fn for_tests_on_node() -> Result<()> {
    if let Err(error) = engine::start() {
        println!("setup: {error:#}");
    }
    kubernetes::install();
    test_runner()
}

/// Installs the peers for `cargo xtask bench`, as far as possible. A benchmark fails if it lacks its own.
pub(crate) fn for_benchmarks() {
    if let Err(error) = apt::install(&[packages::TESTS, packages::PYTHON, packages::BENCHMARKS]) {
        println!("setup: some benchmarks cannot run: {error:#}");
    }
}

/// Installs the tools for `cargo xtask lint`.
pub(crate) fn for_lints() -> Result<()> {
    apt::install(&[packages::PYTHON])?;
    for package in [RUFF, MYPY] {
        testing::python::install(package)?;
        println!("setup: found {package}");
    }
    cargo_tools::DENY.install()
}

/// Installs mdBook for `cargo xtask site`, and returns its path.
pub(crate) fn for_site() -> Result<PathBuf> {
    mdbook::install()
}

/// Provides a running Docker engine.
pub(crate) fn for_docker() -> Result<()> {
    engine::install()?;
    engine::start()
}

/// Provides a running Docker engine, and Compose.
pub(crate) fn for_containers() -> Result<()> {
    for_docker()?;
    compose::install()
}

/// Installs the packages for building stand-ins of third-party images. Machines that reach a registry
/// do not need them.
pub(crate) fn for_stand_ins() -> Result<()> {
    apt::install(&[packages::STAND_INS])
}

/// Installs the registry to which a dry run publishes a release.
pub(crate) fn for_dry_run() -> Result<()> {
    apt::install(&[packages::REGISTRY])
}

/// Installs Podman, with name resolution between containers.
pub(crate) fn for_podman() -> Result<()> {
    apt::install(&[packages::PODMAN])
}

/// Installs the packages for `tests/vm/run.sh`.
pub(crate) fn for_virtual_machine() -> Result<()> {
    apt::install(&[packages::VIRTUAL_MACHINE])
}

fn is_root() -> bool {
    command("id", &["-u"])
        .output()
        .is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

pub(crate) fn on_path(program: &str) -> bool {
    testing::needs::find(program).is_some()
}
