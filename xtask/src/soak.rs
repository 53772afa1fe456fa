//! `soak`: runs the tests that take too long for `ci`. Each run prints its first seed, which is random.
//!
//! The tests in containers and in the virtual machine, the stored samples and the conformance tests run the
//! binaries that a release ships.

use std::hash::{BuildHasher, Hasher, RandomState};

use anyhow::Result;

use crate::gate::OF_ANY_BUILD;
use crate::nextest::Nextest;
use crate::process::{cargo, chosen_images, run as run_command};
use crate::steps::Steps;
use crate::{dist, end_to_end, setup, virtual_machine};

/// Tests that take long, and how many times they run.
struct Run {
    image: &'static str,
    /// Each repetition has another random seed.
    repetitions: u32,
    /// Variable that sets the size of a test, and its value.
    amount: (&'static str, &'static str),
    /// Arguments of nextest, separated by spaces. With `--release`, they must leave out the tests that need a debug build.
    tests: &'static str,
}

const RUNS: [Run; 22] = [
    Run {
        image: "ambassador-proxy",
        repetitions: 3,
        amount: SEEDS,
        tests: "--release -p routing --lib simulat",
    },
    Run {
        image: "ambassador-proxy",
        repetitions: 1,
        amount: CASES,
        tests: "--release -p ambassador-proxy -p cache-pools -p cache-protocol -p routing --lib",
    },
    Run {
        image: "leader-elector",
        repetitions: 3,
        amount: SEEDS,
        tests: "--release -p raft-leases --lib simulation",
    },
    Run {
        image: "leader-elector",
        repetitions: 1,
        amount: CASES,
        tests: "--release -p raft-leases --lib",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: ("TEST_SEEDS", "10000"),
        tests: "--release -p tailing --lib simulation",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: KILLS,
        tests: "--release -p log-sidecar --test it crashes",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: SECONDS,
        tests: "--release -p log-sidecar --test it rotations_during_an_outage",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: THOROUGH,
        tests: "--release -p log-sidecar --test it matrix",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: CASES,
        tests: "--release -p metrics-adapter --lib",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: CASES,
        tests: "--release -p statsd --lib",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: SEEDS,
        tests: "--release -p otlp --lib",
    },
    Run {
        image: "scatter-gather",
        repetitions: 3,
        amount: SEEDS,
        tests: "--release -p gathering --lib chaos",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 3,
        amount: SEEDS,
        tests: "--release -p queue --lib everything",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 1,
        amount: GIGABYTES,
        tests: "--release -p workqueue-worker --test it all_output_is_passed_on_and_costs_little_memory",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 1,
        amount: ("TEST_SEEDS", "500"),
        tests: "--release -p workqueue-worker --test it reruns::",
    },
    Run {
        image: "ambassador-proxy",
        repetitions: 1,
        amount: THOROUGH,
        tests: "--release -p ambassador-proxy --test it -- --skip verdict::",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: THOROUGH,
        tests: "--release -p metrics-adapter -p jmx --lib --test it -- --skip verdict::",
    },
    Run {
        image: "scatter-gather",
        repetitions: 1,
        amount: FEW_SEEDS,
        tests: "--release -p gathering --lib gather::simulation",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 1,
        amount: FEW_SEEDS,
        tests: "--release -p queue -p queue-store -p command-quoting -p workqueue-worker --lib --run-ignored=all",
    },
    Run {
        image: "leader-elector",
        repetitions: 1,
        amount: THOROUGH,
        tests: "--release -p leader-elector --test it management::",
    },
    // The document search and the overload tests need all images. They count for container-init, which holds their pods.
    Run {
        image: "container-init",
        repetitions: 1,
        amount: CHAOS,
        tests: "-p e2e --test containers document_search::soak --no-capture",
    },
    Run {
        image: "container-init",
        repetitions: 1,
        amount: THOROUGH,
        tests: "-p e2e --test containers overload:: --no-capture",
    },
];
/// Number of seeds for a simulation, beginning with `TEST_SEED`.
const SEEDS: (&str, &str) = ("TEST_SEEDS", "100000");
/// The same for simulations in which a seed takes seconds.
const FEW_SEEDS: (&str, &str) = ("TEST_SEEDS", "100");
/// If set, tests that call `testing::rng::amount` run at their full size.
const THOROUGH: (&str, &str) = ("TEST_SEEDS", "1");
/// Number of times that a process is killed.
const KILLS: (&str, &str) = ("TEST_SEEDS", "100");
/// Seconds for which a store does not respond.
const SECONDS: (&str, &str) = ("TEST_SEEDS", "600");
/// Seconds for which containers of the document search fail.
const CHAOS: (&str, &str) = ("CHAOS_SECONDS", "600");
/// Gigabytes that a command prints.
const GIGABYTES: (&str, &str) = ("TEST_SEEDS", "10");
/// Number of random cases for a property test.
const CASES: (&str, &str) = ("PROPTEST_CASES", "20000");

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to test. Without a name, all are tested.
    images: Vec<String>,
}

/// Runs the tests of the chosen images, even after a failure. An image takes half an hour to two hours.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let images = chosen_images(&args.images)?;
    let mut steps = Steps::default();
    if steps.run("setup", end_to_end::prepare).is_none() {
        return Ok(steps.finish());
    }
    steps.run("slow tests", || {
        let flags = args.images.iter().map(|image| format!("--image={image}"));
        run_command(cargo(&["xtask", "test", "--slow"]).args(flags))
    });
    steps.run("compat", || {
        run_command(cargo(&["xtask", "compat"]).args(&images))
    });

    // The tests of all images together count for container-init.
    let tests_all = images.iter().any(|image| image == "container-init");
    let (in_containers, needed) = end_to_end::tests_counted_for(&images)?;
    if steps
        .run("shipped images", || {
            crate::images::build(&needed, dist::DIST)
        })
        .is_none()
    {
        return Ok(steps.finish());
    }
    in_containers.run(&mut steps);
    if tests_all {
        test_manual(&mut steps);
    }
    test_shipped_binaries(&mut steps, &images);

    for run in RUNS
        .iter()
        .filter(|run| images.iter().any(|image| image == run.image))
    {
        for _ in 0..run.repetitions {
            // The shift leaves room for the seeds that follow the first one.
            let seed = RandomState::new().build_hasher().finish() >> 16;
            run.start(&mut steps, seed);
        }
    }
    if images.iter().any(|image| image == "ambassador-proxy") {
        steps.run("the proxy under load", || {
            run_command(&mut cargo(&[
                "xtask",
                "bench",
                "ambassador-proxy",
                "--soak",
                "10",
            ]))
        });
    }
    Ok(steps.finish())
}

/// Runs all blocks of the READMEs, quickstarts and guides with Docker, and then with Podman.
fn test_manual(steps: &mut Steps) {
    let arguments = [
        "--ignore-default-filter",
        // The tests of routine operations belong to `gate`.
        "--filterset=test(/^manual::/) - test(/^manual::(breakages::.*|compose_guide|pods)::/)",
    ];
    end_to_end::nextest(arguments.map(String::from).into()).run(steps);

    if steps.run("install Podman", setup::for_podman).is_some() {
        let arguments = [
            "--ignore-default-filter",
            // The tests in the modules below `manual` add commands of their own, which only Docker has.
            r"--filterset=test(/^manual::\w+$/) | test(/^podman::/)",
        ];
        let mut nextest = end_to_end::nextest(arguments.map(String::from).into());
        nextest.variables = vec![("TEST_PODMAN", "1".to_owned())];
        nextest.run(steps);
    }
}

/// Tests the binaries in `dist/` on loopback, and on Debian's kernel with cgroup v2.
fn test_shipped_binaries(steps: &mut Steps, images: &[String]) {
    let mut arguments = [
        "--test=it",
        "--ignore-default-filter",
        "--filterset",
        OF_ANY_BUILD,
    ]
    .map(String::from)
    .to_vec();
    arguments.extend(images.iter().map(|image| format!("--package={image}")));
    let mut on_loopback = Nextest::new("default", arguments);
    on_loopback.variables = vec![
        ("TEST_BINARIES", "dist".to_owned()),
        (THOROUGH.0, THOROUGH.1.to_owned()),
    ];
    on_loopback.run(steps);

    if cfg!(target_arch = "x86_64") {
        steps.run("cgroup v2", || {
            virtual_machine::run(virtual_machine::CGROUPS, "dist".as_ref(), images)
        });
    }
}

// === impl Run ===

impl Run {
    /// Runs the tests once, with this seed as the first one.
    fn start(&self, steps: &mut Steps, seed: u64) {
        let (variable, value) = self.amount;
        let mut tests = Nextest::new("soak", self.tests.split(' ').map(String::from).collect());
        tests.variables = vec![
            ("TEST_SEED", seed.to_string()),
            (variable, value.to_owned()),
        ];

        let name = format!(
            "TEST_SEED={seed} {variable}={value} cargo nextest run -P soak {}",
            self.tests
        );
        tests.run_step(steps, &name);
    }
}
