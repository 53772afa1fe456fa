//! `fuzz`: builds the fuzz targets of the workspace, and runs them one after the other.
//!
//! The coverage flags go directly to rustc, so the stable toolchain is enough. There is no address sanitizer.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use serde::Deserialize;

use crate::process::{cargo, output_of, run as run_command, shown};
use crate::steps::Steps;
use crate::target::Target;

/// The end of the name of each package with fuzz targets.
const PACKAGE_SUFFIX: &str = "-fuzz";
/// The instrumentation that libFuzzer needs. These flags replace those for static linking in `.cargo/config.toml`.
const RUSTFLAGS: [&str; 5] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
];
/// A single input that takes longer is reported as a hang.
const INPUT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Fuzz targets to run. Without a name, all are run.
    targets: Vec<String>,
    /// How long each target runs.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Workspace {
    packages: Vec<Package>,
    target_directory: PathBuf,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    targets: Vec<Binary>,
}

#[derive(Deserialize)]
struct Binary {
    name: String,
}

struct FuzzTarget {
    name: String,
    /// Directory of the committed inputs, which a target need not have.
    seeds: PathBuf,
}

/// Runs every chosen target, even after a finding. Returns whether there was no finding.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let metadata = ["metadata", "--no-deps", "--format-version=1"];
    let workspace: Workspace = serde_json::from_str(&output_of(env!("CARGO"), &metadata)?)
        .context("cannot read the output of `cargo metadata`")?;
    let targets = chosen_targets(&workspace, &args.targets)?;
    let dir = workspace.target_directory.join("fuzz");
    let binaries = build(&targets, &dir)?;

    let duration = Duration::from_secs(args.seconds.into());
    let mut steps = Steps::default();
    for target in &targets {
        steps.run(&target.name, || fuzz(target, &binaries, &dir, duration));
    }
    Ok(steps.finish())
}

/// The targets that were named on the command line, or all targets if none was named.
fn chosen_targets(workspace: &Workspace, requested: &[String]) -> Result<Vec<FuzzTarget>> {
    let mut targets = Vec::new();
    for package in &workspace.packages {
        if package.name.ends_with(PACKAGE_SUFFIX) {
            let corpus = package.manifest_path.with_file_name("corpus");
            targets.extend(package.targets.iter().map(|binary| FuzzTarget {
                name: binary.name.clone(),
                seeds: corpus.join(&binary.name),
            }));
        }
    }

    let names: Vec<&str> = targets.iter().map(|target| target.name.as_str()).collect();
    for name in requested {
        ensure!(
            names.contains(&name.as_str()),
            "there is no fuzz target {name}; choose from: {}",
            names.join(", ")
        );
    }
    targets.retain(|target| requested.is_empty() || requested.contains(&target.name));
    Ok(targets)
}

/// Builds the targets below `dir`, and returns the directory of the binaries.
fn build(targets: &[FuzzTarget], dir: &Path) -> Result<PathBuf> {
    // Selecting all packages gives the dependencies the same features, whichever targets are built.
    let mut build = cargo(&["build", &format!("--package=*{PACKAGE_SUFFIX}")]);
    build
        .args(targets.iter().map(|it| format!("--bin={}", it.name)))
        .arg("--config=profile.dev.package.libfuzzer-sys.opt-level=1")
        .arg("--target-dir")
        .arg(dir)
        .env_remove("CARGO_ENCODED_RUSTFLAGS")
        .env("RUSTFLAGS", RUSTFLAGS.join(" "));
    run_command(&mut build)?;
    Ok(dir.join(Target::of_this_machine()?.triple()).join("debug"))
}

/// Runs one target. The log and any failing input are kept in `dir/results/`.
fn fuzz(target: &FuzzTarget, binaries: &Path, dir: &Path, duration: Duration) -> Result<()> {
    let corpus = dir.join("corpus").join(&target.name);
    let results = dir.join("results").join(&target.name);
    for dir in [&corpus, &results] {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    let log_path = results.join("log");
    let log =
        File::create(&log_path).with_context(|| format!("cannot write {}", log_path.display()))?;

    let binary = binaries.join(&target.name);
    let mut fuzzer = Command::new(&binary);
    fuzzer
        .arg(format!("-max_total_time={}", duration.as_secs()))
        .arg(format!("-timeout={}", INPUT_TIMEOUT.as_secs()))
        .arg(format!("-artifact_prefix={}/", results.display()))
        // libFuzzer adds new inputs to the first directory only.
        .arg(corpus)
        .stdin(Stdio::null())
        .stderr(log);
    if target.seeds.is_dir() {
        fuzzer.arg(&target.seeds);
    }

    let cpu_at_start = cpu_of_children()?;
    let status = fuzzer
        .status()
        .with_context(|| format!("cannot start `{}`", shown(&fuzzer)))?;
    let cpu = cpu_of_children()? - cpu_at_start;

    let log = fs::read(&log_path).with_context(|| format!("cannot read {}", log_path.display()))?;
    let log = String::from_utf8_lossy(&log);
    if !status.success() {
        for line in log.lines().filter(|line| progress(line).is_none()) {
            println!("{line}");
        }
        bail!(
            "{status}; replay the input with `{} FILE`",
            binary.display()
        );
    }

    let (executions, edges) = log
        .lines()
        .rev()
        .find_map(progress)
        .with_context(|| format!("{} reports no coverage", log_path.display()))?;
    println!("{executions} executions, {edges} edges covered, {cpu:.0?} of CPU");
    Ok(())
}

/// The executions and the covered edges in a line of libFuzzer, such as `#512 DONE cov: 40 ft: 61`.
fn progress(line: &str) -> Option<(u64, u64)> {
    let mut words = line.strip_prefix('#')?.split_whitespace();
    let executions = words.next()?.parse().ok()?;
    words.find(|word| *word == "cov:")?;
    let edges = words.next()?.parse().ok()?;
    Some((executions, edges))
}

/// The CPU time of all child processes that have exited.
fn cpu_of_children() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let time = usage.user_time() + usage.system_time();
    Ok(Duration::from_micros(time.num_microseconds().try_into()?))
}
