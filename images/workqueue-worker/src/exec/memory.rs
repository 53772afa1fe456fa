//! Notes which running command uses the most memory, so that only its item loses an attempt when the memory is
//! full.
//!
//! In Kubernetes, the kernel then kills all processes of the container at once. After the restart, nothing else
//! says which of the commands has filled the memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use parking_lot::{Condvar, Mutex};
use processes::Stat;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};

/// File with the note, in the directory of all attempts.
const FILE: &str = "memory.json";
/// Shortest pause between two measurements.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest pause between two measurements.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Between its limits, the pause is this many times as long as a measurement, so that the measurements take at
/// most 1% of a CPU.
const PAUSE_FACTOR: u32 = 100;
/// How many generations of processes are followed from a process up to its supervisor.
const GENERATIONS_MAX: usize = 100;

/// Measures the commands of a worker or a shim.
#[derive(Debug, Default)]
pub(crate) struct MemoryMeter {
    /// Items with a running command, by the process ids of their supervisors.
    running: Mutex<BTreeMap<u32, RunningItem>>,
    /// Wakes the thread that measures, because a command has started.
    started: Condvar,
}

/// An item whose command is to be measured.
#[derive(Clone, Copy)]
pub(crate) struct MeasuredItem<'a> {
    pub(crate) meter: &'a Arc<MemoryMeter>,
    pub(crate) id: &'a str,
    /// The directory of this attempt.
    pub(crate) dir: &'a Path,
}

/// A command is measured until this is dropped.
#[derive(Debug)]
pub(super) struct Measurement {
    meter: Arc<MemoryMeter>,
    supervisor: u32,
}

#[derive(Clone, Debug)]
struct RunningItem {
    id: String,
    /// The directory of all attempts, which gets the note.
    attempts: PathBuf,
}

/// Result of the last measurement before a crash.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct MemoryNote {
    /// Id of the item whose command used the most memory.
    largest: String,
    /// Ids of all items whose commands were measured.
    measured: BTreeSet<String>,
}

/// A process with its memory, as `/proc` shows it.
struct ProcessMemory {
    id: u32,
    parent: u32,
    /// Number of memory pages that the process uses.
    pages: u64,
}

// === impl MemoryMeter ===

impl MemoryMeter {
    /// Starts the thread that measures the commands.
    pub(crate) fn start(self: &Arc<Self>) -> anyhow::Result<()> {
        let meter = Arc::clone(self);
        thread::Builder::new()
            .name("memory".to_owned())
            .spawn(move || meter.measure_forever())
            .context("starting a thread failed; raise the process limit")?;
        Ok(())
    }

    fn measure_forever(&self) {
        let mut last_note = MemoryNote::default();
        loop {
            let running = self.wait_for_commands();
            let started = Instant::now();
            let note = MemoryNote::new(&running, &read_processes());

            // A worker that starts again removes the note.
            let is_written =
                |item: &RunningItem| note == last_note && item.attempts.join(FILE).exists();
            if let Some(item) = running.values().next()
                && !is_written(item)
            {
                // Without a note, each item that is cut off counts a crash. That is no reason to stop commands.
                let _ = note.write(&item.attempts);
                last_note = note;
            }
            let pause = started.elapsed() * PAUSE_FACTOR;
            #[expect(clippy::disallowed_methods, reason = "paces the measurements")]
            thread::sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }

    /// Waits until a command is running, and returns all that are running.
    fn wait_for_commands(&self) -> BTreeMap<u32, RunningItem> {
        let mut running = self.running.lock();
        self.started
            .wait_while(&mut running, |running| running.is_empty());
        running.clone()
    }
}

/// Reads the memory of all processes that this one can see.
fn read_processes() -> Vec<ProcessMemory> {
    processes::pids().filter_map(ProcessMemory::read).collect()
}

// === impl Measurement ===

impl Measurement {
    /// Measures the processes below a supervisor from now on.
    pub(super) fn begin(item: MeasuredItem<'_>, supervisor: u32) -> Self {
        let running = RunningItem {
            id: item.id.to_owned(),
            attempts: item.dir.parent().unwrap_or(item.dir).to_owned(),
        };
        let meter = Arc::clone(item.meter);
        meter.running.lock().insert(supervisor, running);
        meter.started.notify_one();
        Self { meter, supervisor }
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        self.meter.running.lock().remove(&self.supervisor);
    }
}

// === impl MemoryNote ===

impl MemoryNote {
    fn new(running: &BTreeMap<u32, RunningItem>, processes: &[ProcessMemory]) -> Self {
        let by_id: BTreeMap<u32, &ProcessMemory> = processes.iter().map(|it| (it.id, it)).collect();
        let mut pages_by_supervisor: BTreeMap<u32, u64> = BTreeMap::new();
        for process in processes {
            let mut ancestor = process;
            for _ in 0..GENERATIONS_MAX {
                if running.contains_key(&ancestor.id) {
                    *pages_by_supervisor.entry(ancestor.id).or_default() += process.pages;
                    break;
                }
                let Some(parent) = by_id.get(&ancestor.parent) else {
                    break;
                };
                ancestor = parent;
            }
        }

        let largest = pages_by_supervisor
            .iter()
            .max_by_key(|(_, pages)| **pages)
            .and_then(|(supervisor, _)| running.get(supervisor));
        let measured = pages_by_supervisor.keys();
        Self {
            largest: largest.map_or_default(|item| item.id.clone()),
            measured: measured
                .map(|supervisor| running[supervisor].id.clone())
                .collect(),
        }
    }

    /// Reads the note of a worker that has ended. Without one, all items are suspects.
    pub(crate) fn read(attempts: &Path) -> Self {
        let text = fs::read(attempts.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    /// Replaces the note in one step, because the process may be killed at any time. The note is not synced, because
    /// it changes with the running items, and explains only a kill at the memory limit.
    fn write(&self, attempts: &Path) -> io::Result<()> {
        let new = attempts.join("memory.json.new");
        fs::write(&new, serde_json::to_vec(self)?)?;
        fs::rename(new, attempts.join(FILE))
    }

    /// Whether the command of an item may have filled the memory: it used the most, or began after the last
    /// measurement.
    pub(crate) fn is_suspect(&self, item: &str) -> bool {
        self.largest == item || !self.measured.contains(item)
    }
}

// === impl ProcessMemory ===

impl ProcessMemory {
    /// Returns `None` if the process has ended just now.
    fn read(pid: Pid) -> Option<Self> {
        let stat = Stat::of(pid)?;
        Some(Self {
            id: pid.as_raw_pid().cast_unsigned(),
            parent: Pid::as_raw(stat.parent).cast_unsigned(),
            pages: stat.resident_pages,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    use super::{MemoryNote, ProcessMemory, RunningItem};

    #[test]
    fn the_command_with_the_most_memory_is_a_suspect() {
        let item = |id: &str| RunningItem {
            id: id.to_owned(),
            attempts: PathBuf::new(),
        };
        let running = BTreeMap::from([(10, item("small")), (20, item("large"))]);
        let process = |id, parent, pages| ProcessMemory { id, parent, pages };
        let processes = [
            process(1, 0, 9000),
            process(10, 1, 50),
            process(11, 10, 60),
            process(20, 1, 10),
            process(21, 20, 10),
            process(22, 21, 100),
        ];
        let note = MemoryNote::new(&running, &processes);
        assert!(note.is_suspect("large"));
        assert!(!note.is_suspect("small"));
        assert!(note.is_suspect("began after the measurement"));

        let dir = tempfile::tempdir().unwrap();
        assert!(MemoryNote::read(dir.path()).is_suspect("small"));
        note.write(dir.path()).unwrap();
        assert_eq!(MemoryNote::read(dir.path()), note);
    }
}
