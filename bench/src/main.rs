//! Measures each image beside the tool that it replaces, or beside an older binary of itself. Both
//! do the same work in the same run and take turns, so that a change of the machine's speed affects
//! both.
//!
//! Each image has a module that describes its benchmark as an [`Image`]. The other modules are:
//!
//! - For measuring: `machine` assigns cores, `child` starts programs that never outlive the run,
//!   `usage` reads CPU time and memory from /proc, `load` and `http` generate load for an `address`,
//!   and `figures` collects the values of all rounds. `everyday` times an operation at two sizes.
//!   `supplied` has the peers that the user supplies.
//! - For the results: `report` has everything that was measured, and `headline` chooses the
//!   ordinary, the best and the worst `comparison`. `page` and `plot` format these three,
//!   `table` formats tables, `origin` says where the figures come from, and `documents` writes the files.
//!
//! Timings are reported, never asserted: a run fails only on wrong responses.

#![expect(
    clippy::print_stdout,
    reason = "a command-line tool reports its progress on standard output"
)]

mod address;
mod ambassador_proxy;
mod child;
mod comparison;
mod container_init;
mod documents;
mod everyday;
mod figures;
mod headline;
mod http;
mod image;
mod leader_elector;
mod load;
mod log_sidecar;
mod machine;
mod metrics_adapter;
mod origin;
mod page;
mod plot;
mod report;
mod scatter_gather;
mod supplied;
mod table;
mod usage;
mod workqueue_worker;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use e2e::root;

use documents::Documents;
use image::{Bench, Image, Program};
use machine::Layout;
use origin::Origin;
use report::Report;
use supplied::SuppliedPeers;

/// The benchmarks of all images, in the order of the page.
const IMAGES: [&Image; 7] = [
    &ambassador_proxy::IMAGE,
    &container_init::IMAGE,
    &leader_elector::IMAGE,
    &log_sidecar::IMAGE,
    &metrics_adapter::IMAGE,
    &scatter_gather::IMAGE,
    &workqueue_worker::IMAGE,
];
/// Time between two checks of a condition. Short, because the waiting time is often the result.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Benchmark images against the tools that they replace, and write docs/benchmarks.md
/// and bench/results.md.
#[derive(Parser, Clone, Default)]
#[command(name = "cargo xtask bench")]
struct Options {
    /// Image to measure [default: all].
    image: Option<String>,
    /// Binary to measure, or a directory with a binary for each image [default: dist].
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Compare with this older binary instead of with other tools, and only print the results. A
    /// directory has a binary for each image.
    #[arg(long, value_name = "PATH", conflicts_with = "output")]
    against: Option<PathBuf>,
    /// Make a short run, to check that the benchmark works. Do not quote its figures.
    #[arg(long)]
    quick: bool,
    /// Run only this group of measurements, and only print the results. Can be repeated; a wrong
    /// name lists all groups.
    #[arg(
        long,
        value_name = "GROUP",
        requires = "image",
        conflicts_with = "output"
    )]
    only: Vec<String>,
    /// Run a soak test instead: this many minutes of load while servers are killed and restarted.
    #[arg(
        long,
        value_name = "MINUTES",
        requires = "image",
        conflicts_with = "output"
    )]
    soak: Option<u32>,
    /// Write the pages below this directory [default: the repository, but not after a short run].
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    #[command(flatten)]
    supplied: SuppliedPeers,
}

fn main() -> Result<()> {
    let options = Options::parse();
    let images = options.images()?;
    // The cores are read once, because measuring an image binds this thread to some of them.
    let layout = Layout::new()?;
    // Missing programs are reported before the first measurement, not after twenty minutes.
    for image in &images {
        image.check(&options)?;
    }

    let origin = Origin::read(&images, &options.supplied);
    let documents = options.output_dir().map(Documents::new);
    if let Some(documents) = &documents
        && options.image.is_none()
    {
        documents.begin(&origin)?;
    }

    // A failure costs only the figures of one image.
    let mut failures = Vec::new();
    for image in images {
        let start = Instant::now();
        let mut report = Report::default();
        let mut result = image.measure(&options, &layout, &mut report);
        // After an error, the report has the results up to there.
        println!("\n## {}\n{}", image.name, report.markdown(image.name, &[]));
        print!("{}{}", report.skipped(), report.goals());
        println!("{} took {} s\n", image.name, start.elapsed().as_secs());

        if let Some(documents) = &documents {
            result = result.and_then(|()| documents.write(image, &report, &origin));
        }
        if let Err(error) = result {
            let failure = format!("the benchmark of {} failed: {error:#}", image.name);
            println!("{failure}\n");
            failures.push(failure);
        }
    }

    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

impl Options {
    /// The images to measure.
    fn images(&self) -> Result<Vec<&'static Image>> {
        let Some(name) = &self.image else {
            for path in self.binary.iter().chain(&self.against) {
                ensure!(
                    path.is_dir(),
                    "{} must be a directory with the binaries of all images; for a single binary, \
                     name its image",
                    path.display()
                );
            }
            return Ok(IMAGES.to_vec());
        };

        let image = IMAGES.into_iter().find(|image| image.name == name);
        let names = IMAGES.map(|image| image.name).join(", ");
        let image =
            image.with_context(|| format!("unknown image \"{name}\"; the images are: {names}"))?;
        Ok(vec![image])
    }

    /// The directory below which the pages are written, if any. Short and partial runs never change
    /// the pages of the repository.
    fn output_dir(&self) -> Option<PathBuf> {
        if self.output.is_some() {
            return self.output.clone();
        }
        let is_complete =
            !self.quick && self.against.is_none() && self.soak.is_none() && self.only.is_empty();
        is_complete.then(root)
    }
}

/// Checks `condition` until it returns a value, and returns that value. Fails after `limit`.
fn until<T>(
    what: &str,
    limit: Duration,
    condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    e2e::wait::until_every(LOOK_EVERY, what, limit, condition)
}

/// Writes a file. An error names its path.
fn write_file(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    std::fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::Options;

    #[test]
    fn only_complete_runs_write_to_the_repository() {
        for (arguments, writes) in [
            ("bench", true),
            ("bench log-sidecar", true),
            ("bench --quick", false),
            ("bench log-sidecar --only saving", false),
            ("bench log-sidecar --against old", false),
            ("bench ambassador-proxy --soak 1", false),
        ] {
            let options = Options::parse_from(arguments.split(' '));
            assert_eq!(options.output_dir().is_some(), writes, "{arguments}");
        }
    }
}
