//! `test`: runs the tests that need no containers.

use anyhow::Result;
use testing::seaweed;

use crate::nextest::Nextest;
use crate::process::{Selection, chosen_images};
use crate::setup;
use crate::steps::{Steps, concurrently};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Run only the slow tests, which otherwise run with --image and in `soak`.
    #[arg(long)]
    slow: bool,
    /// Run only the rules for the whole repository, such as those for documents and manifests.
    #[arg(long, conflicts_with_all = ["images", "slow"])]
    repository: bool,
    /// Has no effect. Scripts may still have this flag.
    #[arg(long, hide = true)]
    no_e2e: bool,
}

impl Args {
    /// Arguments of nextest. Its default filter leaves out the slow tests.
    fn choice(&self) -> Vec<String> {
        let flags: &[&str] = if self.repository {
            &["--package=xtask"]
        } else if self.slow {
            &["--ignore-default-filter", "--filterset=not default()"]
        } else if self.selection.images.is_empty() {
            &[]
        } else {
            &["--ignore-default-filter"]
        };
        let mut arguments = self.selection.packages();
        arguments.extend(flags.iter().map(ToString::to_string));
        arguments
    }
}

/// Runs the tests, and prints the totals on the last line. Returns whether all passed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    chosen_images(&args.selection.images)?;
    let mut nextest = Nextest::new("default", args.choice());

    let install_and_build = || concurrently(setup::for_running_tests, || nextest.build());

    let mut steps = Steps::default();
    let store_dir = tempfile::tempdir()?;
    let report = steps
        .run("setup", setup::for_building_tests)
        .and_then(|()| steps.run("build", install_and_build))
        .and_then(|()| {
            let store = seaweed::start_shared(store_dir.path());
            nextest.variables.extend(
                store
                    .iter()
                    .map(|(_, ports)| (seaweed::SHARED, ports.clone())),
            );
            nextest.run_built(&mut steps)
        });
    let is_success = steps.finish();

    if let Some(report) = report {
        println!(
            "{}. The tests in containers run with: cargo xtask e2e",
            report.totals()
        );
    }
    Ok(is_success)
}
