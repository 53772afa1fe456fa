//! `compat`: tests the promises of the changelog, with today's binaries.
//!
//! The stored samples must open, the commands of the baseline's manual must work, and today's processes must work
//! beside those of the baseline. [`testing::baseline`] names that commit.

mod binaries;

use anyhow::{Context, Result};
use testing::baseline::{self, Manual};

use crate::nextest::Nextest;
use crate::process::chosen_images;
use crate::steps::Steps;
use crate::test::ALL_TARGETS;
use crate::{dist, end_to_end, gate, images, setup};

/// The images whose processes talk to each other. The feature `old-binary` of each compiles its `tests/it/upgrade.rs`.
const WITH_ROLLING_UPGRADE: [&str; 2] = ["leader-elector", "workqueue-worker"];
/// The tests that follow an image's README or quickstart in containers.
const IN_CONTAINERS: &str = "test(/^manual::.*_(readme|quickstart)$/)";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to test. Without a name, all are tested.
    images: Vec<String>,
    /// Leave out the commands of the manual that need Docker.
    #[arg(long)]
    no_containers: bool,
}

/// The arguments of cargo that add the tests of rolling upgrades to these images.
pub(crate) fn upgrade_features(images: &[String]) -> Vec<String> {
    let upgraded = upgraded(images).into_iter();
    upgraded
        .map(|image| format!("--features={image}/old-binary"))
        .collect()
}

fn upgraded(images: &[String]) -> Vec<&str> {
    let images = images.iter().map(String::as_str);
    images
        .filter(|image| WITH_ROLLING_UPGRADE.contains(image))
        .collect()
}

/// Runs all tests even after a failure. Returns whether they have passed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let chosen = chosen_images(&args.images)?;
    let manual = Manual::get().with_context(|| {
        format!(
            "this clone lacks the commit {}; run `git fetch --unshallow`",
            baseline::COMMIT
        )
    })?;
    let of_baseline = ("TEST_MANUAL", manual.root().display().to_string());
    let on_loopback = |filter: &str| {
        let filter = format!(
            "--filterset={} & binary(=it) & {filter}",
            gate::packages_of(&chosen)
        );
        let mut arguments = ALL_TARGETS.map(String::from).to_vec();
        arguments.extend(upgrade_features(&chosen));
        arguments.extend([filter, "--no-tests=pass".to_owned()]);
        Nextest::new("default", arguments)
    };

    let mut steps = Steps::default();
    let stored = on_loopback("test(/^released::|manual_of_the_baseline/)");
    let is_built = steps.run("build", || {
        setup::for_tests()?;
        stored.build()
    });
    if is_built.is_none() {
        return Ok(steps.finish());
    }
    stored.run_step(&mut steps, "stored samples, names and configurations");

    let mut commands = on_loopback("test(/^readme::/)");
    commands.variables.push(of_baseline.clone());
    commands.run_step(&mut steps, "commands of the manual");

    let name = format!("build {}", baseline::COMMIT);
    if let Some(dir) = steps.run(&name, || binaries::provide(&upgraded(&chosen))) {
        let mut upgrades = on_loopback("test(/^upgrade::/)");
        upgrades
            .variables
            .push((baseline::BINARIES, dir.display().to_string()));
        upgrades.run_step(&mut steps, "rolling upgrades");
    }

    if !args.no_containers
        && let Some(mut commands) = steps.run("images", || in_containers(&chosen))
    {
        commands.variables.push(of_baseline);
        commands.run_step(&mut steps, "commands of the manual in containers");
    }
    Ok(steps.finish())
}

/// Builds the images, and returns the tests that follow their pages.
fn in_containers(chosen: &[String]) -> Result<Nextest> {
    let (mut tests, needed) = end_to_end::tests_counted_for(chosen)?;
    end_to_end::prepare()?;
    images::build(&needed, dist::TEST)?;
    let filter = ["--ignore-default-filter", "--filterset", IN_CONTAINERS];
    tests.arguments.extend(filter.map(String::from));
    Ok(tests)
}
