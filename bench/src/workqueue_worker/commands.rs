//! Measures how fast a short command is run for each file of a directory.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};

use super::IMAGE;
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::{Bench, Program, Report, child};

/// Number of files in the directory. The labels of the cases name it.
const FILES: usize = 2_000;
/// Number of rounds for each program.
const ROUNDS: usize = 3;
const XARGS: &str = "xargs";
/// The lower bound for a tool whose results survive a crash.
const SYNCING_XARGS: &str = "xargs with fsync";

/// The command that runs for each file.
#[derive(Clone, Copy, PartialEq)]
enum Job {
    /// `cp`, which has a result that workqueue-worker writes to the disk.
    Copy,
    /// `true`, which has no result.
    Nothing,
}

/// Measures workqueue-worker, GNU parallel and `xargs`, each with two commands at a time.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "Commands run two at a time: `run --each` with `-j 2`, `parallel -j2` and `xargs -P2`.",
    );

    let copies = Case::cost(IMAGE.ordinary, "s").ratio_goal(SYNCING_XARGS, 1.0);
    report.record(copies, &measure(bench, Job::Copy)?, "s");
    let nothing = Case::cost("Time to run `true` for each of 2,000 small files", "s");
    report.record(nothing, &measure(bench, Job::Nothing)?, "s");
    Ok(())
}

fn measure(bench: &Bench, job: Job) -> Result<Vec<Figures>> {
    let mut programs = bench.both();
    if !bench.has_older_binary() {
        programs.push(Program::peer(XARGS, "xargs")?);
        if job == Job::Copy {
            programs.push(Program::peer(SYNCING_XARGS, "xargs")?);
        }
    }
    let files = bench.scaled(FILES);

    measure_in_turn(
        bench.scaled(ROUNDS),
        &mut programs,
        |program, _, figures| {
            // The directory stays until the end, because deleting files would slow down the next round.
            let dir = bench.new_dir()?.keep();
            create_files(&dir, files)
                .with_context(|| format!("cannot create {files} files in {}", dir.display()))?;
            // No program may wait for the disk because of files that were written before its start.
            child::run_script(&dir, "sync -f .")?;

            let start = Instant::now();
            run_for_each(program, job, &dir)?;
            figures.add("s", start.elapsed().as_secs_f64());

            if job == Job::Copy {
                for number in 0..files {
                    let copy = dir.join("out").join(file_name(number));
                    ensure!(copy.exists(), "the copy {} is missing", copy.display());
                }
            }
            Ok(())
        },
    )
}

fn file_name(number: usize) -> String {
    format!("{number:05}")
}

/// Creates the directory `in` with this many small files, and the empty directory `out`.
fn create_files(dir: &Path, count: usize) -> io::Result<()> {
    fs::create_dir(dir.join("in"))?;
    fs::create_dir(dir.join("out"))?;
    // workqueue-worker waits for files that have changed within the last second.
    let modified = SystemTime::now() - Duration::from_mins(1);
    for number in 0..count {
        let mut file = fs::File::create(dir.join("in").join(file_name(number)))?;
        writeln!(file, "{number}")?;
        file.set_modified(modified)?;
    }
    Ok(())
}

/// Runs the job for each file of the directory `in`.
fn run_for_each(program: &Program, job: Job, dir: &Path) -> Result<()> {
    if program.is_image {
        let words: &[&str] = match job {
            Job::Copy => &["cp", "{in}", "{out}"],
            Job::Nothing => &["true"],
        };
        let mut command = Command::new(&program.path);
        command
            .args(["--probe-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0"])
            .args(["-j", "2", "run", "--each", "in", "out", "--"])
            .args(words)
            .current_dir(dir);
        return child::run(&mut command).map(drop);
    }

    let flags = if matches!(program.name, XARGS | SYNCING_XARGS) {
        "-P2 -I{}"
    } else {
        "--will-cite -j2"
    };
    let words = match job {
        // `dd` copies and syncs in one process. `cp` and `sync` would need a shell and two more.
        Job::Copy if program.name == SYNCING_XARGS => {
            "dd if=in/{} of=out/{} conv=fsync status=none"
        }
        Job::Copy => "cp in/{} out/{}",
        Job::Nothing => "true {}",
    };
    let script = format!("ls in | {} {flags} {words}", program.path.display());
    child::run_script(dir, &script).map(drop)
}
