//! `test`: runs all tests that need no containers.

use anyhow::Result;

use crate::nextest::Nextest;
use crate::process::{Selection, chosen_images};
use crate::setup;
use crate::steps::{Steps, concurrently};

/// Runs the tests, and prints the totals on the last line. Returns whether all passed.
pub(crate) fn run(selection: &Selection) -> Result<bool> {
    chosen_images(&selection.images)?;
    let nextest = Nextest {
        profile: "default",
        arguments: selection.packages(),
        variables: Vec::new(),
    };

    let install_and_build = || concurrently(setup::for_running_tests, || nextest.build());

    let mut steps = Steps::default();
    let report = steps
        .run("setup", setup::for_building_tests)
        .and_then(|()| steps.run("build", install_and_build))
        .and_then(|()| nextest.run_built(&mut steps));
    let is_success = steps.finish();

    if let Some(report) = report {
        println!(
            "{}. The tests in containers run with: cargo xtask e2e",
            report.totals()
        );
    }
    Ok(is_success)
}
