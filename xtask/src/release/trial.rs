//! Runs the tests of a dry run, which are in `tests/e2e/tests/containers/release.rs` and the directory beside it.

use anyhow::Result;

use super::{TemporaryName, rust_image};
use crate::dist::Output;
use crate::process::run as run_command;
use crate::steps::Steps;
use crate::target::{self, Target};
use crate::{dist, end_to_end, images, setup};

/// The image that is compiled by its Dockerfile. All Dockerfiles compile alike, and this binary is the smallest.
const COMPILED_IMAGE: &str = "container-init";

/// Tests a release whose binaries were built with this profile. Returns `None` if the tests could not run or failed.
pub(super) fn run(steps: &mut Steps, profile: &str, built: &[Target]) -> Option<()> {
    steps.run("setup", || {
        setup::for_dry_run().and_then(|()| end_to_end::prepare())
    })?;
    // Compiling may take longer than a test is allowed to.
    let compiled = steps.run("compile", compile_in_docker)?;

    let arguments = ["--features", "release", "release::"];
    let mut nextest = end_to_end::nextest(arguments.map(String::from).into());
    nextest.variables = vec![
        ("RELEASE_PROFILE", profile.to_owned()),
        ("RELEASE_COMPILED_IMAGE", compiled.0.clone()),
    ];
    for target in target::ALL.iter().filter(|it| !it.is_this_machine()) {
        if built.contains(target) {
            let binaries = Output::of_release(*target, profile).dir;
            nextest.variables.extend([
                ("RELEASE_OTHER_MACHINE", target.arch.to_owned()),
                ("RELEASE_OTHER_BINARIES", binaries.display().to_string()),
            ]);
        } else {
            let reason = format!(
                "{}: {}",
                target.arch,
                dist::missing_tools(target).unwrap_or_default()
            );
            nextest.variables.push(("RELEASE_LEFT_OUT", reason));
        }
    }

    let report = nextest.run(steps)?;
    println!("{}", report.totals());
    (!steps.has_failure()).then_some(())
}

/// Builds an image as a user without Rust does. `.dockerignore` hides all results of earlier builds.
fn compile_in_docker() -> Result<TemporaryName> {
    let rust_image = rust_image::provide()?;
    let name = TemporaryName::new(&format!("compiled/{COMPILED_IMAGE}"));

    let mut build = images::docker_build(COMPILED_IMAGE, &name.0);
    build.arg(format!("--build-arg=RUST_IMAGE={rust_image}"));
    // A container does not inherit the priority of this process, and other work on the machine goes first.
    build.args([
        "--cpu-shares=2",
        "--force-rm",
        "--build-arg=PROFILE=dev",
        ".",
    ]);
    run_command(&mut build)?;
    Ok(name)
}
