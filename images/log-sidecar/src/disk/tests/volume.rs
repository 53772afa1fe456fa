//! A real directory with logs, followed by a core whose clock the test advances.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use redaction::Redaction;
use tailing::generation::Compression;
use tailing::journal::Journal;
use tailing::object::Encoder;
use tailing::save::Saver;
use tailing::seal::Layout;
use tailing::tail::{Incident, Lag, Now, Tail};
use tempfile::TempDir;
use timestamps::MonotonicMs;

use super::objects::Objects;
use crate::clock::wall_time;
use crate::config::Config;
use crate::disk::local::Local;
use crate::journal::StateDir;

const DAY: Duration = Duration::from_hours(24);

/// The test plays the application, whose process the core cannot see.
pub(super) struct Volume {
    dir: TempDir,
    config: Config,
    /// `None` while log-sidecar is stopped.
    process: Option<Process>,
    pub(super) store: Objects,
    /// Simulated time that has passed.
    passed: Duration,
}

/// The state of a running log-sidecar.
struct Process {
    tail: Tail<Local>,
    journal: Arc<Journal>,
}

impl Volume {
    /// Creates an empty directory. `settings` are further lines of the configuration.
    pub(super) fn new(pattern: &str, settings: &str) -> Self {
        Self::with_config(pattern, &format!("cut: {{age: 1s}}\n{settings}"))
    }

    /// The same with the default of `cut.age`.
    pub(super) fn with_config(pattern: &str, settings: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().display();
        let text = format!(
            "logs: [{{stream: web, path: '{top}/logs/{pattern}'}}]\nstore: {{url: 'file://{top}/store'}}\n{settings}"
        );
        let config_path = dir.path().join("config.yml");
        fs::write(&config_path, text).unwrap();
        fs::create_dir(dir.path().join("logs")).unwrap();
        Self {
            config: Config::load(Some(&config_path)).unwrap(),
            dir,
            process: None,
            store: Objects::default(),
            passed: Duration::ZERO,
        }
    }

    /// Replaces a text in the configuration, which a running log-sidecar reloads.
    pub(super) fn reconfigure(&mut self, old: &str, new: &str) {
        let path = self.dir.path().join("config.yml");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(old, new)).unwrap();
        self.config = Config::load(Some(&path)).unwrap();
        if let Some(Process { tail, .. }) = &mut self.process {
            let disk = tail.disk().with_patterns(self.config.logs.clone());
            tail.reconfigure(disk, self.config.policy);
        }
    }

    /// Replaces a log by an archive that is old enough to count as complete.
    pub(super) fn compress(&self, name: &str, archive_name: &str) {
        let text = fs::read_to_string(self.path(name)).unwrap();
        let archive = self.open_compressed(archive_name, &text);
        archive
            .set_modified(SystemTime::now() - Duration::from_secs(3))
            .unwrap();
        self.remove(name);
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("logs").join(name)
    }

    /// Opens a log, adds text, and leaves the file open.
    pub(super) fn open(&self, name: &str, text: &str) -> fs::File {
        self.await_file_clock();
        let mut options = fs::File::options();
        options.create(true).append(true);
        let mut file = options.open(self.path(name)).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    pub(super) fn append(&self, name: &str, text: &str) {
        self.open(name, text);
    }

    /// Creates a compressed log, and leaves the file open.
    pub(super) fn open_compressed(&self, name: &str, text: &str) -> fs::File {
        let mut file = self.open(name, "");
        let compressed = zstd::encode_all(text.as_bytes(), 1).unwrap();
        file.write_all(&compressed).unwrap();
        file
    }

    pub(super) fn rename(&self, name: &str, new_name: &str) {
        self.await_file_clock();
        fs::rename(self.path(name), self.path(new_name)).unwrap();
    }

    pub(super) fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    /// Waits until files get clearly later times than before. Their clock advances in steps of milliseconds.
    fn await_file_clock(&self) {
        let later = SystemTime::now() + Duration::from_millis(5);
        testing::wait::until("the clock of files advances", || {
            let file = tempfile::tempfile_in(self.dir.path()).unwrap();
            file.metadata().unwrap().modified().unwrap() > later
        });
    }

    fn now(&self) -> Now {
        Now {
            monotonic: MonotonicMs::after_origin(DAY + self.passed),
            wall: wall_time() + self.passed,
        }
    }

    /// Runs log-sidecar until it has read all compressed files, which takes real time.
    pub(super) fn run_until_decompressed(&mut self) {
        testing::wait::until("the compressed files are read", || {
            self.run(1);
            !self.tail().is_unclear()
        });
    }

    /// Runs log-sidecar for this many simulated seconds, and starts it first if it is stopped.
    pub(super) fn run(&mut self, seconds: u64) {
        let mut process = self.process.take().unwrap_or_else(|| self.start());
        for _ in 0..seconds {
            self.passed += Duration::from_secs(1);
            process.tail.scan(self.now());
            self.upload(&mut process);
        }
        self.process = Some(process);
    }

    fn start(&self) -> Process {
        let disk = Local::new(self.config.logs.clone()).with_hidden_writers();
        let state_path = self.dir.path().join("state");
        let (dir, recorded) = StateDir::open(&state_path).unwrap().unwrap();
        let journal = Arc::new(Journal::new(Box::new(dir), recorded.entries()));
        let tail = Tail::new(
            disk,
            self.config.policy,
            Arc::clone(&journal),
            recorded,
            self.now(),
        );
        Process { tail, journal }
    }

    /// Saves the lines that are due.
    fn upload(&self, process: &mut Process) {
        let now = self.now();
        let redaction = Redaction::default();
        let mut saver = Saver {
            span_reader: Some(&crate::times::Descriptions::default()),
            store: &self.store,
            journal: &process.journal,
            compression: Compression::Zstd,
            layout: Layout::Lines,
            timestamps: None,
            encoder: Encoder::new(&redaction, 4096, &|_| ()),
            wait: &|_, _| false,
        };
        while let Some(job) = process.tail.next(now) {
            let outcome = saver.save(&job.part, now.wall);
            process.tail.finished(job.slot, outcome, now);
        }
    }

    pub(super) fn stop(&mut self) {
        self.process = None;
    }

    /// Stops log-sidecar, and lets its journal name another device than the files have.
    pub(super) fn change_device_number(&mut self) {
        self.stop();
        let state_path = self.dir.path().join("state");
        let (dir, mut recorded) = StateDir::open(&state_path).unwrap().unwrap();
        for generation in recorded.generations.values_mut() {
            generation.inode.device += 1;
        }
        drop(Journal::new(Box::new(dir), recorded.entries()));
    }

    /// How often the running process has reported an incident.
    pub(super) fn count(&self, incident: Incident) -> u64 {
        let incidents = self.tail().incidents();
        incidents.get(&incident).copied().unwrap_or_default()
    }

    fn tail(&self) -> &Tail<Local> {
        &self.process.as_ref().unwrap().tail
    }

    pub(super) fn skip_days(&mut self, days: u32) {
        self.passed += days * DAY;
    }

    pub(super) fn lag(&mut self) -> Lag {
        let now = self.now();
        self.process.as_mut().unwrap().tail.lag(now)
    }

    /// All lines in the store, sorted.
    pub(super) fn saved(&self) -> Vec<String> {
        self.store.lines(None)
    }

    /// The lines of one stream, sorted.
    pub(super) fn saved_in(&self, stream: &str) -> Vec<String> {
        self.store.lines(Some(stream))
    }

    /// The names of all files, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let sorted: BTreeSet<String> = fs::read_dir(self.path(""))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            // FUSE and NFS give such names to deleted files that are still open.
            .filter(|name| !name.starts_with(".fuse_hidden") && !name.starts_with(".nfs"))
            .collect();
        sorted.into_iter().collect()
    }
}
