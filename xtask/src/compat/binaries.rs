//! Builds binaries of the baseline once, into the user's cache.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use testing::baseline;

use crate::process::{cargo, run as run_command};
use crate::target::Target;

/// Returns a directory that has the baseline's binaries of these images.
pub(super) fn provide(images: &[&str]) -> Result<PathBuf> {
    let dir = testing::cache_dir().join("baseline").join(baseline::COMMIT);
    let missing: Vec<_> = images.iter().filter(|it| !dir.join(it).exists()).collect();
    if missing.is_empty() {
        return Ok(dir);
    }

    let cannot_write = || format!("cannot write to the cache {}", dir.display());
    fs::create_dir_all(&dir).with_context(cannot_write)?;
    // A binary is renamed into place, so that another clone never runs a partial one.
    let source = tempfile::tempdir_in(&dir).with_context(cannot_write)?;
    baseline::extract(&[], source.path())?;
    let triple = Target::of_this_machine()?.triple();
    let target = source.path().join("target");
    let mut build = cargo(&["build", "--locked", "--target", &triple]);
    build
        .args(missing.iter().map(|image| format!("--package={image}")))
        .current_dir(source.path())
        .env("CARGO_TARGET_DIR", &target)
        .env("BUILD_GIT_COMMIT", baseline::COMMIT);
    run_command(&mut build)?;

    for image in missing {
        let built = target.join(&triple).join("debug").join(image);
        fs::rename(built, dir.join(image)).with_context(cannot_write)?;
    }
    Ok(dir)
}
