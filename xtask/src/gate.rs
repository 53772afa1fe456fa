//! `gate`: the tests that a release must pass beyond `ci` and `compat`.
//!
//! Seeds and sizes are fixed, so that a rehearsal predicts the result of a tag. `soak` searches with random seeds.

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::dist::Output;
use crate::nextest::Nextest;
use crate::process::{Selection, chosen_images};
use crate::steps::Steps;
use crate::target::Target;
use crate::test::ALL_TARGETS;
use crate::{candidate, dist, end_to_end, images, setup, virtual_machine};

/// The integration tests that run the binaries in `TEST_BINARIES`.
pub(crate) const OF_ANY_BUILD: &str = "binary(=it) & test(/^(behaviour|management|released)::/)";
/// The tests in containers that only `soak` runs.
const LONG: &str = "test(/^(document_search::soak|overload)::/)";
/// The tests in containers that break a printed setup.
const ROUTINE: &str = "test(/^manual::breakages::/)";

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
    /// Run only this part. Can be given several times.
    #[arg(long = "part", value_name = "PART", value_enum, default_values_t = Part::value_variants().to_vec())]
    parts: Vec<Part>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// The slow tests, with debug builds.
    Slow,
    /// The conformance tests and the stored samples, with the shipped binaries.
    Binaries,
    /// The recipes and the manual's guides, with the shipped images.
    Images,
    /// The routine operations, with the shipped images.
    Routine,
    /// The main jobs in a virtual machine with 32 CPUs and an ordinary host's kernel settings, with the shipped binaries.
    Host,
    /// Simulations and property tests with more seeds, with debug builds.
    Sweeps,
}

/// Tests, with the name of their step.
type Run = (&'static str, Nextest);

/// Runs all tests even after a failure. Returns whether they have passed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let chosen = chosen_images(&args.images)?;
    let shipped = Output::of_release(Target::of_this_machine()?, &args.profile);
    let has_host = args.parts.contains(&Part::Host);
    let mut steps = Steps::default();
    let runs = steps.run("build", || {
        setup::for_tests()?;
        let mut runs = Vec::new();
        for part in &args.parts {
            runs.extend(prepare(*part, &chosen, &shipped, &args.profile)?);
        }
        ensure!(
            has_host || !runs.is_empty(),
            "these images have no test in this part"
        );
        runs.iter().try_for_each(|(_, tests)| tests.build())?;
        Ok(runs)
    });
    if has_host && runs.is_some() {
        steps.run("large host", || {
            virtual_machine::run(virtual_machine::LARGE_HOST, &shipped.dir, &chosen)
        });
    }
    for (name, mut tests) in runs.unwrap_or_default() {
        tests
            .variables
            .extend(["TEST_SEED", "PROPTEST_RNG_SEED"].map(|it| (it, "1".to_owned())));
        tests.run_step(&mut steps, name);
    }
    Ok(steps.finish())
}

/// Provides the binaries or images that a part needs, and returns its tests.
fn prepare(part: Part, chosen: &[String], shipped: &Output, profile: &str) -> Result<Vec<Run>> {
    let own = packages_of(chosen);
    let (name, mut tests) = match part {
        Part::Slow => {
            return Ok(vec![(
                "slow tests",
                on_loopback(&format!("{own} & not default()")),
            )]);
        }
        Part::Sweeps => return Ok(sweeps(chosen)),
        Part::Host => {
            candidate::provide(shipped, chosen, profile)?;
            return Ok(Vec::new());
        }
        Part::Binaries => {
            candidate::provide(shipped, chosen, profile)?;
            (
                "shipped binaries",
                on_loopback(&format!("{own} & {OF_ANY_BUILD}")),
            )
        }
        Part::Images => {
            setup::for_podman()?;
            let filter = format!("not ({LONG} | {ROUTINE})");
            ("shipped images", in_containers(chosen, profile, &filter)?)
        }
        Part::Routine => (
            "routine operations",
            in_containers(chosen, profile, ROUTINE)?,
        ),
    };
    tests
        .variables
        .push(("TEST_BINARIES", shipped.dir.display().to_string()));
    Ok(vec![(name, tests)])
}

fn sweeps(chosen: &[String]) -> Vec<Run> {
    let mut runs = Vec::new();
    for (image, filter, variable, size) in SWEEPS {
        if chosen.iter().any(|it| it == image) {
            let mut sweep = on_loopback(filter);
            sweep.variables.push((variable, size.to_string()));
            runs.push((filter, sweep));
        }
    }
    runs
}

/// Builds the images for the chosen images' tests in containers, and returns the tests that match a filter of nextest.
fn in_containers(chosen: &[String], profile: &str, filter: &str) -> Result<Nextest> {
    let (mut tests, needed) = end_to_end::tests_counted_for(chosen)?;
    end_to_end::prepare()?;
    images::build_as_released(&needed, profile)?;
    tests
        .arguments
        .extend(["--ignore-default-filter", "--filterset", filter].map(String::from));
    Ok(tests)
}

/// A filter of nextest for the crates of these images.
pub(crate) fn packages_of(images: &[String]) -> String {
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
