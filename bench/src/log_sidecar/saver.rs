//! Prepares a directory with logs and a configuration, and runs log-sidecar there.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testing::{Child, Rng, free_port, http, seaweed};

use crate::usage::Memory;
use crate::{Bench, Program, child, until, usage, write_file};

/// Time limit for a drain. log-sidecar gets the same time as `--grace`.
const DRAINED_WITHIN: Duration = Duration::from_mins(10);

/// A binary of log-sidecar, and a directory with logs and the configuration that saves them.
pub(super) struct Saver<'b> {
    bench: &'b Bench,
    program: &'b Program,
    dir: TempDir,
    /// Port of the probes and `/metrics` of the running program.
    probe: u16,
}

/// The time and memory that a program needed to save the logs.
pub(super) struct Cost {
    pub(super) cpu: Duration,
    pub(super) elapsed: Duration,
    pub(super) peak_memory: Memory,
}

/// Starts an S3 store. Returns its process and its port.
pub(super) fn start_store(bench: &Bench) -> Result<(Child, u16)> {
    // This reports the reason if the installation fails.
    child::python_programs(seaweed::PACKAGE)?;
    let dir = bench.new_dir()?.keep();
    seaweed::start(&dir).with_context(|| format!("cannot start SeaweedFS in {}", dir.display()))
}

/// Writes at least `bytes` bytes of a web server's log, and returns the exact number.
pub(super) fn write_log(path: &Path, bytes: usize) -> Result<u64> {
    const PATHS: [&str; 6] = [
        "/",
        "/index.html",
        "/api/v1/orders",
        "/api/v1/users",
        "/static/app.js",
        "/search",
    ];
    const AGENTS: [&str; 3] = [
        "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0",
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/126.0 Safari/537.36",
        "curl/7.88.1",
    ];

    let mut rng = Rng::new(1);
    let mut file = BufWriter::new(File::create(path)?);
    let mut line = String::new();
    let mut written = 0;
    let mut number = 0_usize;
    while written < bytes {
        number += 1;
        line.clear();
        let [a, b, size, id] = [256, 256, 50_000, 100_000].map(|limit| rng.below(limit));
        let hour = number / 360_000 % 24;
        let minute = number / 6000 % 60;
        let second = number / 100 % 60;
        let path = rng.pick(&PATHS);
        let agent = rng.pick(&AGENTS);
        let status = if rng.one_in(20) { 404 } else { 200 };
        writeln!(
            line,
            "10.1.{a}.{b} - - [18/Dec/2026:{hour:02}:{minute:02}:{second:02} +0000] \
             \"GET {path}?id={id} HTTP/1.1\" {status} {size} \"https://example.com/\" \"{agent}\""
        )?;

        file.write_all(line.as_bytes())?;
        written += line.len();
    }

    file.into_inner()?.sync_all()?;
    Ok(written as u64)
}

// === impl Cost ===

impl Cost {
    /// Waits until a process exits successfully, and returns the cost of its whole life.
    pub(super) fn at_exit(child: &mut Child, start: Instant) -> Result<Self> {
        let cpu_before = usage::cpu_of_ended()?;
        let mut peak_memory = Memory::default();
        until("the process to exit", DRAINED_WITHIN, || {
            // The kernel discards the peak when the process exits, so it is read until then.
            peak_memory = peak_memory.max(Memory::peak_of(child.pid()).unwrap_or_default());
            Ok((!child.is_running()).then_some(()))
        })?;
        let elapsed = start.elapsed();

        let status = child.end();
        ensure!(
            status.success(),
            "the process failed with {status}; its log ends: {}",
            child::log_tail(child)
        );
        Ok(Self {
            cpu: usage::cpu_of_ended()? - cpu_before,
            elapsed,
            peak_memory,
        })
    }
}

// === impl Saver ===

impl<'b> Saver<'b> {
    /// Saves to the S3 store at this port.
    pub(super) fn to_s3(bench: &'b Bench, program: &'b Program, port: u16) -> Result<Self> {
        let dir = bench.new_dir()?;
        // Each directory has its own prefix in the store. Otherwise logs that another round has saved
        // would not be saved again.
        let prefix = dir.path().file_name().unwrap_or_default().display();
        let store = format!(
            "store: {{url: \"s3://bucket/{prefix}\", endpoint: \"http://127.0.0.1:{port}\"}}"
        );
        Self::new(bench, program, dir, &store)
    }

    /// Keeps logs and store in memory, so that thousands of small objects are written quickly.
    /// `settings` are added to the configuration.
    pub(super) fn in_memory(
        bench: &'b Bench,
        program: &'b Program,
        settings: &str,
    ) -> Result<Self> {
        let dir =
            tempfile::tempdir_in("/dev/shm").context("cannot create a directory in /dev/shm")?;
        let home = dir.path().display();
        let settings = format!("store: {{url: \"file://{home}/store\"}}\n{settings}");
        Self::new(bench, program, dir, &settings)
    }

    /// `settings` name the store.
    pub(super) fn new(
        bench: &'b Bench,
        program: &'b Program,
        dir: TempDir,
        settings: &str,
    ) -> Result<Self> {
        let home = dir.path().display();
        let configuration = format!(
            "logs: [{{stream: web, path: \"{home}/logs/*.log\"}}]\nstate: {home}/state\n{settings}\n"
        );
        write_file(&dir.path().join("log-sidecar.yml"), configuration)?;
        fs::create_dir(dir.path().join("logs"))
            .with_context(|| format!("cannot create the directory {home}/logs"))?;

        Ok(Self {
            bench,
            program,
            dir,
            probe: free_port(),
        })
    }

    pub(super) fn logs(&self) -> PathBuf {
        self.dir.path().join("logs")
    }

    /// Adds an existing file to the logs.
    pub(super) fn link(&self, log: &Path) -> Result<()> {
        let link = self.logs().join("access.log");
        fs::hard_link(log, &link)
            .with_context(|| format!("cannot link {} to {}", link.display(), log.display()))
    }

    pub(super) fn remove_journal(&self) -> Result<()> {
        fs::remove_dir_all(self.dir.path().join("state")).context("cannot remove the journal")
    }

    /// Appends text to the log with this number, and creates the log if it is missing.
    pub(super) fn append(&self, number: usize, text: &str) -> Result<()> {
        let path = self.logs().join(format!("{number}.log"));
        let file = File::options().create(true).append(true).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .with_context(|| format!("cannot append to {}", path.display()))
    }

    /// Saves all logs with `drain`.
    pub(super) fn drain(&self) -> Result<Cost> {
        let words = format!("drain --grace {}s", DRAINED_WITHIN.as_secs());
        let start = Instant::now();
        Cost::at_exit(&mut Child::start(self.command(&words)), start)
            .context("`log-sidecar drain` failed")
    }

    /// Checks that the store has exactly the content of a log.
    pub(super) fn compare(&self, log: &Path) -> Result<()> {
        let saved = self.dir.path().join("saved");
        child::run(self.command("cat").stdout(File::create(&saved)?))?;
        child::run(Command::new("cmp").arg(saved).arg(log))
            .context("the lines that log-sidecar uploaded differ from the log")?;
        Ok(())
    }

    /// Checks that the store has exactly this many bytes of logs, without holes.
    pub(super) fn verify(&self, bytes: u64) -> Result<()> {
        let output = child::run(&mut self.command("verify"))?;
        let summary = output.lines().last().unwrap_or_default();
        ensure!(
            summary.contains(&format!("bytes={bytes} holes=0 gaps=0 bad=0")),
            "the store must have {bytes} bytes of logs, but `log-sidecar verify` reports: {summary}"
        );
        Ok(())
    }

    /// Removes the saved logs from the store.
    pub(super) fn prune(&self) -> Result<()> {
        child::run(&mut self.command("prune --keep 0s")).map(drop)
    }

    /// Starts log-sidecar, which saves logs until it is stopped.
    pub(super) fn start(&self) -> Child {
        let probe = self.probe;
        let words = format!("run --probe-addr 127.0.0.1:{probe} --admin-addr 127.0.0.1:0");
        Child::start(self.command(&words))
    }

    fn command(&self, words: &str) -> Command {
        let home = self.dir.path();
        let arguments = format!("{words} --config {}/log-sidecar.yml", home.display());
        let cores = &self.bench.layout.tested;
        let mut command = child::command(&self.program.path, &arguments, cores, home);
        command.env("AWS_ACCESS_KEY_ID", "any");
        command.env("AWS_SECRET_ACCESS_KEY", "any");
        command
    }

    /// Reads a metric of the running program; `None` if the program does not respond or has no such
    /// metric.
    pub(super) fn metric(&self, name: &str) -> Option<f64> {
        let page = http::get((Ipv4Addr::LOCALHOST, self.probe).into(), "/metrics").ok()?;
        let text = String::from_utf8(page.body).ok()?;
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line?.parse().ok()
    }
}
