//! Checks that builds are reproducible. Otherwise a release check could not continue on another machine.

use anyhow::{Context, Result};

use crate::commit::Commit;
use crate::dist::contents::Contents;
use crate::dist::{self, Output};
use crate::process::{cargo, command, run as run_command, run_quietly};

/// All images are built alike, and this one is the smallest.
const IMAGE: &str = "container-init";

/// Builds an image from nothing in another directory, and compares all its files with those of the candidate.
pub(super) fn compare_with(candidate: &Output) -> Result<()> {
    Commit::of_clean_checkout(&e2e::root())?;
    super::provide(candidate, &[IMAGE.to_owned()], dist::DIST)?;

    // Inside this checkout, cargo would merge the two copies of `.cargo/config.toml`.
    let clone = tempfile::tempdir()?;
    run_quietly(command("git", &["clone", "."]).arg(clone.path()))?;
    let mut build = cargo(&["xtask", "dist", IMAGE]);
    build
        .current_dir(&clone)
        .env("CARGO_TARGET_DIR", clone.path().join("target"));
    run_command(&mut build)?;

    let mut diff = command("diff", &["--recursive", "--brief"]);
    diff.arg(Contents::of(IMAGE, candidate).dir)
        .arg(clone.path().join("dist/images").join(IMAGE));
    run_command(&mut diff).with_context(|| {
        format!(
            "two builds of {IMAGE} differ; if the tools have changed since the first one, remove {}",
            candidate.dir.display()
        )
    })?;
    println!("two builds of {IMAGE} are equal");
    Ok(())
}
