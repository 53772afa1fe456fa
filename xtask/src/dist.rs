//! `dist`: builds a static binary for each image into the directory `dist/`.
//!
//! The binaries contain glibc; docs/contributing/design-decisions.md gives the reasons. `crates` and `libraries`
//! find what is in a binary. `auditable`, `materials` and `licences` describe that for scanners and for people, and
//! `contents` lays out the files of an image.

mod auditable;
mod authorities;
pub(crate) mod contents;
mod crates;
mod libraries;
mod licences;
mod materials;
mod output;
mod toolchain;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use object::LittleEndian;
use object::elf::{FileHeader64, PT_INTERP};
use object::read::elf::{FileHeader as _, ProgramHeader as _};

use self::contents::Contents;
use self::crates::{Build, Crate};
use self::libraries::Libraries;
pub(crate) use self::output::Output;
pub(crate) use self::toolchain::missing_tools;
use crate::process::{
    all_images, cargo, cargo_home, chosen_images, command, output_of, revision, run as run_command,
    run_quietly,
};
use crate::target::Target;

/// Variable that gives the binaries the commit of the build.
pub(crate) const COMMIT: &str = "BUILD_GIT_COMMIT";
/// The time that C sources such as mimalloc embed. Any constant makes builds reproducible. The commit's time would
/// rebuild all C libraries and their dependents after each commit.
const BUILD_TIME: &str = "1798839053";
/// Profile of releases and measurements.
pub(crate) const DIST: &str = "dist";
/// Profile of the examples, and of xtask itself.
pub(crate) const DEV: &str = "dev";
/// Profile of the tests. After a test run, its binaries exist already.
pub(crate) const TEST: &str = "test";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to build. Without a name, all are built.
    images: Vec<String>,
    /// `dist` for releases and measurements, `quick` for local images, `dev` for unoptimised binaries, or `test` for
    /// those that the tests run.
    #[arg(long, default_value = "dist")]
    profile: String,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    build(&chosen_images(&args.images)?, &args.profile)
}

/// Builds the binaries of these images for this machine, and copies them to `dist/`.
pub(crate) fn build(images: &[String], profile: &str) -> Result<()> {
    let output = Output::local(Target::of_this_machine()?);
    warn_about_licences(&build_into(&output, images, profile)?);
    Ok(())
}

/// Names the works whose licence texts a build has not found.
pub(crate) fn warn_about_licences(missing: &BTreeSet<String>) {
    for work in missing {
        println!("warning: the images lack the licence text of {work}");
    }
}

/// Builds the binaries of these images, and writes them and the other files of the images. Returns the works whose
/// licence texts were not found.
pub(crate) fn build_into(
    output: &Output,
    images: &[String],
    profile: &str,
) -> Result<BTreeSet<String>> {
    let Output { target, dir } = output;
    for image in images {
        Contents::of(image, output).check_sources()?;
    }
    compile(images, profile, target)?;

    let build = Build::of(&packages(images, profile)?, target)?;
    let libraries = Libraries::of(target)?;
    fs::create_dir_all(dir)
        .with_context(|| format!("cannot create the directory {}", dir.display()))?;

    let mut missing = BTreeSet::new();
    for image in images {
        let built = built(profile, &target.triple()).join(image);
        let bytes = fs::read(&built)
            .with_context(|| format!("cannot read the built binary {}", built.display()))?;
        ensure!(
            is_static(&bytes),
            "{} is not static: it needs a dynamic linker",
            built.display()
        );
        // The binaries of tests are not published, and searching them would take seconds.
        let linked = if profile == TEST {
            BTreeSet::new()
        } else {
            crates::named_in_symbols(&bytes)?
        };
        let has_code_of = |name: &str| linked.contains(&name.replace('-', "_"));
        let crates = build.crates_of(image, has_code_of)?;

        let shipped = output.binary(image);
        ship(image, &built, &shipped, &crates, profile, target)?;
        let lacking = Contents::of(image, output).write(&shipped, &crates, &libraries);
        missing.extend(
            lacking.with_context(|| format!("cannot write the files for the image {image}"))?,
        );

        let megabytes = shipped.metadata()?.len() as f64 / 1e6;
        let shown = shipped.strip_prefix(e2e::root())?.display();
        println!("{shown}: static, {megabytes:.1} MB ({profile})");
    }
    Ok(missing)
}

/// Builds binaries without copying them to `dist/`, and returns their directory.
pub(crate) fn binaries(images: &[String], profile: &str) -> Result<PathBuf> {
    let target = Target::of_this_machine()?;
    compile(images, profile, &target)?;
    Ok(built(profile, &target.triple()))
}

/// The images whose features cargo combines. Optimised builds take all, so that the build of one image can reuse the
/// dependencies of another.
fn packages(images: &[String], profile: &str) -> Result<Vec<String>> {
    if [DEV, TEST].contains(&profile) {
        Ok(images.to_vec())
    } else {
        all_images()
    }
}

fn compile(images: &[String], profile: &str, target: &Target) -> Result<()> {
    let mut command = match profile {
        // Building the tests also builds the binaries, with the same features as a test run.
        TEST => cargo(&["test", "--no-run", "--test", "it"]),
        _ => cargo(&["build", "--profile", profile]),
    };
    // These variables would replace the flags that make a binary static.
    command
        .env_remove("RUSTFLAGS")
        .env_remove("CARGO_ENCODED_RUSTFLAGS");
    // `/mgmt/v1/info` shows the commit. A build without Git can set the variable itself.
    if !is_commit_overridden() && profile != TEST {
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
    if let Some(dir) = target.multiarch_dir() {
        // The compiler then searches this directory first, for libraries and for start files such as crt1.o.
        let flags = format!(
            "target.{triple}.rustflags=['-Clink-arg=-B{}']",
            dir.display()
        );
        command.args(["--config", &flags]);
    }
    if profile == DIST {
        command.args(["--config", &without_paths(&triple)?]);
        command.env("SOURCE_DATE_EPOCH", BUILD_TIME);
    }
    for image in packages(images, profile)? {
        command.args(["--package", &image]);
    }
    if profile == DEV {
        // With xtask's features, the crates that it shares with the images are already built.
        command.args(["--package", "xtask"]);
    }
    if profile != TEST {
        command.args(images.iter().map(|image| format!("--bin={image}")));
    }
    run_command(&mut command)
}

/// Copies a binary to `shipped`, and adds the list of its crates. With the profile [`DIST`], a compressed list of the
/// functions replaces the symbol table; thread dumps and profiles need the names.
fn ship(
    image: &str,
    built: &Path,
    shipped: &Path,
    crates: &[Crate],
    profile: &str,
    target: &Target,
) -> Result<()> {
    let program = match target.cross_compiler() {
        Some(compiler) => compiler.replace("gcc", "objcopy"),
        None => "objcopy".to_owned(),
    };
    let mut objcopy = command(&program, &[]);

    let mut sections = vec![(auditable::SECTION, auditable::section(image, crates)?)];
    if profile == DIST {
        let names = stacks::names::pack(fs::File::open(built)?)
            .with_context(|| format!("cannot read the symbols of {}", built.display()))?;
        sections.push((stacks::names::SECTION, names));
        objcopy.arg("--strip-all");
    }
    for (name, content) in sections {
        let file = built.with_extension(name.trim_start_matches('.'));
        fs::write(&file, content).with_context(|| format!("cannot write {}", file.display()))?;
        objcopy.arg(format!("--add-section={name}={}", file.display()));
    }

    // The file is renamed into place, so that a running or starting binary is never overwritten.
    let part = shipped.with_extension("part");
    run_quietly(objcopy.arg(built).arg(&part))?;
    fs::rename(&part, shipped).with_context(|| format!("cannot write {}", shipped.display()))
}

/// Whether the environment chooses the commit that the binaries report.
pub(crate) fn is_commit_overridden() -> bool {
    std::env::var_os(COMMIT).is_some_and(|commit| !commit.is_empty())
}

/// Keeps the directories of this machine out of the binaries, so that all machines build equal ones.
fn without_paths(triple: &str) -> Result<String> {
    // If the component `rust-src` is installed, rustc names its files instead of those below `/rustc/COMMIT`.
    let toolchain = PathBuf::from(output_of("rustc", &["--print", "sysroot"])?);
    let version = output_of("rustc", &["--version", "--verbose"])?;
    let commit = version
        .lines()
        .find_map(|line| line.strip_prefix("commit-hash: "))
        .context("`rustc --version --verbose` prints no commit")?;

    let dirs = [
        (e2e::root(), "/src"),
        (cargo_home(), "/cargo"),
        (
            toolchain.join("lib/rustlib/src/rust"),
            &format!("/rustc/{commit}"),
        ),
    ];
    let flags = dirs.map(|(dir, name)| format!("'--remap-path-prefix={}={name}'", dir.display()));
    Ok(format!("target.{triple}.rustflags=[{}]", flags.join(",")))
}

/// The directory in which cargo puts the binaries of a profile.
fn built(profile: &str, triple: &str) -> PathBuf {
    let root = e2e::root();
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    // The directory of these profiles has another name.
    let dir = if [DEV, TEST].contains(&profile) {
        "debug"
    } else {
        profile
    };
    root.join(target).join(triple).join(dir)
}

/// Whether this is a 64-bit little-endian ELF file that needs no dynamic linker.
fn is_static(elf: &[u8]) -> bool {
    let headers = FileHeader64::<LittleEndian>::parse(elf)
        .and_then(|header| header.program_headers(header.endian()?, elf))
        .unwrap_or_default();
    !headers.is_empty()
        && headers
            .iter()
            .all(|header| header.p_type(LittleEndian) != PT_INTERP)
}

#[cfg(test)]
mod tests;
