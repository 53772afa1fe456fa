//! `candidate`: builds the binaries that a release tests and publishes, once for each commit and architecture.
//!
//! The binaries are in `dist/candidate/ARCH/`, which CI does not touch. Beside each one, `IMAGE.stamp` has its commit
//! and its SHA-256. A binary that matches its stamp is used without a build, also if another machine has built it.

mod second_build;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use crate::checksum::sha256;
use crate::commit::Commit;
use crate::dist::contents::Contents;
use crate::dist::{self, Output};
use crate::process::all_images;
use crate::target::Target;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// `x86_64` or `aarch64`.
    #[arg(value_parser = Target::named, default_value = std::env::consts::ARCH)]
    arch: Target,
    /// Build one image a second time, in a new clone, and fail if its files differ.
    #[arg(long, conflicts_with = "arch")]
    reproduce: bool,
}

/// Identifies all binaries of one architecture: the SHA-256 of what `sha256sum` prints for them, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Digest(pub(crate) String);

pub(crate) fn run(args: &Args) -> Result<()> {
    let output = Output::of_release(args.arch, dist::DIST);
    if args.reproduce {
        return second_build::compare_with(&output);
    }
    provide_for_release(&output, &all_images()?, dist::DIST)
}

/// Builds those of the binaries that this commit has not built yet. Uncommitted changes and other profiles than
/// [`dist::DIST`] always need a build. Returns the works whose licence texts were not found.
pub(crate) fn provide(
    output: &Output,
    images: &[String],
    profile: &str,
) -> Result<BTreeSet<String>> {
    let commit = commit_to_stamp(profile);
    let unbuilt = unbuilt(output, images, profile);
    if unbuilt.is_empty() {
        println!("{}: already built from this commit", output.dir.display());
        return Ok(BTreeSet::new());
    }
    if let Some(reason) = dist::missing_tools(&output.target) {
        bail!("cannot build for {}: {reason}", output.target.arch);
    }

    // A build of changed sources can yield an equal binary with other files beside it.
    for path in unbuilt.iter().map(|image| stamp_path(output, image)) {
        if path.exists() {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
    }
    let missing = dist::build_into(output, &unbuilt, profile)?;

    let are_sources_unchanged = commit == commit_to_stamp(profile);
    if let Some(commit) = commit
        && are_sources_unchanged
        && missing.is_empty()
    {
        for image in &unbuilt {
            write_stamp(output, image, &commit)?;
        }
    }
    Ok(missing)
}

/// Like [`provide`], but a missing licence text is an error.
pub(crate) fn provide_for_release(output: &Output, images: &[String], profile: &str) -> Result<()> {
    let missing = Vec::from_iter(provide(output, images, profile)?);
    ensure!(
        missing.is_empty(),
        "a release must carry all licence texts, but these were not found: {}; \
         build it on Debian or Ubuntu, with a toolchain from rustup",
        missing.join(", ")
    );
    Ok(())
}

/// The images for which [`provide`] needs a compiler.
pub(crate) fn unbuilt(output: &Output, images: &[String], profile: &str) -> Vec<String> {
    let mut unbuilt = images.to_vec();
    if let Some(commit) = commit_to_stamp(profile) {
        unbuilt.retain(|image| verified_checksum(output, image, &commit).is_none());
    }
    unbuilt
}

/// Returns `None` unless all binaries were built from this commit, and have not changed since.
pub(crate) fn digest(output: &Output, images: &[String], commit: &Commit) -> Option<Digest> {
    let mut checksums = String::new();
    for image in images {
        checksums += &format!("{}  {image}\n", verified_checksum(output, image, commit)?);
    }
    Some(Digest(sha256(checksums.as_bytes())))
}

/// The commit that fully describes a build with this profile, if there is one.
fn commit_to_stamp(profile: &str) -> Option<Commit> {
    if profile != dist::DIST || dist::is_commit_overridden() {
        return None;
    }
    Commit::of_clean_checkout(&e2e::root()).ok()
}

/// The SHA-256 of a binary, if its stamp has this commit and that value, and its image has the same bytes.
fn verified_checksum(output: &Output, image: &str, commit: &Commit) -> Option<String> {
    let stamp = fs::read_to_string(stamp_path(output, image)).ok()?;
    let checksum = stamp.trim_end().strip_prefix(&format!("{commit} "))?;
    let binary = fs::read(output.binary(image)).ok()?;
    let in_image = fs::read(Contents::of(image, output).binary()).ok()?;
    (binary == in_image && sha256(&binary) == checksum).then(|| checksum.to_owned())
}

fn write_stamp(output: &Output, image: &str, commit: &Commit) -> Result<()> {
    let checksum = sha256(&fs::read(output.binary(image))?);
    let path = stamp_path(output, image);
    fs::write(&path, format!("{commit} {checksum}\n"))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn stamp_path(output: &Output, image: &str) -> PathBuf {
    output.dir.join(format!("{image}.stamp"))
}
