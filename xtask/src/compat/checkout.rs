//! The sources, tests and binaries of a released commit, in the user's cache. Each is built once.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{patches, selection};
use crate::nextest::Nextest;
use crate::process::{cargo, command, run as run_command};
use crate::target::Target;

/// Names the released tests that are repeated after a failure.
const NEXTEST_CONFIG: &str = "xtask/src/compat/nextest.toml";

pub(super) struct Checkout {
    pub(super) commit: &'static str,
    dir: PathBuf,
    triple: String,
    /// Another clone must not put its binaries in place while the tests run.
    _lock: File,
}

impl Checkout {
    /// Unpacks the sources of a commit, unless the cache has them.
    pub(super) fn of(commit: &'static str) -> Result<Self> {
        let dir = testing::cache_dir().join("released").join(commit);
        let failed = || format!("cannot write to the cache {}", dir.display());
        fs::create_dir_all(dir.join("bin")).with_context(failed)?;
        let lock = File::create(dir.join("lock")).with_context(failed)?;
        if lock.try_lock().is_err() {
            println!("waiting for another `compat` that uses {}", dir.display());
            lock.lock().with_context(failed)?;
        }

        let checkout = Self {
            commit,
            dir,
            triple: Target::of_this_machine()?.triple(),
            _lock: lock,
        };
        if !checkout.source().exists() {
            checkout.unpack().with_context(|| {
                format!("cannot unpack the commit {commit}; in a shallow clone, run `git fetch --unshallow`")
            })?;
        }
        Ok(checkout)
    }

    pub(super) fn has_image(&self, image: &str) -> bool {
        self.source().join("images").join(image).exists()
    }

    /// The directory with the binaries of this commit.
    pub(super) fn binaries(&self) -> PathBuf {
        self.dir.join("bin")
    }

    /// Returns the path of an image's binary, and builds it if necessary.
    pub(super) fn binary(&self, image: &str) -> Result<PathBuf> {
        let binary = self.binaries().join(image);
        if !binary.exists() {
            run_command(&mut self.cargo(&["build", "--package", image, "--target", &self.triple]))?;
            replace(&self.built(image), &binary)?;
        }
        Ok(binary)
    }

    /// Builds the integration tests of these images, and makes them run the binaries in another directory.
    pub(super) fn tests_against(&self, images: &[String], binaries: &Path) -> Result<Nextest> {
        patches::apply(self.commit, &self.source())?;
        let mut list = self.cargo(&[
            "nextest",
            "list",
            "--test=it",
            "--list-type=binaries-only",
            "--message-format=json",
        ]);
        list.args(images.iter().map(|image| format!("--package={image}")));
        let tests = self.dir.join("tests.json");
        run_command(list.stdout(File::create(&tests)?))?;

        // The paths of the binaries are compiled into the tests. Each build puts the old binaries back there, so the
        // tests run from their list, without a further build.
        for image in images {
            replace(&self.built(image), &self.binaries().join(image))?;
            replace(&binaries.join(image), &self.built(image))?;
        }
        // New flags and keys are no break: the tests add them to their lists, and still fail for a missing one. The
        // additions of the previous run are undone first.
        self.extract(&["images/*/tests/offered/*.txt"], &self.dir)?;
        let config = e2e::root().join(NEXTEST_CONFIG);
        let arguments = vec![
            format!("--binaries-metadata={}", tests.display()),
            format!("--tool-config-file=compat:{}", config.display()),
            format!("--filterset={}", selection::filterset()),
        ];
        Ok(Nextest {
            workspace: self.source(),
            variables: vec![("OFFERED_ADD", "1".to_owned())],
            ..Nextest::new("default", arguments)
        })
    }

    fn unpack(&self) -> Result<()> {
        let staging = tempfile::tempdir_in(&self.dir)?;
        self.extract(&[], staging.path())?;
        Ok(fs::rename(staging.path().join("source"), self.source())?)
    }

    /// Writes these files of the commit, or else all, into the directory `source` below `parent`.
    fn extract(&self, paths: &[&str], parent: &Path) -> Result<()> {
        let archive = tempfile::NamedTempFile::new_in(&self.dir)?;
        let mut git = command("git", &["archive", "--prefix=source/", "--output"]);
        run_command(git.arg(archive.path()).arg(self.commit).args(paths))?;
        Ok(tar::Archive::new(File::open(&archive)?).unpack(parent)?)
    }

    fn source(&self) -> PathBuf {
        self.dir.join("source")
    }

    /// Where cargo puts the binary of an image.
    fn built(&self, image: &str) -> PathBuf {
        self.source()
            .join(format!("target/{}/debug/{image}", self.triple))
    }

    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut cargo = cargo(arguments);
        cargo
            .arg("--locked")
            .current_dir(self.source())
            .env("CARGO_TARGET_DIR", self.source().join("target"))
            .env("CARGO_INCREMENTAL", "0")
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("BUILD_GIT_COMMIT", self.commit);
        cargo
    }
}

/// Copies a file without writing into the one at `to`, which may be a hard link into cargo's cache.
fn replace(from: &Path, to: &Path) -> Result<()> {
    let part = to.with_extension("part");
    fs::copy(from, &part)
        .and_then(|_| fs::rename(&part, to))
        .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}
