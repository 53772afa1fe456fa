//! `gate`: the tests that a release must pass beyond `ci` and `compat`.
//!
//! Seeds and sizes are fixed, so that a rehearsal predicts the result of a tag. `soak` searches with random seeds.

use anyhow::Result;

use crate::nextest::Nextest;
use crate::process::{Selection, chosen_images};
use crate::steps::Steps;
use crate::test::ALL_TARGETS;
use crate::{dist, end_to_end, images, setup};

/// The integration tests that run the binaries in `TEST_BINARIES`.
pub(crate) const OF_ANY_BUILD: &str =
    "binary(=it) & test(/^(behaviour|management|offered|released)::/)";
/// All tests in containers but the long ones.
const IN_CONTAINERS: &str = "--filterset=not test(/^(document_search::soak|overload)::/)";

/// Tests that run with more seeds or cases than in `ci`: the image, a filter of nextest, and a variable with its value.
const SWEEPS: [(&str, &str, &str, u32); 7] = [
    (
        "ambassador-proxy",
        "package(=routing) & test(/simulat/)",
        SEEDS,
        3000,
    ),
    (
        "leader-elector",
        "package(=raft-leases) & test(/simulation/)",
        SEEDS,
        300,
    ),
    (
        "log-sidecar",
        "package(=tailing) & test(/^simulation::/)",
        SEEDS,
        100,
    ),
    (
        "log-sidecar",
        "binary_id(=log-sidecar::it) & test(/^crashes::/)",
        SEEDS,
        20,
    ),
    (
        "metrics-adapter",
        "package(/^(exposition|statsd)$/)",
        "PROPTEST_CASES",
        2000,
    ),
    (
        "scatter-gather",
        "package(=gathering) & test(/chaos/)",
        SEEDS,
        20_000,
    ),
    (
        "workqueue-worker",
        "package(=queue) & test(/chaos|random_edits/)",
        SEEDS,
        100,
    ),
];
const SEEDS: &str = "TEST_SEEDS";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to test. Without a name, all are tested.
    images: Vec<String>,
    /// Cargo profile of the images; see `cargo xtask dist --help`.
    #[arg(long, default_value = dist::DIST)]
    profile: String,
}

/// Runs all tests even after a failure. Returns whether they have passed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let chosen = chosen_images(&args.images)?;
    let (mut in_containers, needed) = end_to_end::tests_counted_for(&chosen)?;
    in_containers
        .arguments
        .extend(["--ignore-default-filter", IN_CONTAINERS].map(String::from));

    let own = packages_of(&chosen);
    let mut shipped = on_loopback(&format!("{own} & {OF_ANY_BUILD}"));
    shipped.variables.push(("TEST_BINARIES", "dist".to_owned()));
    let mut runs = vec![
        ("slow tests", on_loopback(&format!("{own} & not default()"))),
        ("shipped binaries", shipped),
        ("shipped images", in_containers),
    ];
    for (image, filter, variable, size) in SWEEPS {
        if chosen.iter().any(|it| it == image) {
            let mut sweep = on_loopback(filter);
            sweep.variables.push((variable, size.to_string()));
            runs.push((filter, sweep));
        }
    }

    let mut steps = Steps::default();
    steps.run("build", || {
        end_to_end::prepare()?;
        setup::for_podman()?;
        images::build(&needed, &args.profile)?;
        runs.iter().try_for_each(|(_, tests)| tests.build())
    });
    if !steps.has_failure() {
        for (name, mut tests) in runs {
            tests
                .variables
                .extend(["TEST_SEED", "PROPTEST_RNG_SEED"].map(|it| (it, "1".to_owned())));
            tests.run_step(&mut steps, name, &[]);
        }
    }
    Ok(steps.finish())
}

/// A filter of nextest for the crates of these images.
fn packages_of(images: &[String]) -> String {
    let names = Selection {
        images: images.to_vec(),
    }
    .package_names();
    format!("package(/^({})$/)", names.join("|"))
}

/// Tests from the build of `cargo xtask test`. Choosing them by package would compile everything with other features.
fn on_loopback(filter: &str) -> Nextest {
    let flags = [
        "--run-ignored=all",
        "--ignore-default-filter",
        "--filterset",
        filter,
    ];
    Nextest::new(
        "default",
        ALL_TARGETS
            .into_iter()
            .chain(flags)
            .map(String::from)
            .collect(),
    )
}
