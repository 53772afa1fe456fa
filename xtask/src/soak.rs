//! `soak`: runs the tests that take too long for `ci`. Each run prints its first seed, which is random.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::process::{cargo, chosen_images, command, run as run_command};

/// Tests that take long, and how many times they run.
struct Run {
    image: &'static str,
    /// Each repetition has another random seed.
    repetitions: u32,
    /// Variable that sets the size of a test, and its value.
    amount: (&'static str, &'static str),
    /// Arguments of cargo, separated by spaces.
    cargo: &'static str,
}

/// The results of the tests that have run.
#[derive(Default)]
struct Report {
    lines: Vec<String>,
    has_failure: bool,
}

/// The script that boots a virtual machine and tests binaries in it.
const VIRTUAL_MACHINE: &str = "tests/vm/run.sh";

const RUNS: [Run; 25] = [
    Run {
        image: "ambassador-proxy",
        repetitions: 3,
        amount: SEEDS,
        cargo: "test --release -p routing --lib simulation",
    },
    Run {
        image: "ambassador-proxy",
        repetitions: 1,
        amount: CASES,
        cargo: "test --release -p ambassador-proxy -p cache-pools -p cache-protocol -p routing --lib",
    },
    Run {
        image: "ambassador-proxy",
        repetitions: 1,
        amount: CASES,
        cargo: "xtask dist --profile release ambassador-proxy",
    },
    Run {
        image: "ambassador-proxy",
        repetitions: 1,
        amount: CASES,
        cargo: "xtask bench ambassador-proxy --soak 10",
    },
    Run {
        image: "leader-elector",
        repetitions: 3,
        amount: SEEDS,
        cargo: "test --release -p raft-leases --lib simulation",
    },
    Run {
        image: "leader-elector",
        repetitions: 1,
        amount: CASES,
        cargo: "test --release -p raft-leases --lib",
    },
    Run {
        image: "log-sidecar",
        repetitions: 3,
        amount: SEEDS,
        cargo: "test --release -p tailing --lib simulation",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: KILLS,
        cargo: "test --release -p log-sidecar --test it crashes",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: SECONDS,
        cargo: "test --release -p log-sidecar --test it outage",
    },
    Run {
        image: "log-sidecar",
        repetitions: 1,
        amount: THOROUGH,
        cargo: "test --release -p log-sidecar --test it matrix",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: CASES,
        cargo: "test --release -p metrics-adapter --lib",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: CASES,
        cargo: "test --release -p statsd --lib",
    },
    Run {
        image: "scatter-gather",
        repetitions: 3,
        amount: SEEDS,
        cargo: "test --release -p gathering --lib chaos",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 3,
        amount: SEEDS,
        cargo: "test --release -p queue --lib everything",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 1,
        amount: GIGABYTES,
        cargo: "test --release -p workqueue-worker --test it gigabytes",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 1,
        amount: ("TEST_SEEDS", "500"),
        cargo: "test --release -p workqueue-worker --test it reruns::",
    },
    Run {
        image: "ambassador-proxy",
        repetitions: 1,
        amount: THOROUGH,
        cargo: "test --release -p ambassador-proxy --test it",
    },
    Run {
        image: "metrics-adapter",
        repetitions: 1,
        amount: THOROUGH,
        cargo: "test --release -p metrics-adapter -p jmx",
    },
    Run {
        image: "scatter-gather",
        repetitions: 1,
        amount: FEW_SEEDS,
        cargo: "test --release -p gathering --lib gather::simulation",
    },
    Run {
        image: "workqueue-worker",
        repetitions: 1,
        amount: FEW_SEEDS,
        cargo: "test --release -p queue -p queue-store -p command-quoting -p workqueue-worker --lib",
    },
    Run {
        image: "leader-elector",
        repetitions: 1,
        amount: THOROUGH,
        cargo: "test --release -p leader-elector --test it management::",
    },
    // The document search and the overload tests need all images. They count for container-init, which holds their pods.
    Run {
        image: "container-init",
        repetitions: 1,
        amount: CHAOS,
        cargo: "xtask images --main-containers",
    },
    Run {
        image: "container-init",
        repetitions: 1,
        amount: CHAOS,
        cargo: "xtask images --profile release",
    },
    Run {
        image: "container-init",
        repetitions: 1,
        amount: CHAOS,
        cargo: "test -p e2e --test it document_search::soak -- --nocapture",
    },
    Run {
        image: "container-init",
        repetitions: 1,
        amount: THOROUGH,
        cargo: "test -p e2e --test it overload:: -- --nocapture --test-threads 1",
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
    let runs: Vec<&Run> = RUNS
        .iter()
        .filter(|run| images.iter().any(|image| image == run.image))
        .collect();
    ensure!(
        !runs.is_empty(),
        "no long tests exist for {}",
        images.join(", ")
    );

    let mut report = Report::default();
    for run in runs {
        for _ in 0..run.repetitions {
            // The shift leaves room for the seeds that follow the first one.
            let seed = RandomState::new().build_hasher().finish() >> 16;
            let name = format!("TEST_SEED={seed} {}", run.cargo);
            report.record(&name, || run.start(seed));
        }
    }
    if cfg!(target_arch = "x86_64") {
        report.record(VIRTUAL_MACHINE, || run_in_virtual_machine(&images));
    }

    println!("\n{}", report.lines.join("\n"));
    Ok(!report.has_failure)
}

/// Tests the images on Debian's kernel with cgroup v2, whatever this machine has.
fn run_in_virtual_machine(images: &[String]) -> Result<()> {
    run_command(cargo(&["xtask", "dist", "--profile", "release"]).args(images))?;
    run_command(command("bash", &[VIRTUAL_MACHINE, "dist"]).args(images))
}

// === impl Report ===

impl Report {
    /// Runs a test, and adds a line with its result and its duration.
    fn record(&mut self, name: &str, test: impl FnOnce() -> Result<()>) {
        let start = Instant::now();
        let is_ok = test().is_ok();
        let minutes = start.elapsed().as_secs_f64() / 60.0;

        let verdict = if is_ok { "ok" } else { "FAILED" };
        self.lines
            .push(format!("{verdict:<8}{minutes:>6.1} min  {name}"));
        self.has_failure |= !is_ok;
    }
}

// === impl Run ===

impl Run {
    /// Runs the tests once, with this seed as the first one.
    fn start(&self, seed: u64) -> Result<()> {
        let (variable, value) = self.amount;
        println!("\n== TEST_SEED={seed} {variable}={value}");
        let arguments: Vec<&str> = self.cargo.split(' ').collect();
        let mut test = cargo(&arguments);
        test.env("TEST_SEED", seed.to_string()).env(variable, value);
        run_command(&mut test)
    }
}
