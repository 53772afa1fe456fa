//! Does the work of log-sidecar with rsyslog, whose `omprog` pipes a log through `zstd` and `rclone`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use processes::Stat;
use testing::{Child, Signal, process_tree};

use super::rclone;
use super::saver::Cost;
use crate::machine::pause;
use crate::usage::Memory;
use crate::{Bench, Program, child, until, usage, write_file};

/// The uploaded object, as rclone names it.
const OBJECT: &str = "store:bucket/rsyslog/access.log.zst";
/// Time between two readings of progress and memory.
const READ_EVERY: Duration = Duration::from_millis(25);
/// Time limit for reading the log, and again for finishing the upload.
const DONE_WITHIN: Duration = Duration::from_mins(5);

/// Saves a log of `bytes` bytes, and checks that the store has exactly its content. The cost is that
/// of all processes.
pub(super) fn save(
    bench: &Bench,
    program: &Program,
    log: &Path,
    store_port: u16,
    bytes: u64,
) -> Result<Cost> {
    let dir = bench.new_dir()?;
    let home = dir.path().display();
    let rclone = rclone::configure(dir.path(), store_port)?;
    // rsyslog writes each line separately. Without `chrt --batch`, `zstd` would preempt it for most
    // of them, which doubles the CPU time.
    let zstd = "chrt --batch 0 zstd -1 --single-thread";
    let script = format!("cd {home} && {zstd} | {rclone} rcat {OBJECT} && : >uploaded\n");
    write_file(&dir.path().join("upload.sh"), script)?;
    write_file(
        &dir.path().join("rsyslog.conf"),
        configuration(dir.path(), log),
    )?;

    let cost = run(bench, program, dir.path(), bytes)?;

    let compare = format!("{rclone} cat {OBJECT} | zstd -d | cmp - {}", log.display());
    child::run_script(dir.path(), &compare)
        .context("the object that rsyslog uploaded differs from the log")?;
    child::run_script(dir.path(), &format!("{rclone} deletefile {OBJECT}"))?;
    Ok(cost)
}

/// The configuration of rsyslog. A queue would only cost CPU time and memory, because unread lines
/// can wait in the log.
fn configuration(dir: &Path, log: &Path) -> String {
    format!(
        r#"global(workDirectory="{dir}" maxMessageSize="64k")
main_queue(queue.type="Direct")
module(load="imfile")
module(load="omprog")
template(name="line" type="string" string="%msg%\n")
ruleset(name="save") {{
  action(type="omprog" binary="/bin/sh {dir}/upload.sh" template="line" closeTimeout="{timeout_ms}")
}}
input(type="imfile" file="{log}" tag="web" ruleset="save")
"#,
        dir = dir.display(),
        log = log.display(),
        timeout_ms = DONE_WITHIN.as_millis()
    )
}

/// Runs rsyslog until `zstd` has read the whole log. Stopping rsyslog then completes the upload.
fn run(bench: &Bench, program: &Program, dir: &Path, bytes: u64) -> Result<Cost> {
    let arguments = format!("-n -f {0}/rsyslog.conf -i {0}/pid", dir.display());
    let start = Instant::now();
    let cpu_before = usage::cpu_of_ended()?;
    let mut rsyslog = child::start(&program.path, &arguments, &bench.layout.tested, dir);
    let mut peaks = BTreeMap::new();

    let mut previous_bytes = 0;
    until("rsyslog to read the whole log", DONE_WITHIN, || {
        child::ensure_running(&mut rsyslog)?;
        pause(READ_EVERY);
        let pids = process_ids(&rsyslog);
        update_peaks(&mut peaks, &pids);

        // The count includes a few kilobytes of libraries, so it must also have stopped growing.
        let read_bytes = read_by_zstd(&pids).unwrap_or(0);
        let is_done = read_bytes >= bytes && read_bytes == previous_bytes;
        previous_bytes = read_bytes;
        Ok(is_done.then_some(()))
    })
    .with_context(|| format!("the log of rsyslog ends: {}", child::log_tail(&rsyslog)))?;

    rsyslog.signal(Signal::SIGTERM);
    until("rsyslog to finish the upload", DONE_WITHIN, || {
        update_peaks(&mut peaks, &process_ids(&rsyslog));
        Ok((!rsyslog.is_running()).then_some(()))
    })?;
    // The CPU time of the other processes only counts if rsyslog has waited for them.
    ensure!(
        dir.join("uploaded").exists(),
        "rsyslog exited without a complete upload; its log ends: {}",
        child::log_tail(&rsyslog)
    );

    Ok(Cost {
        cpu: usage::cpu_of_ended()? - cpu_before,
        elapsed: start.elapsed(),
        peak_memory: peaks.into_values().sum(),
    })
}

/// The ids of rsyslog, of its shell, and of the shell's commands.
fn process_ids(rsyslog: &Child) -> Vec<i32> {
    let mut pids = vec![rsyslog.pid()];
    for shell in process_tree::children(rsyslog.pid()) {
        pids.push(shell);
        pids.extend(process_tree::children(shell));
    }
    pids.iter().map(|pid| pid.as_raw()).collect()
}

/// Reads the peak memory of each process. A process that has exited keeps its last reading.
fn update_peaks(peaks: &mut BTreeMap<i32, Memory>, pids: &[i32]) {
    for &pid in pids {
        if let Ok(peak) = Memory::peak_of(pid) {
            peaks.insert(pid, peak);
        }
    }
}

/// The bytes that `zstd` has read; `None` if it is not among these processes.
fn read_by_zstd(pids: &[i32]) -> Option<u64> {
    let zstd = pids.iter().find(|pid| {
        Stat::read(format!("/proc/{pid}/stat")).is_some_and(|stat| stat.name == "zstd")
    })?;
    usage::bytes_read(zstd).ok()
}
