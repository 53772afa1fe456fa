//! Describes the benchmark of an image, and runs its groups of measurements.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::comparison::Case;
use crate::figures::{Subject, measure_in_turn};
use crate::machine::{self, Layout};
use crate::report::Report;
use crate::supplied::SuppliedPeers;
use crate::usage::megabytes;
use crate::{Options, load, root};

/// Limit of open files: enough for 10,000 clients and the files that the programs open.
const OPEN_FILES: u64 = 32_768;
/// Name of the binary of `--against` in tables.
const OLDER_BINARY: &str = "older binary";

/// The benchmark of one image.
pub(crate) struct Image {
    pub(crate) name: &'static str,
    /// The main peer: its name in tables, and its executable.
    pub(crate) peer: (&'static str, &'static str),
    /// Programs that must be installed, each with the flag that prints its version. An empty flag
    /// leaves the version out of the pages.
    pub(crate) programs: &'static [(&'static str, &'static str)],
    /// Python packages that the run installs, as `name==version`.
    pub(crate) packages: &'static [&'static str],
    /// Whether the program under test has a core of its own.
    pub(crate) pinned: bool,
    /// Label of the typical case. The page shows it first, beside the main peer, unless the report
    /// names another case.
    pub(crate) ordinary: &'static str,
    /// One or two sentences on the method, for the short page.
    pub(crate) method: &'static str,
    /// Groups of measurements by name, in the order in which they run.
    pub(crate) groups: &'static [(&'static str, Group)],
    pub(crate) soak: Option<Soak>,
}

/// A group of measurements. It adds its figures to the report.
type Group = fn(&Bench, &mut Report) -> Result<()>;
/// A soak test of the given duration: load while servers fail.
type Soak = fn(&Bench, Duration, &mut Report) -> Result<()>;

/// A program that is measured.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// Name in tables.
    pub(crate) name: &'static str,
    pub(crate) path: PathBuf,
    /// Whether this is a binary of the image, current or older, and not another tool.
    pub(crate) is_image: bool,
}

/// The environment that all groups of measurements share.
pub(crate) struct Bench {
    is_quick: bool,
    pub(crate) layout: Layout,
    /// The image's program, then its main peer or the older binary.
    pub(crate) programs: [Program; 2],
    /// Directory for files and logs, removed at the end. It lies below `target/` and so on a disk, not
    /// in memory.
    dir: TempDir,
    pub(crate) open_files: u64,
    pub(crate) supplied: SuppliedPeers,
}

// === impl Image ===

impl Image {
    /// Fails if a selected group, a binary or another program is missing.
    pub(crate) fn check(&self, options: &Options) -> Result<()> {
        let groups: Vec<&str> = self.groups.iter().map(|(name, _)| *name).collect();
        for name in &options.only {
            ensure!(
                groups.contains(&name.as_str()),
                "{} has no group \"{name}\"; its groups are: {}",
                self.name,
                groups.join(", ")
            );
        }

        machine::find("setpriv")?;
        machine::find("taskset")?;
        for (program, _) in self.programs {
            machine::find(program)?;
        }
        self.compared_programs(options).map(drop)
    }

    /// Runs the soak test or the selected groups of measurements.
    pub(crate) fn measure(
        &self,
        options: &Options,
        layout: &Layout,
        report: &mut Report,
    ) -> Result<()> {
        let bench = self.bench(options, layout)?;
        // The load generator must not use the core of a program that has its own.
        let cores = if self.pinned {
            &layout.rest
        } else {
            &layout.all
        };
        machine::stay_on(cores)?;

        if let Some(minutes) = options.soak {
            let soak = self
                .soak
                .with_context(|| format!("{} has no soak test", self.name))?;
            return soak(&bench, Duration::from_secs(60) * minutes, report);
        }

        for (name, group) in self.groups {
            if options.only.is_empty() || options.only.iter().any(|selected| selected == name) {
                println!("{}: measuring {name}", self.name);
                group(&bench, report).with_context(|| format!("in the group \"{name}\""))?;
            }
        }
        self.measure_size(&bench, report)
    }

    fn measure_size(&self, bench: &Bench, report: &mut Report) -> Result<()> {
        let results = measure_in_turn(1, &mut bench.images(), |program, _, figures| {
            let path = &program.path;
            let file = path
                .metadata()
                .with_context(|| format!("cannot read the size of {}", path.display()))?;
            figures.add("size", megabytes(file.len()));
            Ok(())
        })?;
        let case = Case::cost(Case::SIZE, "MB");
        report.record(case, &results, "size");
        Ok(())
    }

    fn bench(&self, options: &Options, layout: &Layout) -> Result<Bench> {
        let target = root().join("target");
        let dir = std::fs::create_dir_all(&target)
            .and_then(|()| tempfile::tempdir_in(&target))
            .with_context(|| format!("cannot create a directory in {}", target.display()))?;

        let mut programs = self.compared_programs(options)?;
        if options.against.is_some() {
            for (program, name) in programs.iter_mut().zip(["newer", "older"]) {
                program.run_from_copy(&dir.path().join(name), self.name)?;
            }
        }

        Ok(Bench {
            is_quick: options.quick,
            layout: layout.clone(),
            programs,
            dir,
            open_files: machine::raise_open_files(OPEN_FILES),
            supplied: options.supplied.clone(),
        })
    }

    /// The binary under test, and the program that it is compared with.
    fn compared_programs(&self, options: &Options) -> Result<[Program; 2]> {
        let dist = root().join("dist");
        let ours = self.binary(self.name, options.binary.as_ref().unwrap_or(&dist))?;
        let peer = match &options.against {
            Some(path) => self.binary(OLDER_BINARY, path)?,
            None => Program::peer(self.peer.0, self.peer.1)?,
        };
        Ok([ours, peer])
    }

    /// The image's binary at `path`, or in the directory `path`.
    fn binary(&self, name: &'static str, path: &Path) -> Result<Program> {
        let mut file = path.to_owned();
        if path.is_dir() {
            file.push(self.name);
        }
        let path = file.canonicalize().with_context(|| {
            format!(
                "cannot find the binary {}; `cargo xtask dist {}` builds one in dist/",
                file.display(),
                self.name
            )
        })?;

        Ok(Program {
            name,
            path,
            is_image: true,
        })
    }
}

// === impl Program ===

impl Program {
    /// An installed tool.
    pub(crate) fn peer(name: &'static str, executable: &str) -> Result<Self> {
        Ok(Self {
            name,
            path: machine::find(executable)?,
            is_image: false,
        })
    }

    /// Copies the binary into a new directory. The way in which a file was written decides how much
    /// of it the kernel maps at once, so only binaries that were copied alike have comparable memory.
    fn run_from_copy(&mut self, dir: &Path, file_name: &str) -> Result<()> {
        let copy = dir.join(file_name);
        std::fs::create_dir(dir)
            .and_then(|()| std::fs::copy(&self.path, &copy))
            .with_context(|| {
                format!("cannot copy {} to {}", self.path.display(), copy.display())
            })?;
        self.path = copy;
        Ok(())
    }
}

impl Subject for Program {
    fn name(&self) -> &'static str {
        self.name
    }
}

// === impl Bench ===

impl Bench {
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Creates an empty directory that is removed when it is dropped.
    pub(crate) fn new_dir(&self) -> Result<TempDir> {
        tempfile::tempdir_in(self.dir())
            .with_context(|| format!("cannot create a directory in {}", self.dir().display()))
    }

    /// Whether the image is compared with an older binary, and so with no other tool.
    pub(crate) fn has_older_binary(&self) -> bool {
        self.programs[1].is_image
    }

    /// The image's program, then its main peer or the older binary.
    pub(crate) fn both(&self) -> Vec<Program> {
        self.programs.to_vec()
    }

    /// The programs for work that no other tool does: the image's, then the older binary, if any.
    pub(crate) fn images(&self) -> Vec<Program> {
        let mut programs = self.both();
        programs.retain(|program| program.is_image);
        programs
    }

    /// Returns `whole`, or a tenth of it in a short run.
    pub(crate) fn scaled(&self, whole: usize) -> usize {
        if self.is_quick {
            whole.div_ceil(10)
        } else {
            whole
        }
    }

    /// Warm-up and measuring time of one round under load.
    pub(crate) fn window(&self) -> load::Window {
        load::Window {
            warm: Duration::from_millis(300),
            measured: Duration::from_millis(if self.is_quick { 500 } else { 2_000 }),
        }
    }
}
