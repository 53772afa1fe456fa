//! `kubernetes`: starts a Kubernetes node on this machine, and runs the tests that need one.

use anyhow::{Result, ensure};
use e2e::docker;
use e2e::kubernetes::{Node, Started, USUAL_DNS_CACHE};

use crate::nextest::{Nextest, Shard};
use crate::process::all_images;
use crate::steps::Steps;
use crate::{dist, images, setup, stand_ins};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the tests that CI runs, with the images that `cargo xtask e2e` has built.
    #[arg(long, conflicts_with = "filters")]
    short: bool,
    /// Fail if no node can run on this machine, instead of skipping the tests.
    #[arg(long)]
    require_node: bool,
    /// Build all images with this Cargo profile, also with --short. `dist` tests the binaries that a release publishes
    /// [default: test]
    #[arg(long)]
    profile: Option<String>,
    /// Run only this part of the tests.
    #[arg(long, value_name = "N/COUNT", default_value = "1/1")]
    shard: Shard,
    /// Run only the tests whose names contain one of these strings.
    filters: Vec<String>,
}

/// Runs the tests, and prints the totals on the last line. Returns whether none has failed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let mut steps = Steps::default();
    if steps.run("setup", setup::for_tests_on_node).is_none() {
        return Ok(steps.finish());
    }

    // Without a node, the tests still run, and each reports itself as skipped.
    let node = steps
        .run("node", || Ok(start_node(args)))
        .expect("this step cannot fail");
    if node.is_ok() {
        steps.run("images", || provide_images(args));
    }
    let mut report = None;
    if !steps.has_failure() {
        report = nextest(args, node.as_ref().ok()).run(&mut steps);
    }

    let start_error = node.err();
    let is_success = steps.finish() && !(args.require_node && start_error.is_some());
    if let Some(error) = start_error {
        println!("This machine cannot run a Kubernetes node: {error:#}");
    }
    if let Some(report) = report {
        println!("{}", report.totals());
    }
    Ok(is_success)
}

fn start_node(args: &Args) -> Result<Started> {
    ensure!(
        docker::engine_is_reachable(),
        "cannot reach the Docker daemon, from which the node gets its images"
    );
    // The DNS cache can delay the bootstrap of a Raft group by its full TTL.
    Node::start(if args.short { 0 } else { USUAL_DNS_CACHE })
}

/// Provides the images in Docker. Each test loads those that it needs into the node.
fn provide_images(args: &Args) -> Result<()> {
    let mut images = all_images()?;
    if !args.short {
        stand_ins::provide(&e2e::main_containers::ALL)?;
    } else if args.profile.is_none() {
        let version = env!("CARGO_PKG_VERSION");
        images.retain(|image| !docker::has_image(&format!("{image}:{version}")));
    }

    if images.is_empty() {
        println!("images: all found");
        return Ok(());
    }
    images::build_as_released(&images, args.profile.as_deref().unwrap_or(dist::TEST))
}

fn nextest(args: &Args, node: Option<&Started>) -> Nextest {
    let mut arguments = ["--package", "e2e", "--test", "kubernetes"]
        .map(String::from)
        .to_vec();
    arguments.push(args.shard.argument());
    arguments.extend(args.filters.clone());
    let dir = node.map(|node| (Node::VARIABLE, node.dir().display().to_string()));

    let profile = if args.short {
        "kubernetes-short"
    } else {
        "kubernetes"
    };
    Nextest {
        variables: dir.into_iter().collect(),
        ..Nextest::new(profile, arguments)
    }
}
