//! `e2e`: builds the images, and runs the tests that start them in containers.

use anyhow::{Result, ensure};
use e2e::docker;

use crate::nextest::Nextest;
use crate::process::{Selection, chosen_images, recipes_of};
use crate::steps::Steps;
use crate::{dist, images, setup, stand_ins};

/// Runs the tests, and prints the totals on the last line. Returns whether all passed.
pub(crate) fn run(selection: &Selection) -> Result<bool> {
    let mut images = chosen_images(&selection.images)?;
    // The service `pod` of the recipes is container-init.
    images.push("container-init".to_owned());
    images.sort();
    images.dedup();
    let nextest = nextest(modules(&selection.images)?);

    let mut steps = Steps::default();
    // The images get the binaries of `cargo xtask test`. No test measures speed, and optimised ones take long to build.
    let report = steps
        .run("setup", prepare)
        .and_then(|()| steps.run("images", || images::build(&images, dist::TEST)))
        .and_then(|()| nextest.run(&mut steps));
    let is_success = steps.finish();

    if let Some(report) = report {
        println!("{}", report.totals());
    }
    Ok(is_success)
}

/// The tests in containers, with further arguments of nextest.
pub(crate) fn nextest(further: Vec<String>) -> Nextest {
    let mut arguments = ["--package", "e2e", "--test", "it"]
        .map(String::from)
        .to_vec();
    arguments.extend(further);
    Nextest {
        profile: "e2e",
        arguments,
        variables: Vec::new(),
    }
}

/// Installs the tools, and provides the images of other projects.
pub(crate) fn prepare() -> Result<()> {
    setup::for_tests_in_containers()?;
    ensure!(
        docker::engine_is_reachable(),
        "cannot reach the Docker daemon, so no container test has run; start it, for example with \
         `service docker start`"
    );
    stand_ins::provide(&e2e::main_containers::ALL)
}

/// Filters for the end-to-end tests of these images: those of their READMEs and of the recipes that
/// show them. No filter means all tests.
fn modules(images: &[String]) -> Result<Vec<String>> {
    let mut modules = Vec::new();
    for image in images {
        modules.push(format!("images::{}", image.replace('-', "_")));
        let recipes = recipes_of(image)?.into_iter();
        modules.extend(recipes.map(|recipe| format!("{}::", recipe.replace('-', "_"))));
    }
    Ok(modules)
}
