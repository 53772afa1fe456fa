//! Measures an image beside the tool that it replaces, or beside an older binary of itself. Both do
//! the same work in the same run and take turns, so that a change of the machine's speed affects
//! both.
//!
//! Shared modules, in reading order: `machine` describes the machine and assigns its cores, `child`
//! starts programs that never outlive the run, `usage` reads CPU time and memory from /proc,
//! `figures` collects the results of all rounds, `load` generates closed-loop and open-loop load,
//! `http` makes requests for it, and `report` writes tables and checks limits. Each image has a
//! module of its own that describes the benchmark as an [`Image`].
//!
//! Timings are reported, never asserted: a run fails only on wrong answers. A complete run of one
//! image takes about ten minutes.

#![expect(
    clippy::print_stdout,
    reason = "a command-line tool tells what it does on stdout"
)]

mod ambassador_proxy;
mod child;
mod container_init;
mod figures;
mod http;
mod leader_elector;
mod load;
mod log_sidecar;
mod machine;
mod metrics_adapter;
mod report;
mod scatter_gather;
mod sizes;
mod usage;
mod workqueue_worker;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use tempfile::TempDir;

use machine::Layout;
use report::Report;

/// The allocator that the images use, because some of their code is measured inside this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The benchmarks of all images, and that of their management interface.
const IMAGES: [&Image; 8] = [
    &ambassador_proxy::IMAGE,
    &container_init::IMAGE,
    &leader_elector::IMAGE,
    &log_sidecar::IMAGE,
    &metrics_adapter::IMAGE,
    &scatter_gather::IMAGE,
    &workqueue_worker::IMAGE,
    &ambassador_proxy::management::INTERFACE,
];
/// Limit of open files: enough for 10,000 clients and the files that the programs open.
const OPEN_FILES: u64 = 32_768;
/// Time between two checks of a condition. Short, because the waiting time is often the result.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Measure an image beside the tool that it replaces, and write docs/benchmarks.md.
#[derive(Parser)]
#[command(name = "cargo xtask bench")]
struct Args {
    /// Image to measure, or `management` for the interface that all images share [default: all].
    image: Option<String>,
    #[command(flatten)]
    options: Options,
}

/// Options of a run.
#[derive(clap::Args, Clone, Default)]
struct Options {
    /// Binary to measure [default: the one in `dist/`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Compare with this older binary of the image instead of with the tool that it replaces.
    #[arg(long, value_name = "FILE")]
    against: Option<PathBuf>,
    /// Make a short run, to check that the benchmark works. Do not quote its figures.
    #[arg(long)]
    quick: bool,
    /// Run only this group of measurements. Can be repeated; a wrong name lists all groups.
    #[arg(long, value_name = "GROUP")]
    only: Vec<String>,
    /// Run a soak test instead: this many minutes of load while servers are killed and restarted.
    #[arg(long, value_name = "MINUTES")]
    soak: Option<u32>,
    /// Document to write [default: docs/benchmarks.md, but only after a complete run].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// The benchmark of one image.
struct Image {
    /// Name on the command line, and marker of the benchmark's part of the document.
    name: &'static str,
    /// Name of the binary in `dist/`.
    binary: &'static str,
    /// Names of all programs that the image is compared with, for the title.
    peers: &'static str,
    /// Executable of the tool that the image is measured against, such as `tini`. Empty if the benchmark measures only
    /// our own binary.
    peer: &'static str,
    /// Programs that must be installed, each with the flag that prints its version. An empty flag
    /// leaves the version out of the report.
    programs: &'static [(&'static str, &'static str)],
    /// Whether the program under test has a core of its own.
    pinned: bool,
    /// How the figures are measured, for the head of the report.
    method: &'static str,
    /// Groups of measurements by name, in the order in which they run.
    groups: &'static [(&'static str, Group)],
    /// The soak test, if the image has one.
    soak: Option<Soak>,
}

/// A group of measurements. It adds its tables and limits to the report.
type Group = fn(&Bench, &mut Report) -> Result<()>;
/// A soak test of the given duration: load while servers fail.
type Soak = fn(&Bench, Duration, &mut Report) -> Result<()>;

/// One of the two programs that are compared.
#[derive(Debug)]
struct Program {
    /// Name in tables.
    name: &'static str,
    path: PathBuf,
    /// Whether this is a binary of the image, current or older, and not the other tool.
    is_image: bool,
}

/// The environment that all groups of measurements share.
struct Bench {
    options: Options,
    layout: Layout,
    /// The image's program, then the one that it is compared with.
    programs: [Program; 2],
    /// Folder for files and logs, removed at the end. It lies below `target/` and so on a disk, not
    /// in memory.
    folder: TempDir,
    open_files: u64,
}

fn main() -> Result<()> {
    let Args { image, options } = Args::parse();

    let images: Vec<&Image> = IMAGES
        .into_iter()
        .filter(|candidate| image.as_deref().is_none_or(|name| candidate.name == name))
        .collect();
    ensure!(
        !images.is_empty(),
        "unknown image; there are benchmarks of: {}",
        IMAGES.map(|image| image.name).join(", ")
    );

    for image in images {
        image.run(&options)?;
    }
    Ok(())
}

// === impl Image ===

impl Image {
    /// Runs the selected measurements, prints the report and writes the document.
    fn run(&self, options: &Options) -> Result<()> {
        let groups: Vec<&str> = self.groups.iter().map(|(name, _)| *name).collect();
        for name in &options.only {
            ensure!(
                groups.contains(&&**name),
                "unknown group \"{name}\"; the groups are: {}",
                groups.join(", ")
            );
        }

        machine::find("setpriv")?;
        machine::find("taskset")?;
        for (program, _) in self.programs {
            machine::find(program)?;
        }

        let bench = self.bench(options)?;
        if self.pinned {
            // The load generator must not use the core of the program under test.
            machine::stay_on(&bench.layout.rest)?;
        }

        let title = match &options.against {
            Some(_) => format!("{} compared with an older binary", self.name),
            None => format!("{} compared with {}", self.name, self.peers),
        };
        let mut report = Report::new(&title, self.head(&bench));
        let result = self.measure(&bench, &mut report);

        // Print the report even after an error: it has the results up to there.
        println!("\n{}", report.markdown());
        result?;

        let Some(path) = options.document() else {
            println!("docs/benchmarks.md is unchanged: only a complete run replaces it");
            return Ok(());
        };
        report.write(self.name, &path)
    }

    /// Runs the soak test or the selected groups of measurements.
    fn measure(&self, bench: &Bench, report: &mut Report) -> Result<()> {
        let options = &bench.options;
        if let Some(minutes) = options.soak {
            let Some(soak) = self.soak else {
                bail!("{} has no soak test", self.name);
            };
            return soak(bench, Duration::from_secs(60) * minutes, report);
        }

        for (name, group) in self.groups {
            if options.only.is_empty() || options.only.iter().any(|selected| selected == name) {
                group(bench, report)?;
            }
        }

        Ok(())
    }

    /// Prepares the environment of a run: binaries, cores, folder and limit of open files.
    fn bench(&self, options: &Options) -> Result<Bench> {
        let target = root().join("target");
        std::fs::create_dir_all(&target)?;
        let binary = options
            .binary
            .clone()
            .unwrap_or_else(|| root().join("dist").join(self.binary));
        ensure!(
            binary.is_file(),
            "{} does not exist; run: cargo xtask dist {}",
            binary.display(),
            self.binary
        );

        let peer = match &options.against {
            Some(path) => Program {
                name: "before",
                path: path.canonicalize()?,
                is_image: true,
            },
            None => Program {
                name: self.peer,
                path: match self.peer {
                    "" => PathBuf::new(),
                    peer => machine::find(peer)?,
                },
                is_image: false,
            },
        };

        Ok(Bench {
            options: options.clone(),
            layout: Layout::new()?,
            programs: [
                Program {
                    name: self.binary,
                    path: binary.canonicalize()?,
                    is_image: true,
                },
                peer,
            ],
            folder: tempfile::tempdir_in(target).context("create a folder for the programs")?,
            open_files: machine::raise_open_files(OPEN_FILES),
        })
    }

    /// Lines for the head of the report: command, machine, programs, binary, cores and method.
    fn head(&self, bench: &Bench) -> Vec<String> {
        let options = &bench.options;
        let mut command = format!("Command: `cargo xtask bench {}", self.name);
        if options.quick {
            command.push_str(" --quick");
        }
        if options.against.is_some() {
            command.push_str(" --against …");
        }
        if let Some(minutes) = options.soak {
            command.push_str(&format!(" --soak {minutes}"));
        }
        for group in &options.only {
            command.push_str(&format!(" --only {group}"));
        }

        let mut head = vec![command + "`"];
        head.extend(machine::describe());
        let programs = self.programs.iter().filter(|(_, flag)| !flag.is_empty());
        let versions = programs.map(|(name, flag)| machine::version_of(name, flag));
        let versions: Vec<String> = versions.collect();
        if !versions.is_empty() {
            head.push(format!("Programs: {}", versions.join("; ")));
        }
        let binary = &bench.programs[0].path;
        let shown = binary
            .strip_prefix(root())
            .ok()
            .or(binary.file_name().map(Path::new));
        head.push(format!("Binary: `{}`", shown.unwrap_or(binary).display()));
        if self.pinned {
            head.push(format!("Cores: {}", bench.layout.describe()));
        }
        head.push(format!("Method: {}", self.method));
        head
    }
}

// === impl Options ===

impl Options {
    /// The document to write, if any. Results of an incomplete run never replace
    /// docs/benchmarks.md.
    fn document(&self) -> Option<PathBuf> {
        if self.output.is_some() {
            return self.output.clone();
        }
        let is_complete =
            !self.quick && self.against.is_none() && self.soak.is_none() && self.only.is_empty();
        is_complete.then(|| root().join("docs/benchmarks.md"))
    }
}

// === impl Bench ===

impl Bench {
    fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns `whole`, or a tenth of it in a short run.
    fn scaled(&self, whole: usize) -> usize {
        if self.options.quick {
            whole.div_ceil(10)
        } else {
            whole
        }
    }

    /// Warm-up and measuring time of one measurement. In five seconds there are at least 100,000
    /// requests, and one tick of the kernel's CPU accounting is only 0.2 % of the time.
    fn window(&self) -> load::Window {
        let [warm, measured] = if self.options.quick {
            [100, 500]
        } else {
            [500, 5_000]
        };
        load::Window {
            warm: Duration::from_millis(warm),
            measured: Duration::from_millis(measured),
        }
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

/// The root folder of the workspace.
fn root() -> PathBuf {
    e2e::root()
}

#[cfg(test)]
mod tests {
    use super::Options;

    #[test]
    fn a_part_of_the_results_is_not_written() {
        assert!(Options::default().document().is_some());
        let part = Options {
            only: vec!["cpu".into()],
            ..Options::default()
        };
        assert_eq!(part.document(), None);
        let other = Options {
            against: Some("before".into()),
            ..Options::default()
        };
        assert_eq!(other.document(), None);
    }
}
