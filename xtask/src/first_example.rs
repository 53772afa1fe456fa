//! `try`: builds and starts the first example of the README.

use anyhow::Result;
use e2e::compose::Compose;

use crate::demo;

const FILE: &str = "compose/first/compose.yml";
/// The name that Compose gives the project of this file.
const PROJECT: &str = "first";

pub(crate) fn run() -> Result<()> {
    println!(
        "[1/2] Building two images. The first time, this takes up to 10 minutes on two cores."
    );
    let images = ["container-init", "metrics-adapter"].map(String::from);
    // Optimised programs would take several times as long to build.
    demo::prepare(&images, "dev")?;

    println!("[2/2] Starting {FILE}");
    let compose = Compose::of_file(&e2e::root().join(FILE), PROJECT)?;
    let compose = compose.named(PROJECT).started()?;
    let orders = e2e::first_example::orders(&compose)?;
    compose.keep();

    println!("\nThe application sends statsd, and its sidecar has a page for Prometheus:\n");
    let page = compose.address("pod", 9102)?;
    println!("    $ curl -s http://{page}/metrics | grep ^orders");
    println!("    {orders}\n");
    println!("To end the example: docker compose -f {FILE} down");
    Ok(())
}
