//! The project's automation: `cargo xtask COMMAND`.
//!
//! Each command has a module of its own. Code for compose, Docker and the recipes is in the crate
//! `e2e`, because the end-to-end tests use it too.

#![expect(
    clippy::print_stdout,
    reason = "a command-line tool reports its progress on standard output"
)]

mod candidate;
mod checksum;
mod ci;
mod commit;
mod compat;
mod demo;
mod dist;
mod docs;
mod end_to_end;
mod first_example;
mod fresh;
mod fuzz;
mod gate;
mod generated;
mod images;
mod kubernetes;
mod lint;
mod new_image;
mod nextest;
mod pictures;
mod process;
mod recipes;
mod release;
mod release_check;
mod setup;
mod site;
mod soak;
mod stand_ins;
mod steps;
mod target;
mod test;
mod virtual_machine;

use std::net::SocketAddr;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::process::Selection;

#[derive(Parser)]
#[command(
    name = "Build, demonstrate and test the images",
    about = "Build, show and test the images"
)]
struct Args {
    #[command(subcommand)]
    command: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Install missing tools and packages that the other commands need.
    Setup,
    /// Build static binaries into the directory dist/.
    Dist(dist::Args),
    /// Build the Docker images.
    Images(images::Args),
    /// Write the Compose fragments and kustomize components into a directory of your project.
    Recipes(recipes::Args),
    /// Build the binaries that a release tests and publishes, into dist/candidate/.
    Candidate(candidate::Args),
    /// Run every check that a tag needs. Continues where an earlier run for this commit stopped.
    ReleaseCheck(release_check::Args),
    /// Build all files of a release, and publish them.
    Release(release::Args),
    /// Build and start the README's first example: an application with a sidecar.
    Try,
    /// The application of `try`, where no container can run.
    #[command(hide = true)]
    SendOrders { statsd: SocketAddr },
    /// Start an example, break it, and show how it recovers.
    Demo(demo::Args),
    /// Run all tests that need no containers, including those with real servers.
    Test(test::Args),
    /// Build the images, and run the end-to-end tests in containers.
    E2e(Selection),
    /// Start a local Kubernetes node, and test the recipes and components on it.
    Kubernetes(kubernetes::Args),
    /// Check formatting, licences, Rust and Python lints, links in the manual, and rustdoc.
    Lint(Selection),
    /// Run all pre-merge checks: `cargo test`, test, lint, e2e and kubernetes --short.
    Ci(ci::Args),
    /// Test the baseline's stored samples, manual and rolling upgrades with today's binaries.
    Compat(compat::Args),
    /// Run the README's commands and `test` in a minimal container of Debian 13.
    Fresh,
    /// Run the further tests that a release must pass, with fixed seeds and the shipped binaries.
    Gate(gate::Args),
    /// Run the long tests that `ci` leaves out, with many seeds and under load.
    Soak(soak::Args),
    /// Run each fuzz target for a minute. Needs a C++ compiler.
    Fuzz(fuzz::Args),
    /// Benchmark an image against the tool that it replaces, and write docs/benchmarks.md.
    #[command(disable_help_flag = true)]
    Bench {
        /// See `cargo xtask bench --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Create a new image, with its Dockerfile, README, examples and tests.
    NewImage(new_image::Args),
    /// Regenerate the tables of the manual and the JSON schemas.
    Docs,
    /// Build the manual as a searchable site in target/site/, and check its links.
    Site,
    /// Take the screenshots of the manual.
    Pictures(Selection),
}

fn main() -> ExitCode {
    let done = |()| true;
    let result = match Args::parse().command {
        Task::Setup => Ok(setup::run()),
        Task::Dist(args) => dist::run(&args).map(done),
        Task::Images(args) => images::run(&args).map(done),
        Task::Recipes(args) => recipes::run(&args).map(done),
        Task::Candidate(args) => candidate::run(&args).map(done),
        Task::Release(args) => release::run(&args).map(done),
        Task::Try => first_example::run().map(done),
        Task::SendOrders { statsd } => first_example::send_orders(statsd).map(done),
        Task::Demo(args) => demo::run(&args).map(done),
        // These commands print what failed in their last lines.
        Task::Test(args) => test::run(&args),
        Task::E2e(selection) => end_to_end::run(&selection),
        Task::Kubernetes(args) => kubernetes::run(&args),
        Task::Lint(selection) => lint::run(&selection),
        Task::Ci(args) => ci::run(&args),
        Task::Compat(args) => compat::run(&args),
        Task::Fresh => fresh::run(),
        Task::Gate(args) => gate::run(&args),
        Task::ReleaseCheck(args) => release_check::run(&args),
        Task::Soak(args) => soak::run(&args),
        Task::Fuzz(args) => fuzz::run(&args),
        Task::Bench { arguments } => bench(&arguments).map(done),
        Task::NewImage(args) => new_image::run(&args).map(done),
        Task::Docs => docs::run().map(done),
        Task::Site => site::run().map(done),
        Task::Pictures(selection) => pictures::run(&selection).map(done),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            println!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the crate `bench`, which is only compiled for this command.
fn bench(arguments: &[String]) -> Result<()> {
    let mut images = process::all_images()?;
    if images.iter().any(|image| arguments.contains(image)) {
        images.retain(|image| arguments.contains(image));
    }
    let is_help = arguments.iter().any(|it| it == "--help" || it == "-h");
    if !is_help {
        setup::for_benchmarks();
    }
    let needs_binaries = !is_help && !arguments.iter().any(|it| it.starts_with("--binary"));
    if needs_binaries {
        // The directory dist/ may have the binaries of tests, which are several times slower.
        dist::build(&images, "dist")?;
    }
    let mut bench = process::cargo(&["run", "--quiet", "--release", "--package", "bench", "--"]);
    process::run(bench.args(arguments))
}
