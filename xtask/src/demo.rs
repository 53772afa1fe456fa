//! `cargo xtask demo`: starts the recipes, uses them, breaks them, and shows how they recover.
//!
//! Each recipe has a module. All numbers that a demo prints are read from the running containers.

mod container_init;
mod document_search;
mod leader_election;
mod log_saver;
mod metrics;
mod scatter_gather;
mod sharded_cache;
mod workqueue;
mod workqueue_redis;

use anyhow::{Result, bail};
use e2e::compose::Compose;
use e2e::main_containers::{self, MainContainer};

use crate::steps::concurrently;
use crate::{dist, images, setup, stand_ins};

/// The demo of a recipe.
struct Demo {
    recipe: &'static str,
    /// The images that the recipe shows.
    images: &'static [&'static str],
    run: fn(&Args) -> Result<()>,
}

/// All demos, in the order in which they run.
const DEMOS: [Demo; 9] = [
    Demo {
        recipe: "sharded-cache",
        images: &["ambassador-proxy"],
        run: sharded_cache::run,
    },
    Demo {
        recipe: "leader-election",
        images: &["leader-elector"],
        run: leader_election::run,
    },
    Demo {
        recipe: "metrics",
        images: &["metrics-adapter"],
        run: metrics::run,
    },
    Demo {
        recipe: "log-saver",
        images: &["log-sidecar"],
        run: log_saver::run,
    },
    Demo {
        recipe: "workqueue",
        images: &["workqueue-worker"],
        run: workqueue::run,
    },
    Demo {
        recipe: "workqueue-redis",
        images: &["workqueue-worker"],
        run: workqueue_redis::run,
    },
    Demo {
        recipe: "scatter-gather",
        images: &["scatter-gather"],
        run: scatter_gather::run,
    },
    Demo {
        recipe: "container-init",
        images: &["container-init"],
        run: container_init::run,
    },
    Demo {
        recipe: "document-search",
        images: &[
            "ambassador-proxy",
            "container-init",
            "leader-elector",
            "log-sidecar",
            "metrics-adapter",
            "scatter-gather",
            "workqueue-worker",
        ],
        run: document_search::run,
    },
];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Recipe to show, such as sharded-cache [default: all recipes, one after the other]
    recipe: Option<String>,
    /// Keep the containers running at the end, and print their addresses
    #[arg(long)]
    keep: bool,
    /// Cargo profile with which the images are built
    #[arg(long, default_value = "dev")]
    profile: String,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let demos = chosen(args.recipe.as_deref())?;
    // The images are built together, because they share most of their dependencies.
    let mut images: Vec<String> = demos
        .iter()
        .flat_map(|demo| demo.images)
        .map(ToString::to_string)
        .collect();
    // The service `pod` of the recipes is container-init.
    images.push("container-init".to_owned());
    images.sort();
    images.dedup();
    prepare(&images, &main_containers::ALL, &args.profile)?;
    for demo in demos {
        (demo.run)(args)?;
    }
    Ok(())
}

/// The demo of the named recipe, or all demos.
fn chosen(recipe: Option<&str>) -> Result<Vec<&'static Demo>> {
    let Some(recipe) = recipe else {
        return Ok(DEMOS.iter().collect());
    };
    let Some(demo) = DEMOS.iter().find(|demo| demo.recipe == recipe) else {
        let names = DEMOS.map(|demo| demo.recipe).join(", ");
        bail!("there is no demo of {recipe:?}; choose one of {names}");
    };
    Ok(vec![demo])
}

/// Installs, pulls and builds everything that an example with these images needs.
pub(crate) fn prepare(
    images: &[String],
    third_party: &[MainContainer],
    profile: &str,
) -> Result<()> {
    setup::for_containers()?;

    let tag = tag(profile);
    e2e::compose::use_tag(images, &tag);
    concurrently(
        || stand_ins::provide(third_party),
        || images::build_tagged(images, profile, &tag),
    )
}

/// The tag of an example's images. Fragments and components deploy the plain version, so only the shipped build gets it.
pub(crate) fn tag(profile: &str) -> String {
    let version = env!("CARGO_PKG_VERSION");
    match profile {
        dist::DIST => version.to_owned(),
        _ => format!("{version}-{profile}"),
    }
}

/// Runs the steps of a demo on running containers. Afterwards removes the containers or, with `--keep`,
/// prints their addresses.
fn show(
    compose: &Compose,
    keep: bool,
    steps: impl FnOnce() -> Result<()>,
    addresses: impl FnOnce() -> Result<Vec<(&'static str, String)>>,
) -> Result<()> {
    let command = compose.hint()?;
    println!("To list the containers:            {command} ps");
    println!("To clean up after an interrupt:    {command} down --volumes");

    if let Err(error) = steps() {
        println!("{}", compose.logs());
        return Err(error);
    }
    if !keep {
        step("Done. Removing the containers; `--keep` leaves them running.");
        return Ok(());
    }

    compose.keep();
    // The health check of a container that was paused may still report a failure.
    compose.wait_healthy()?;
    step("Done. The containers are still running:");
    for (name, address) in addresses()? {
        println!("{name:<22} http://{address}");
    }
    println!("{:<22} {command} down --volumes", "To remove them:");
    Ok(())
}

fn step(text: &str) {
    println!("\n=== {text}");
}

fn hint(command: &str) {
    println!("Try it yourself:  {command}");
}
