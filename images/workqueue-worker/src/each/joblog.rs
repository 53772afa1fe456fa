//! The log of `--joblog`, which the tools of GNU parallel can read.
//!
//! After the columns of GNU parallel come `#`, the CPU time and the memory. A shell takes them for a
//! comment, so `parallel --retry-failed` runs the right commands.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result};
use queue::Outcome;
use queue::name::hash;

use crate::exec::Exit;
use crate::worker::attempt::Finished;

const COLUMNS: &str = "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand";
const USAGE_COLUMNS: &str = "\t#\tCpuTime\tMaxMemory";
/// Position of the command among the columns.
const COMMAND: usize = 8;

pub(super) struct JobLog {
    file: File,
    /// Number of each command, by its hash. A command that runs again keeps its number, as with
    /// `parallel --resume-failed`.
    numbers: BTreeMap<u64, u64>,
    last_number: u64,
    /// Logs of older binaries have only the columns of GNU parallel.
    has_usage: bool,
}

// === impl JobLog ===

impl JobLog {
    /// Opens a log, to which the lines of this call are added.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let failed = || format!("opening the job log {} failed", path.display());
        let file = File::options().append(true).create(true).open(path);
        let mut log = Self {
            file: file.with_context(failed)?,
            numbers: BTreeMap::new(),
            last_number: 0,
            has_usage: true,
        };
        let metadata = log.file.metadata().with_context(failed)?;
        if metadata.is_file() && metadata.len() > 0 {
            log.read(path).with_context(failed)?;
        } else {
            let header = format!("{COLUMNS}{USAGE_COLUMNS}\n");
            log.file.write_all(header.as_bytes()).with_context(failed)?;
        }
        Ok(log)
    }

    /// Reads the numbers of earlier calls.
    fn read(&mut self, path: &Path) -> io::Result<()> {
        let mut reader = BufReader::new(File::open(path)?);
        let mut line = Vec::new();
        let mut is_header = true;
        let mut is_complete = true;
        while reader.read_until(b'\n', &mut line)? > 0 {
            is_complete = line.ends_with(b"\n");
            let text = String::from_utf8_lossy(&line);
            let text = text.trim_end_matches('\n');
            if is_header {
                self.has_usage = text.ends_with(USAGE_COLUMNS);
                is_header = false;
            }
            let columns: Vec<&str> = text.split('\t').collect();
            if let (Ok(number), Some(command)) = (columns[0].parse(), columns.get(COMMAND)) {
                self.numbers.insert(hash(command), number);
                self.last_number = self.last_number.max(number);
            }
            line.clear();
        }
        if !is_complete {
            // The process or the machine died while it wrote the last line.
            self.file.write_all(b"\n")?;
        }
        Ok(())
    }

    /// Adds the line of a command that has ended.
    pub(super) fn add(&mut self, finished: &Finished, command: &str) -> io::Result<()> {
        // A line ends with the first newline, and a tab would begin another column.
        let command = command.replace('\n', "\0").replace('\t', " ");
        let number = *self.numbers.entry(hash(&command)).or_insert_with(|| {
            self.last_number += 1;
            self.last_number
        });

        let started = finished
            .started
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs_f64();
        let took = finished.took.as_secs_f64();
        let Exit { code, signal } = exit_of(finished);
        let mut line =
            format!("{number}\t:\t{started:.3}\t{took:>10.3}\t0\t0\t{code}\t{signal}\t{command}");
        if self.has_usage {
            let usage = finished.usage.unwrap_or_default();
            let (seconds, millis) = (usage.cpu_ms / 1000, usage.cpu_ms % 1000);
            let memory = usage.memory_bytes;
            line.push_str(&format!("\t#\t{seconds}.{millis:03}\t{memory}"));
        }
        line.push('\n');
        // One call writes the whole line, so an interruption leaves no half of it.
        self.file.write_all(line.as_bytes())
    }
}

/// How the command ended. A command whose outputs could not be saved counts as failed, so that tools run it
/// again.
fn exit_of(finished: &Finished) -> Exit {
    let code = finished.code.unwrap_or(u8::MAX);
    let exit = finished.exit.unwrap_or(Exit { code, signal: 0 });
    let has_failed = matches!(finished.outcome, Outcome::Failed(_));
    if has_failed && exit == Exit::default() {
        return Exit { code: 1, signal: 0 };
    }
    exit
}
