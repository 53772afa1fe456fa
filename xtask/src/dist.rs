//! `dist`: builds a static binary for each image into the folder `dist/`.
//!
//! The binaries contain glibc; docs/decisions/0001-static-glibc-binaries.md gives the reasons.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::process::{cargo, chosen_images, command, commit_time, revision, run as run_command};
use crate::release::target::Target;

/// Variable that gives `management` the commit of the build.
const COMMIT: &str = "BUILD_GIT_COMMIT";
/// Profile of releases and measurements.
pub(crate) const DIST: &str = "dist";
/// Profile of the tests. After a test run, its binaries exist already.
pub(crate) const TEST: &str = "test";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to build. Without a name, all are built.
    images: Vec<String>,
    /// `dist` for releases and measurements, `dev` for fast builds, or `test` for the binaries that
    /// the tests run.
    #[arg(long, default_value = "dist")]
    profile: String,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    build(&chosen_images(&args.images)?, &args.profile)
}

/// Builds the binaries of these images for this machine, and copies them to `dist/`.
pub(crate) fn build(images: &[String], profile: &str) -> Result<()> {
    let target = Target::of_this_machine();
    let arch = std::env::consts::ARCH;
    build_for(
        images,
        profile,
        &target.with_context(|| format!("the images do not run on {arch}"))?,
    )
}

/// Builds the binaries of these images for a kind of machine, and copies them to `dist/`.
pub(crate) fn build_for(images: &[String], profile: &str, target: &Target) -> Result<()> {
    let mut command = match profile {
        // Building the tests also builds the programs, with the same features as a test run.
        TEST => cargo(&["test", "--no-run", "--test", "it"]),
        _ => cargo(&["build", "--profile", profile]),
    };
    // These variables would replace the flags that make a binary static.
    command
        .env_remove("RUSTFLAGS")
        .env_remove("CARGO_ENCODED_RUSTFLAGS");
    // `/mgmt/v1/info` shows the commit. A build without Git can set the variable itself.
    let is_set = std::env::var_os(COMMIT).is_some_and(|commit| !commit.is_empty());
    if !is_set && profile != TEST {
        command.env(COMMIT, revision());
    }
    let triple = target.triple();
    command.args(["--target", &triple]);
    if let Some(compiler) = target.cross_compiler() {
        let variable = triple.replace('-', "_");
        let linker = format!("CARGO_TARGET_{}_LINKER", variable.to_uppercase());
        command.env(linker, &compiler);
        command.env(format!("CC_{variable}"), compiler);
    }
    if profile == DIST {
        command.args(["--config", &without_paths(&triple)]);
        // C compilers write this time where a source asks for the time of the build, as that of mimalloc does.
        command.env("SOURCE_DATE_EPOCH", commit_time()?.to_string());
    }
    for image in images {
        command.args(["--package", image]);
    }
    run_command(&mut command)?;

    let dist = e2e::root().join("dist");
    // Dockerfiles copy this empty folder, because a scratch image has no `mkdir`. Git does not store
    // empty folders.
    fs::create_dir_all(dist.join("empty")).context("make dist/empty/")?;
    // For images that connect to public servers.
    let authorities = Path::new("/etc/ssl/certs/ca-certificates.crt");
    copy(authorities, &dist.join("ca-certificates.crt")).context("the package ca-certificates")?;
    for image in images {
        let built = built(profile, &triple).join(image);
        let bytes = fs::read(&built).with_context(|| format!("read {}", built.display()))?;
        ensure!(
            is_static(&bytes),
            "{} is not static: it needs a dynamic linker",
            built.display()
        );
        let shipped = dist.join(image);
        if profile == DIST {
            copy(&with_packed_names(&built, target)?, &shipped)?;
        } else {
            copy(&built, &shipped)?;
        }
        let megabytes = shipped.metadata()?.len() as f64 / 1e6;
        println!("dist/{image}: static, {megabytes:.1} MB ({profile})");
    }
    Ok(())
}

/// Makes a copy of a binary that has a compressed list of its functions instead of its symbol table. Thread dumps and
/// profiles need the names. Returns the path of the copy.
fn with_packed_names(binary: &Path, target: &Target) -> Result<PathBuf> {
    let names = binary.with_extension("names");
    let packed = stacks::names::pack(fs::File::open(binary)?);
    fs::write(
        &names,
        packed.with_context(|| format!("read the symbols of {}", binary.display()))?,
    )?;

    let objcopy = match target.cross_compiler() {
        Some(compiler) => compiler.replace("gcc", "objcopy"),
        None => "objcopy".to_owned(),
    };
    let section = format!(
        "--add-section={}={}",
        stacks::names::SECTION,
        names.display()
    );
    let stripped = binary.with_extension("stripped");
    run_command(
        command(&objcopy, &["--strip-all", &section])
            .arg(binary)
            .arg(&stripped),
    )?;
    Ok(stripped)
}

/// Builds the binary of an image as for a release, but with the names of its functions, and lets the linker write the
/// file `map`. Returns the path of the binary.
pub(crate) fn build_with_names(image: &str, map: &Path) -> Result<PathBuf> {
    let arch = std::env::consts::ARCH;
    let target = Target::of_this_machine();
    let triple = target
        .with_context(|| format!("the images do not run on {arch}"))?
        .triple();
    let mut command = cargo(&["rustc", "--profile", DIST, "--target", &triple]);
    command
        .env_remove("RUSTFLAGS")
        .env_remove("CARGO_ENCODED_RUSTFLAGS")
        .env(COMMIT, revision())
        .args(["--config", &without_paths(&triple)])
        .args(["--package", image, "--bin", image, "--", "-Cstrip=none"])
        .arg(format!("-Clink-arg=-Wl,-Map={}", map.display()));
    run_command(&mut command)?;
    Ok(built(DIST, &triple).join(image))
}

/// Keeps the folders of this machine out of the binaries, so that all machines build equal ones.
fn without_paths(triple: &str) -> String {
    let home = std::env::home_dir().unwrap_or_default();
    let cargo_home = std::env::var_os("CARGO_HOME").map_or(home.join(".cargo"), PathBuf::from);
    let folders = [(e2e::root(), "/src"), (cargo_home, "/cargo")];
    let flags =
        folders.map(|(folder, name)| format!("'--remap-path-prefix={}={name}'", folder.display()));
    format!("target.{triple}.rustflags=[{}]", flags.join(","))
}

/// The folder in which cargo puts the binaries of a profile.
fn built(profile: &str, triple: &str) -> PathBuf {
    let root = e2e::root();
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    // The folder of these profiles has another name.
    let folder = if ["dev", TEST].contains(&profile) {
        "debug"
    } else {
        profile
    };
    root.join(target).join(triple).join(folder)
}

/// Copies a file under another name and renames it, so that a program that is running, or starting
/// just then, is never overwritten.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let part = to.with_extension("part");
    fs::copy(from, &part).with_context(|| format!("copy {}", from.display()))?;
    fs::rename(&part, to).with_context(|| format!("write {}", to.display()))
}

/// Whether this is a 64-bit little-endian ELF file that needs no dynamic linker.
fn is_static(elf: &[u8]) -> bool {
    /// The kind of the program header that names the dynamic linker.
    const PT_INTERP: usize = 3;
    let kinds = program_headers(elf).unwrap_or_default();
    !kinds.is_empty() && !kinds.contains(&PT_INTERP)
}

/// The kinds of an ELF file's program headers (System V ABI, chapters 4 and 5); `None` if this is no
/// 64-bit little-endian ELF file, or if it is cut off.
fn program_headers(elf: &[u8]) -> Option<Vec<usize>> {
    if !elf.starts_with(b"\x7fELF\x02\x01") {
        return None;
    }
    let start = read_number(elf, 32, 8)?;
    let size = read_number(elf, 54, 2)?;
    let count = read_number(elf, 56, 2)?;

    let mut kinds = Vec::new();
    for index in 0..count {
        let header = start.checked_add(index.checked_mul(size)?)?;
        kinds.push(read_number(elf, header, 4)?);
    }
    Some(kinds)
}

/// Reads a little-endian number of `size` bytes.
fn read_number(bytes: &[u8], offset: usize, size: usize) -> Option<usize> {
    let bytes = bytes.get(offset..offset.checked_add(size)?)?;
    let mut number = 0_usize;
    for &byte in bytes.iter().rev() {
        number = number.checked_mul(256)? | usize::from(byte);
    }
    Some(number)
}

#[cfg(test)]
mod tests;
