//! `test`: runs all tests that need no containers: those of `cargo test`, and those with real servers.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use testing::python::checked;
use testing::{seaweed, skip};

use crate::nextest::Nextest;
use crate::process::{Selection, cargo, chosen_images, run as run_command, run_quietly};
use crate::setup;
use crate::steps::{Steps, concurrently};

/// Arguments of cargo for all tests without containers. A macro cannot be linked statically, and has no tests.
pub(crate) const ALL_TARGETS: [&str; 8] = [
    "--workspace",
    "--exclude=bench",
    "--exclude=*-fuzz",
    "--exclude=build-commit",
    "--lib",
    "--bin=xtask",
    "--test=it",
    "--test=main_job",
];
/// A filter of nextest for those of [`ALL_TARGETS`] that `cargo test` does not build.
const NOT_BUILT: &str = "binary(=it) | package(/^(e2e|xtask|config-docs|resource-limits)$/)";

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Run only the slow tests, which otherwise run with --image, in `gate` and in `soak`.
    #[arg(long)]
    slow: bool,
    /// Run only the rules for the whole repository, such as those for documents and manifests.
    #[arg(long, conflicts_with_all = ["images", "slow"])]
    repository: bool,
    /// Leave out the tests that `cargo test` runs.
    #[arg(long, conflicts_with_all = ["images", "slow", "repository"])]
    remaining: bool,
    /// Has no effect. Scripts may still have this flag.
    #[arg(long, hide = true)]
    no_e2e: bool,
}

impl Args {
    /// Arguments of nextest that choose what is built. `cargo test` would leave out the targets named `it`.
    fn targets(&self) -> Vec<String> {
        let flags: &[&str] = if self.repository {
            &["--package=xtask"]
        } else if self.selection.images.is_empty() {
            &ALL_TARGETS
        } else {
            &["--lib", "--test=*"]
        };
        let mut arguments = self.selection.packages();
        arguments.extend(flags.iter().map(ToString::to_string));
        arguments
    }

    /// Arguments of nextest that choose what runs. Its default filter leaves out the slow tests.
    fn filters(&self) -> Result<Vec<String>> {
        let mut arguments = vec!["--run-ignored=all".to_owned()];
        if self.slow || !self.selection.images.is_empty() {
            arguments.push("--ignore-default-filter".to_owned());
        }
        if self.slow {
            arguments.push("--filterset=not default()".to_owned());
        }
        if self.remaining {
            arguments.push(format!("--filterset={}", not_in_cargo_test()?));
        }
        Ok(arguments)
    }
}

/// Runs the tests, and prints the totals on the last line. Returns whether all passed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    chosen_images(&args.selection.images)?;
    if let Err(error) = setup::test_runner() {
        ensure!(!skip::in_ci(), error);
        let result =
            run_command(cargo(&["test", "--no-fail-fast"]).args(args.selection.packages()));
        println!(
            "Only `cargo test` has run. All other tests are skipped, because they need cargo-nextest: {error:#}"
        );
        return Ok(result.is_ok());
    }

    let mut nextest = Nextest::new("default", args.targets());
    let mut steps = Steps::default();
    let filters = steps.run("build", || {
        std::thread::scope(|scope| {
            scope.spawn(setup::for_running_tests);
            nextest.build()
        })?;
        args.filters()
    });
    let Some(filters) = filters else {
        return Ok(steps.finish());
    };
    nextest.arguments.extend(filters);

    // A test that skips itself exits without removing its files. Some tests run programs as other users.
    let scratch = tempfile::tempdir()?;
    fs::set_permissions(&scratch, Permissions::from_mode(0o1777))?;
    nextest
        .variables
        .push(("TMPDIR", scratch.path().display().to_string()));

    let store_dir = tempfile::tempdir()?;
    let store = seaweed::start_shared(store_dir.path());
    if let Some((_, ports)) = &store {
        nextest.variables.push((seaweed::SHARED, ports.clone()));
    }
    let report = nextest.run_built(&mut steps);
    let is_success = steps.finish();

    if let Some(report) = report {
        println!(
            "{}. The tests in containers run with: cargo xtask e2e",
            report.totals()
        );
    }
    Ok(is_success)
}

/// Runs the README's `cargo test`. Meanwhile, it installs and builds what the remaining tests need, because
/// `cargo test` runs one binary at a time and leaves CPUs idle.
pub(crate) fn run_cargo_test() -> Result<()> {
    let prepare_remaining = || {
        setup::for_tests()?;
        run_quietly(cargo(&["test", "--no-run"]).args(ALL_TARGETS))
    };
    concurrently(prepare_remaining, || {
        run_command(&mut cargo(&["test", "--no-fail-fast"]))
    })
}

/// A filter of nextest for the tests that `cargo test` does not build, or ignores.
fn not_in_cargo_test() -> Result<String> {
    let mut filter = NOT_BUILT.to_owned();
    let list = checked(&mut cargo(&["test", "--", "--list", "--ignored"]))?;
    for line in String::from_utf8_lossy(&list.stdout).lines() {
        if let Some(name) = line.strip_suffix(": test") {
            filter += &format!(" | test(={name})");
        }
    }
    Ok(filter)
}
