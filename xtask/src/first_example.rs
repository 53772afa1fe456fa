//! `try`: builds and starts the first example of the README.

use anyhow::Result;
use e2e::compose::Compose;
use e2e::main_containers::PYTHON;

use crate::{demo, dist};

const FILE: &str = "compose/first/compose.yml";
/// The name that Compose gives the project of this file.
const PROJECT: &str = "first";

pub(crate) fn run() -> Result<()> {
    println!("[1/2] Building metrics-adapter. The first time, this takes a few minutes.");
    let images = ["metrics-adapter".to_owned()];
    // Optimised binaries would take several times as long to build.
    demo::prepare(&images, &[PYTHON], dist::DEV)?;

    println!("[2/2] Starting {FILE}");
    let compose = Compose::of_file(&e2e::root().join(FILE), PROJECT)?;
    let compose = compose.named(PROJECT).started()?;
    let orders = e2e::first_example::orders(&compose)?;
    compose.keep();

    println!("\nThe application sends statsd, and its sidecar exposes it to Prometheus:\n");
    let page = compose.address("metrics", 9102)?;
    println!("    $ curl -s http://{page}/metrics | grep ^orders");
    println!("    {orders}\n");
    println!("To stop the example: docker compose -f {FILE} down\n");
    let tag = demo::tag(dist::DEV);
    println!("The example runs an unoptimised image with the tag {tag}.");
    println!("To build an optimised image for your own application:\n");
    println!("    cargo xtask images {}", images.join(" "));
    Ok(())
}
