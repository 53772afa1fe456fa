//! `try`: builds and starts the first example of the README.

mod processes;

use std::net::SocketAddr;

use anyhow::Result;
use e2e::compose::Compose;
use e2e::docker::docker;
use e2e::main_containers::PYTHON;

pub(crate) use self::processes::send_orders;
use crate::{demo, dist};

const IMAGE: &str = "metrics-adapter";
const FILE: &str = "compose/first/compose.yml";
/// The name that Compose gives the project of this file.
const PROJECT: &str = "first";

pub(crate) fn run() -> Result<()> {
    println!("[1/2] Building {IMAGE}. The first time, this takes a few minutes.");
    match prepare_containers() {
        Ok(()) => run_in_containers(),
        Err(error) => {
            let reason = format!("{error:#}");
            let words: Vec<&str> = reason.split_whitespace().collect();
            println!("The example runs without containers: {}", words.join(" "));
            processes::run()
        }
    }
}

fn prepare_containers() -> Result<()> {
    // Optimised binaries would take several times as long to build.
    demo::prepare(&[IMAGE.to_owned()], &[PYTHON], dist::DEV)?;
    // An engine inside another container may build images, but fail to start them.
    let image = format!("{IMAGE}:{}", demo::tag(dist::DEV));
    docker(&["run", "--rm", &image, "--version"]).map(drop)
}

fn run_in_containers() -> Result<()> {
    println!("[2/2] Starting {FILE}");
    let compose = Compose::of_file(&e2e::root().join(FILE), PROJECT)?;
    let compose = compose.named(PROJECT).started()?;
    let page = compose.address("metrics", 9102)?;
    show_orders(page)?;
    compose.keep();

    println!("To stop the example: docker compose -f {FILE} down\n");
    let tag = demo::tag(dist::DEV);
    println!("The example runs an unoptimised image with the tag {tag}.");
    println!("To build an optimised image for your own application:\n");
    println!("    cargo xtask images {IMAGE}\n");
    println!("To try the other images, and see each recover from failures:\n");
    println!("    cargo xtask demo");
    Ok(())
}

/// Waits until the sidecar has counted an order, and prints the metric.
fn show_orders(page: SocketAddr) -> Result<()> {
    let orders = e2e::first_example::orders(page)?;
    println!("\nThe application sends statsd, and its sidecar exposes it to Prometheus:\n");
    println!("    $ curl -s http://{page}/metrics | grep ^orders");
    println!("    {orders}\n");
    Ok(())
}
