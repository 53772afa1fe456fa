//! Measures the CPU time, the elapsed time and the memory for saving one large log.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testing::Signal;

use super::saver::{Cost, Saver, start_store, write_log};
use super::{IMAGE, RSYSLOG};
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::usage::megabytes;
use crate::{Bench, Program, Report, child, until, usage, write_file};

/// Size of the log, in bytes.
const LOG: usize = 400_000_000;
/// Number of rounds for each program.
const ROUNDS: usize = 5;
/// rsyslog does not report when it has saved everything. It counts as done after using almost no
/// CPU for this long.
const IDLE_FOR: Duration = Duration::from_millis(500);
/// Time limit for rsyslog to save everything.
const DONE_WITHIN: Duration = Duration::from_mins(2);

/// log-sidecar may use this many times the CPU time of compressing and hashing alone.
const LOWER_BOUND_RATIO_MAX: f64 = 1.2;
/// Goal for the peak resident memory, in megabytes.
const PEAK_MEMORY_MAX: f64 = 48.0;

/// Measures both programs with the same log.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let log = bench.dir().join("access.log");
    let bytes = write_log(&log, bench.scaled(LOG))
        .with_context(|| format!("cannot write the log {}", log.display()))?;
    let (_store, port) = start_store(bench)?;
    report.note(format!(
        "Each program saves a log of {:.0} MB in nginx's combined format, which is in the page \
         cache. log-sidecar runs `drain`, compresses with zstd and uploads to SeaweedFS on \
         loopback. rsyslog writes a file with gzip at its fastest level. Afterwards the saved \
         bytes are counted. The lower bound for the CPU time is `zstd -1` plus `openssl sha256` \
         over the same log.",
        megabytes(bytes)
    ));

    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut bench.both(), |program, _, figures| {
        let cost = if program.is_image {
            save_with_log_sidecar(bench, program, &log, port, bytes)?
        } else {
            save_with_rsyslog(bench, program, &log, bytes)?
        };
        figures.add("cpu", megabytes(bytes) / cost.cpu.as_secs_f64());
        figures.add("rate", megabytes(bytes) / cost.elapsed.as_secs_f64());
        figures.add("memory", megabytes(cost.peak_memory));
        if program.is_image {
            let lower_bound = compress_and_hash(bench, &log)?.as_secs_f64();
            figures.add("lower bound", megabytes(bytes) / lower_bound);
            figures.add("ratio", cost.cpu.as_secs_f64() / lower_bound);
        }
        Ok(())
    })?;

    let cpu = Case::rate(IMAGE.ordinary, "MB").goal(250.0);
    report.record(cpu.ratio_goal(RSYSLOG, 5.0), &results, "cpu");
    let rate = Case::rate("Logs compressed and saved per elapsed second", "MB");
    report.record(rate, &results, "rate");
    let memory = Case::cost("Peak resident memory while saving", "MB");
    report.record(memory.goal(PEAK_MEMORY_MAX), &results, "memory");

    let label = "Lower bound: logs through `zstd -1` and `openssl sha256` per CPU second";
    report.record(Case::rate(label, "MB"), &results[..1], "lower bound");
    report.at_most(
        "CPU time for saving, ratio to `zstd -1` plus `openssl sha256`",
        LOWER_BOUND_RATIO_MAX,
        results[0].rounds("ratio").median(),
    );
    Ok(())
}

/// Returns the CPU time for only compressing and hashing a log, on the core of the tested program.
fn compress_and_hash(bench: &Bench, log: &Path) -> Result<Duration> {
    let cores = &bench.layout.tested;
    let cpu_before = usage::cpu_of_ended()?;
    for (program, arguments) in [
        ("zstd", "-1 --single-thread --stdout"),
        ("openssl", "sha256"),
    ] {
        let mut command = child::command(Path::new(program), arguments, cores, bench.dir());
        child::run(command.arg(log).stdout(Stdio::null()))?;
    }
    Ok(usage::cpu_of_ended()? - cpu_before)
}

/// Saves a log with log-sidecar, and checks that all bytes are in the store.
fn save_with_log_sidecar(
    bench: &Bench,
    program: &Program,
    log: &Path,
    store_port: u16,
    bytes: u64,
) -> Result<Cost> {
    let saver = Saver::to_s3(bench, program, store_port)?;
    let link = saver.logs().join("access.log");
    fs::hard_link(log, &link)
        .with_context(|| format!("cannot link {} to {}", link.display(), log.display()))?;

    let cost = saver.drain()?;
    saver.verify(bytes)?;
    saver.prune()?;
    Ok(cost)
}

/// Saves a log with rsyslog in a compressed file, and checks that the file has all bytes.
fn save_with_rsyslog(bench: &Bench, program: &Program, log: &Path, bytes: u64) -> Result<Cost> {
    let dir = bench.new_dir()?;
    let home = dir.path().display();
    let log = log.display();
    let configuration = format!(
        "global(workDirectory=\"{home}\" maxMessageSize=\"64k\")\n\
         module(load=\"imfile\")\n\
         template(name=\"line\" type=\"string\" string=\"%msg%\\n\")\n\
         ruleset(name=\"save\") {{ action(type=\"omfile\" file=\"{home}/saved.gz\" template=\"line\" \
         zipLevel=\"1\" ioBufferSize=\"64k\" flushOnTXEnd=\"off\") }}\n\
         input(type=\"imfile\" file=\"{log}\" tag=\"web\" ruleset=\"save\")\n"
    );
    write_file(&dir.path().join("rsyslog.conf"), configuration)?;

    let arguments = format!("-n -f {home}/rsyslog.conf -i {home}/pid");
    let cost = run_until_idle(bench, program, &arguments, dir.path())?;

    let saved = child::run_script(dir.path(), "zcat saved.gz | wc -c")?;
    let saved = saved.trim();
    ensure!(
        saved == bytes.to_string(),
        "rsyslog has saved {saved} of the {bytes} bytes of {log}"
    );
    Ok(cost)
}

/// Runs a program that does not report when it is done, and stops it when it is idle.
fn run_until_idle(bench: &Bench, program: &Program, arguments: &str, dir: &Path) -> Result<Cost> {
    let start = Instant::now();
    let cpu_before = usage::cpu_of_ended()?;
    let mut child = child::start(&program.path, arguments, &bench.layout.tested, dir);

    let mut previous_cpu = Duration::ZERO;
    let mut last_busy = Instant::now();
    until("rsyslog to save the whole log", DONE_WITHIN, || {
        child::ensure_running(&mut child)?;
        pause(IDLE_FOR / 20);
        let cpu = usage::cpu(child.pid())?;
        // An idle program still uses a little CPU for housekeeping.
        if cpu.saturating_sub(previous_cpu) > Duration::from_millis(1) {
            last_busy = Instant::now();
        }
        previous_cpu = cpu;
        Ok((last_busy.elapsed() > IDLE_FOR).then_some(()))
    })?;

    let peak_memory = usage::resident_peak(child.pid())?;
    child.signal(Signal::SIGTERM);
    child.end();
    Ok(Cost {
        cpu: usage::cpu_of_ended()? - cpu_before,
        elapsed: last_busy - start,
        peak_memory,
    })
}
