//! `images`: builds a Docker image for each binary, and provides the third-party images that the
//! recipes use.

use std::process::Command;

use anyhow::{Context, Result};
use e2e::docker;

use crate::dist::Output;
use crate::dist::contents::Contents;
use crate::process::{chosen_images, command, revision, run_quietly};
use crate::target::Target;
use crate::{candidate, dist, stand_ins};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to build. Without a name, all are built.
    images: Vec<String>,
    /// Cargo profile of the binaries; see `cargo xtask dist --help`.
    #[arg(long, default_value = "dist")]
    profile: String,
    /// Provide the third-party images of the recipes instead. They are pulled, or built from Debian
    /// packages if no registry can be reached.
    #[arg(long)]
    main_containers: bool,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    docker::docker(&["version"]).context(
        "cannot reach the Docker daemon; start it, for example with `service docker start`",
    )?;
    if args.main_containers {
        stand_ins::provide(&e2e::main_containers::ALL)?;
        for (variable, image) in e2e::main_containers::variables() {
            println!("export {variable}={image}");
        }
        return Ok(());
    }
    build(&chosen_images(&args.images)?, &args.profile)
}

/// Builds binaries and their images, which are tagged with the version of the workspace.
pub(crate) fn build(images: &[String], profile: &str) -> Result<()> {
    build_tagged(images, profile, env!("CARGO_PKG_VERSION"))
}

/// Builds binaries and their images, with this tag.
pub(crate) fn build_tagged(images: &[String], profile: &str, tag: &str) -> Result<()> {
    dist::build(images, profile)?;
    build_all_from(&Output::local(Target::of_this_machine()?), images, tag)
}

/// Like [`build`], from the binaries that a release with this profile publishes.
pub(crate) fn build_as_released(images: &[String], profile: &str) -> Result<()> {
    let output = Output::of_release(Target::of_this_machine()?, profile);
    dist::warn_about_licences(&candidate::provide(&output, images, profile)?);
    build_all_from(&output, images, env!("CARGO_PKG_VERSION"))
}

fn build_all_from(output: &Output, images: &[String], tag: &str) -> Result<()> {
    // A build mostly waits for the engine.
    std::thread::scope(|scope| {
        let start = |image| scope.spawn(move || build_local(image, tag, output));
        let builds: Vec<_> = images.iter().map(String::as_str).map(start).collect();
        builds
            .into_iter()
            .try_for_each(|build| build.join().expect("a build does not panic"))
    })
}

/// Builds an image for this machine, and prints its size.
fn build_local(image: &str, tag: &str, output: &Output) -> Result<()> {
    let name = format!("{image}:{tag}");
    build_from_dist(image, output, &name, None)?;

    let size = docker::docker(&["image", "inspect", "--format", "{{.Size}}", &name])?;
    println!("{name}: {:.1} MB", size.parse::<f64>()? / 1e6);
    Ok(())
}

/// Builds an image from the files that `dist` has written, and gives it a name. `source` is the address of the
/// repository, for the labels.
pub(crate) fn build_from_dist(
    image: &str,
    output: &Output,
    name: &str,
    source: Option<&str>,
) -> Result<()> {
    let mut build = docker_build(image, name);
    if let Some(source) = source {
        build.arg(format!("--build-arg=SOURCE={source}"));
    }
    build.args(["--quiet", "--target=prebuilt"]);
    run_quietly(build.arg(Contents::of(image, output).dir))
}

/// The beginning of a `docker build` command for an image. The caller adds the context.
pub(crate) fn docker_build(image: &str, name: &str) -> Command {
    let file = format!("Dockerfile.{image}");
    let mut build = command("docker", &["build", "--file", &file, "--tag", name]);
    build
        .arg(format!("--build-arg=VERSION={}", env!("CARGO_PKG_VERSION")))
        .arg(format!("--build-arg=REVISION={}", revision()));
    build
}
