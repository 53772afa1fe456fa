//! Measures how fast a short command is run for each file of a folder.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use testing::free_port;

use crate::Bench;
use crate::figures::measure_in_turn;
use crate::report::{Report, Section};

/// Number of files in the folder.
const FILES: usize = 10_000;
/// Number of files that are copied.
const COPIES: usize = 3_000;
/// Number of rounds for each program.
const ROUNDS: usize = 3;
/// Number of commands that run one after the other, to measure the time for each.
const SINGLE: usize = 500;

/// Measures workqueue-worker and GNU parallel with two commands at a time, and then the time that
/// workqueue-worker adds to starting one command.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir_in(bench.folder())?;
    let files = bench.scaled(FILES);
    create_files(&folder.path().join("many"), files)?;
    create_files(&folder.path().join("some"), SINGLE)?;

    let mut section = Section::new("Commands", &["", "workqueue-worker", "GNU parallel / loop"]);
    section.note(
        "The command `true` runs for each file. Two commands run at a time, compared with \
         `parallel -j2`. The time of one command is measured with one at a time, compared with a \
         loop that starts `true`.",
    );

    let rounds = bench.scaled(ROUNDS);
    let mut programs = ["workqueue-worker", "GNU parallel"];
    let results = measure_in_turn(rounds, &mut programs, |program, round, figures| {
        let start = Instant::now();
        if *program == "workqueue-worker" {
            run_for_each(bench, folder.path(), "many", 2, round, &["true"])?;
        } else {
            run_script(
                folder.path(),
                "find many -type f | parallel --will-cite -j2 true {}",
            )?;
        }
        let elapsed = start.elapsed().as_secs_f64();
        println!("a folder, {program}: {elapsed:.1} s");
        figures.add("s", elapsed);
        Ok(())
    })?;
    let image = &results[0];
    let parallel = &results[1];
    section.row([
        format!("{files} files, s"),
        image.summary("s", 1),
        parallel.summary("s", 1),
    ]);
    report.at_most(
        "Time for a folder, ratio to GNU parallel",
        1.0,
        image.median("s") / parallel.median("s"),
        "×",
    );

    let start = Instant::now();
    run_for_each(bench, folder.path(), "some", 1, 0, &["true"])?;
    let time_with_image = start.elapsed().as_secs_f64() * 1e3 / SINGLE as f64;

    let start = Instant::now();
    for _ in 0..SINGLE {
        Command::new("true").status()?;
    }
    let time_alone = start.elapsed().as_secs_f64() * 1e3 / SINGLE as f64;

    section.row([
        "one command, ms".to_owned(),
        format!("{time_with_image:.2}"),
        format!("{time_alone:.2}"),
    ]);
    report.at_most(
        "Time added to each command",
        5.0,
        time_with_image - time_alone,
        " ms",
    );
    report.add(section);
    Ok(())
}

/// Measures `cp` for each file, beside `xargs` and GNU parallel. Unlike `true`, `cp` has a result, which workqueue-worker writes to the disk.
pub(super) fn run_copies(bench: &Bench, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir_in(bench.folder())?;
    let folder = folder.path();
    let files = bench.scaled(COPIES);
    create_files(&folder.join("in"), files)?;

    let mut programs = ["workqueue-worker", "xargs", "parallel"];
    let results = measure_in_turn(
        bench.scaled(ROUNDS),
        &mut programs,
        |program, round, figures| {
            let output = match *program {
                "workqueue-worker" => format!("out-in-{round}"),
                peer => format!("out-{peer}-{round}"),
            };
            fs::create_dir(folder.join(&output))?;
            // No program may wait for the disk because of files that the one before it has written.
            run_script(folder, "sync -f .")?;

            let copy = format!("cp in/{{}} {output}/{{}}");
            let start = Instant::now();
            match *program {
                "xargs" => run_script(folder, &format!("ls in | xargs -P2 -I{{}} {copy}"))?,
                "parallel" => {
                    run_script(folder, &format!("ls in | parallel --will-cite -j2 {copy}"))?
                }
                _ => run_for_each(bench, folder, "in", 2, round, &["cp", "{in}", "{out}"])?,
            }
            let elapsed = start.elapsed().as_secs_f64();
            println!("copies, {program}: {elapsed:.2} s");
            figures.add("s", elapsed);

            let is_copied = |number| folder.join(&output).join(file_name(number)).exists();
            ensure!(
                (0..files).all(is_copied),
                "{program} has not copied all files"
            );
            Ok(())
        },
    )?;

    let mut section = Section::new(
        "Copies",
        &["", "workqueue-worker", "xargs -P", "GNU parallel"],
    );
    section.note("`cp` runs for each small file, two at a time. Only workqueue-worker syncs each copy to the disk.");
    section.row([
        format!("{files} files, s"),
        results[0].summary("s", 2),
        results[1].summary("s", 2),
        results[2].summary("s", 2),
    ]);
    let ratio = results[0].median("s") / results[1].median("s");
    report.at_most("Time for copies, ratio to xargs", 1.4, ratio, "×");
    report.add(section);
    Ok(())
}

fn file_name(number: usize) -> String {
    format!("{number:05}")
}

/// Creates a folder with this many small files.
fn create_files(folder: &Path, count: usize) -> Result<()> {
    fs::create_dir(folder)?;
    // workqueue-worker waits for files that have changed within the last second.
    let modified = SystemTime::now() - Duration::from_mins(1);
    for number in 0..count {
        let mut file = fs::File::create(folder.join(file_name(number)))?;
        writeln!(file, "{number}")?;
        file.set_modified(modified)?;
    }
    Ok(())
}

/// Runs a command for each file of the folder `input` with workqueue-worker.
fn run_for_each(
    bench: &Bench,
    folder: &Path,
    input: &str,
    jobs: usize,
    round: usize,
    command: &[&str],
) -> Result<()> {
    let output = format!("out-{input}-{round}");
    let result = Command::new(&bench.programs[0].path)
        .args(["--probe-addr", &format!("127.0.0.1:{}", free_port())])
        .args(["--admin-addr", &format!("127.0.0.1:{}", free_port())])
        .args(["-j", &jobs.to_string()])
        .args(["run", "--each", input, &output, "--"])
        .args(command)
        .current_dir(folder)
        .stderr(Stdio::null())
        .output()?;
    ensure!(
        result.status.success(),
        "workqueue-worker: {}",
        String::from_utf8_lossy(&result.stdout)
    );
    Ok(())
}

/// Runs a shell script in a folder.
fn run_script(folder: &Path, script: &str) -> Result<()> {
    let status = Command::new("sh")
        .args(["-c", script])
        .current_dir(folder)
        .status()?;
    ensure!(status.success(), "{script}: {status}");
    Ok(())
}
