//! The state that all threads share: the logs, the journal, the store, and the request to stop.
//!
//! One thread looks at files (`watch`), and others upload (`uploads`).

use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use management::{ConfigError, Drain, Handle, Loaded, LoggedReasons, NamedMutex, Reloaded};
use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::event::{EventfdFlags, eventfd};
use serde_json::json;
use tailing::generation::Cause;
use tailing::journal::{Journal, JournalState};
use tailing::tail::{Now, Policy, Tail};
use timestamps::MonotonicMs;

use crate::clock::wall_time;
use crate::config::{Args, Config};
use crate::cpu_priority::RateLimiter;
use crate::disk::local::Local;
use crate::stats::{Counters, Snapshot};
use crate::store::remote::Remote;

/// After a request to stop, the process exits when no log has grown for this long.
const QUIET_AFTER: Duration = Duration::from_secs(1);

pub(crate) struct Tailer {
    pub(crate) config: Config,
    pub(crate) store: Remote,
    pub(crate) journal: Arc<Journal>,
    tail: NamedMutex<Tail<Local>>,
    /// Wakes upload threads: there may be something to save, or the process exits.
    pub(super) changed: Condvar,
    /// The number of upload threads that have a job. It changes only while `tail` is locked.
    pub(super) running_uploads: AtomicUsize,
    /// A copy of the state for metrics and health checks, which cannot wait for `tail`.
    pub(crate) snapshot: NamedMutex<Snapshot>,
    /// Why uploads have failed since the last successful one.
    pub(super) upload_failures: Mutex<LoggedReasons>,
    pub(crate) counters: Counters,
    /// Whether the logs that the journal does not know have been recovered from the store.
    is_recovered: AtomicBool,
    pub(super) rate_limiter: RateLimiter,
    started: Instant,
    /// Wakes the thread that looks at files.
    pub(super) wake: OwnedFd,
    /// When the drain began; 0 if no drain is in progress.
    draining_ms: AtomicU64,
    is_exiting: AtomicBool,
}

// === impl Tailer ===

impl Tailer {
    pub(crate) fn new(
        config: Config,
        store: Remote,
        journal: Arc<Journal>,
        disk: Local,
        recorded: JournalState,
    ) -> std::io::Result<Self> {
        let started = Instant::now();
        let tail = Tail::new(
            disk,
            config.policy,
            Arc::clone(&journal),
            recorded,
            now(started),
        );
        Ok(Self {
            rate_limiter: RateLimiter::new(config.spare.rate),
            config,
            store,
            journal,
            tail: NamedMutex::new("logs", tail),
            changed: Condvar::new(),
            running_uploads: AtomicUsize::new(0),
            snapshot: NamedMutex::new("statistics", Snapshot::default()),
            upload_failures: Mutex::default(),
            counters: Counters::default(),
            is_recovered: AtomicBool::new(false),
            started,
            wake: eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?,
            draining_ms: AtomicU64::new(0),
            is_exiting: AtomicBool::new(false),
        })
    }

    /// Starts the threads, which run until the process exits.
    pub(crate) fn start(self: &Arc<Self>, handle: &Handle) -> std::io::Result<()> {
        for rank in 0..self.config.spare.uploads {
            self.start_upload_thread(rank)?;
        }
        let tailer = Arc::clone(self);
        let heartbeat = handle.heartbeat("tail");
        handle.spawn_thread("tail", move || tailer.watch(&heartbeat))?;
        Ok(())
    }

    pub(super) fn now(&self) -> Now {
        now(self.started)
    }

    pub(super) fn is_exiting(&self) -> bool {
        self.is_exiting.load(Ordering::Relaxed)
    }

    /// Whether a drain is in progress.
    pub(super) fn is_draining(&self) -> bool {
        self.draining_ms.load(Ordering::Relaxed) > 0
    }

    /// Whether a new upload may begin. Files are watched and held open in any case: during a pause, and before the
    /// offsets have been recovered from the store.
    pub(super) fn may_upload(&self) -> bool {
        self.is_recovered.load(Ordering::Relaxed) && !self.snapshot.lock().pauses.is_paused()
    }

    /// Allows uploads, once the offsets have been recovered from the store.
    pub(super) fn allow_uploads(&self) {
        // A drain must see whether the recovered logs need another search.
        let needs_search = self.lock().lag(self.now()).is_search_incomplete;
        self.snapshot.lock().lag.is_search_incomplete |= needs_search;
        self.is_recovered.store(true, Ordering::Relaxed);
        // The thread that looks at files wakes the upload threads if lines are due.
        self.wake();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Tail<Local>> {
        self.tail.lock()
    }

    /// Wakes the thread that looks at files.
    pub(super) fn wake(&self) {
        // The write fails only if the counter is full, in which case the thread wakes up anyway.
        let _ = rustix::io::write(&self.wake, &1_u64.to_ne_bytes());
    }

    /// Copies the state after a look at files.
    pub(super) fn take_snapshot(&self, tail: &mut Tail<Local>) {
        self.snapshot.lock().unread.clone_from(tail.unread());
        self.update_totals(tail);
    }

    /// Copies the totals, which takes the same time for any number of files.
    pub(super) fn update_totals(&self, tail: &mut Tail<Local>) {
        let lost = Cause::ALL.map(|cause| (cause.as_str(), tail.lost(cause)));
        let now = self.now();
        let lag = tail.lag(now);
        let mut snapshot = self.snapshot.lock();
        snapshot.lag = lag;
        snapshot.overdue_without_pauses = snapshot.pauses.subtract_from(lag.overdue, now.monotonic);
        snapshot.lost = lost.into();
        snapshot.incidents.clone_from(tail.incidents());
        snapshot.binary_files = tail.disk().binary_files();
        snapshot.full_volumes = tail.disk().full_volumes();
        let unmatched = tail.disk().unmatched();
        snapshot
            .unmatched
            .retain(|pattern, _| unmatched.contains(pattern));
        for pattern in unmatched {
            snapshot
                .unmatched
                .entry(pattern)
                .or_insert_with(Instant::now);
        }
        snapshot.has_searched = true;
    }

    /// Reads the configuration again, and uses its files and times from now on.
    pub(super) fn reload(&self, loaded: &Loaded<Args>) -> Result<Reloaded, ConfigError> {
        let new = Config::of(loaded)?;
        let old = &self.config;
        let has_new_redaction = old.redaction.fingerprint() != new.redaction.fingerprint();
        let fixed_settings = [
            ("cut.raw", old.policy.raw != new.policy.raw),
            ("store", old.store != new.store),
            ("store.write-only", old.is_write_only != new.is_write_only),
            ("state", old.state != new.state),
            ("compression", old.compression != new.compression),
            ("layout", old.layout != new.layout),
            ("date-from", old.date_from != new.date_from),
            ("redact", has_new_redaction),
            ("spare", old.spare != new.spare),
        ];
        let needs_restart = fixed_settings
            .into_iter()
            .filter(|(_, has_changed)| *has_changed)
            .map(|(name, _)| name.to_owned())
            .collect();

        let report = json!({"logs": new.logs.len()});
        let mut policy = Policy {
            raw: old.policy.raw,
            partial_line: old.policy.partial_line,
            ..new.policy
        };
        if old.date_from != new.date_from {
            policy.daily = old.policy.daily;
        }
        let mut tail = self.lock();
        let disk = tail.disk().with_patterns(new.logs);
        tail.reconfigure(disk, policy);
        // Only a search shows which files are excluded. Their new lines must not be saved after this reload.
        tail.scan(self.now());
        drop(tail);
        self.wake();
        Ok(Reloaded {
            report,
            needs_restart,
        })
    }

    /// Bytes that are unsaved when the process exits, including those of files that cannot be read.
    pub(crate) fn unsaved(&self) -> u64 {
        // If something is unsaved, its exact size does not matter, and looking at thousands of files again could
        // take longer than the process has.
        let last_unsaved_bytes = self.snapshot.lock().lag.unsaved_bytes;
        if last_unsaved_bytes == 0 {
            let mut tail = self.lock();
            tail.poll(self.now());
            self.take_snapshot(&mut tail);
        }

        let snapshot = self.snapshot.lock();
        let unread_bytes: u64 = snapshot.unread.keys().map(|path| unread_size(path)).sum();
        snapshot.lag.unsaved_bytes + unread_bytes
    }

    /// The termination message for this number of unsaved bytes, with the reason if one is known.
    pub(super) fn describe_loss(&self, unsaved_bytes: u64) -> Option<String> {
        let snapshot = self.snapshot.lock();
        let mut losses = Vec::new();
        if unsaved_bytes > 0 {
            let store = self.config.store.url();
            let cause = snapshot
                .store_error
                .as_deref()
                .unwrap_or("the process exited before the store confirmed them");
            losses.push(format!(
                "{unsaved_bytes} bytes of logs are not saved in {store}: {cause}"
            ));
        }
        if let Some((path, reason)) = snapshot.unread.first_key_value() {
            losses.push(format!("{} cannot be read: {reason}", path.display()));
        }
        (!losses.is_empty()).then(|| losses.join("; "))
    }

    /// The bytes that a drain must still save. It is at least 1 while there may be lines that are not counted yet.
    fn work_left(&self) -> u64 {
        let snapshot = self.snapshot.lock();
        let lag = snapshot.lag;
        let needs_search =
            !snapshot.has_searched || snapshot.is_search_postponed || lag.is_search_incomplete;
        // Without a journal, only the store knows whether an ignored file is partly saved.
        let needs_recovery = lag.ignored_files > 0 && !self.is_recovered.load(Ordering::Relaxed);
        let bytes_left = lag.unsaved_bytes - lag.unfinished_bytes;
        // Without the record of a loss, `verify` would call the store complete.
        bytes_left
            .max(lag.unrecorded_losses)
            .max((needs_search || needs_recovery).into())
    }
}

impl Drain for Tailer {
    fn load(&self) -> management::Load {
        let draining_since = MonotonicMs::new(self.draining_ms.load(Ordering::Relaxed));
        if draining_since == MonotonicMs::ZERO {
            return management::Load::default();
        }
        let lag = self.snapshot.lock().lag;
        // An application that stops at the same time writes its last lines now.
        let quiet_for = self.now().monotonic.since(draining_since.max(lag.grown_at));
        let is_waiting = !lag.draining || quiet_for < QUIET_AFTER;
        management::Load {
            in_flight: self.work_left().max(is_waiting.into()),
            taken: 0,
        }
    }

    fn would_lose_work(&self) -> bool {
        self.work_left() > 0
    }

    fn stop_accepting(&self) {
        self.draining_ms
            .store(self.now().monotonic.ticks(), Ordering::Relaxed);
        self.store.set_draining(true);
        self.wake();
    }

    fn pause(&self) {
        self.snapshot.lock().pauses.begin(self.now().monotonic);
    }

    fn resume(&self) {
        self.snapshot.lock().pauses.end(self.now().monotonic);
        // The thread that looks at files wakes the upload threads if lines are due.
        self.wake();
    }

    fn loss(&self) -> Option<String> {
        let unsaved_bytes = self.snapshot.lock().lag.unsaved_bytes;
        self.describe_loss(unsaved_bytes)
    }

    fn close(&self) {
        self.is_exiting.store(true, Ordering::Relaxed);
        self.changed.notify_all();
        self.wake();
    }

    fn undrain(&self) -> anyhow::Result<()> {
        self.draining_ms.store(0, Ordering::Relaxed);
        self.store.set_draining(false);
        self.wake();
        Ok(())
    }
}

/// The size of a file or directory that cannot be read. An unknown size counts as one byte, and never as zero.
pub(super) fn unread_size(path: &Path) -> u64 {
    match path.metadata() {
        Ok(metadata) if metadata.is_dir() => 1,
        Ok(metadata) => metadata.len(),
        Err(error) => u64::from(error.kind() != ErrorKind::NotFound),
    }
}

fn now(started: Instant) -> Now {
    Now {
        // The clock starts at one day, so that it can express times before the start of the process.
        monotonic: MonotonicMs::after_origin(started.elapsed()) + Duration::from_hours(24),
        wall: wall_time(),
    }
}
