//! `release-check`: runs every check that a tag needs, and remembers which have passed.
//!
//! `plan` lists the steps, and `record` is the file of those that have passed. `progress` decides which of its entries
//! count, and `runner` runs the other steps.

mod plan;
mod progress;
mod record;
mod runner;

use std::path::{Path, PathBuf};

use anyhow::Result;

use self::progress::Progress;
use self::runner::Runner;
use crate::process::all_images;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only these steps and the builds that they need. The exit code then refers to them alone.
    #[arg(value_name = "STEP")]
    steps: Vec<String>,
    /// The file that records the passed steps. Copy it to continue on another machine [default: dist/release-check.txt]
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    /// Print the table of steps, and run nothing. Fails unless they have passed.
    #[arg(long)]
    status: bool,
}

/// Returns whether all selected steps have passed, in this run or an earlier one.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let plan = plan::steps()?;
    let selected = plan::select(&plan, &args.steps)?;
    let record = args.record.clone().unwrap_or_else(default_record);

    let mut runner = Runner::new(&plan, Progress::open(&e2e::root(), all_images()?, &record)?);
    if !args.status {
        runner.run(&selected)?;
    }
    println!("\n{}", runner.table());
    Ok(runner.have_passed(&selected))
}

pub(crate) fn default_record() -> PathBuf {
    e2e::root().join("dist/release-check.txt")
}

/// Fails unless this checkout has the binaries of all architectures, and every step has passed with them.
pub(crate) fn require_passed(record: &Path) -> Result<()> {
    Progress::open(&e2e::root(), all_images()?, record)?.require_publishable(&plan::steps()?)
}

#[cfg(test)]
mod tests;
