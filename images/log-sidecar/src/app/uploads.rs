//! The threads that upload logs.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use management::lock;
use tracing::{info, warn};

use super::tailer::Tailer;
use crate::disk::local::Local;
use crate::journal::Memory;
use crate::object::Packer;
use crate::recovery;
use crate::save::{Outcome, Saver};
use crate::spare;
use crate::store::Failure;

/// Longest delay before a failed request is retried.
const RETRY_MAX: Duration = Duration::from_secs(30);

impl Tailer {
    /// Starts new upload threads with another priority, if the backlog has become too long or is short again.
    ///
    /// Upload threads normally have idle priority: they run when the application needs no CPU. A thread cannot
    /// leave idle priority without privileges, so a new group of threads replaces the current one. Groups with
    /// odd numbers have normal priority.
    pub(super) fn adjust_priority(self: &Arc<Self>) {
        let lag = self.snapshot.lock().lag;
        let has_work = lag.unsaved_bytes > 0 || lag.unrecorded_losses > 0;
        let is_stopping = self.is_draining() && has_work;
        let is_late = Duration::from_millis(lag.overdue_ms) > self.config.spare.max_lag;
        let needs_priority = is_stopping || is_late;
        if has_priority(self.upload_group.load(Ordering::Relaxed)) == needs_priority {
            return;
        }

        self.upload_group.fetch_add(1, Ordering::Relaxed);
        info!(
            late = needs_priority,
            "starting new upload threads, with the priority that the backlog needs"
        );
        self.changed.notify_all();
        for _ in 0..self.config.spare.uploads {
            if let Err(error) = self.start_upload_thread() {
                warn!(%error, "starting an upload thread failed; uploads are slower, or stop until log-sidecar is restarted");
            }
        }
    }

    pub(super) fn start_upload_thread(self: &Arc<Self>) -> std::io::Result<()> {
        let tailer = Arc::clone(self);
        let group = self.upload_group.load(Ordering::Relaxed);
        let thread = thread::Builder::new().name("save".to_owned());
        thread.spawn(move || {
            if !has_priority(group) {
                spare::be_idle();
            }
            tailer.upload(group);
        })?;
        Ok(())
    }

    /// Uploads the parts that are due, until the process ends or another group of threads takes over.
    fn upload(&self, group: u64) {
        let is_current = || group == self.upload_group.load(Ordering::Relaxed);
        let pace = |bytes| {
            let has_priority = || has_priority(self.upload_group.load(Ordering::Relaxed));
            self.pace.wait(bytes, has_priority);
        };
        let wait = |attempt, failure: &Failure| self.wait_for_store(attempt, failure);
        let mut saver = Saver {
            store: &self.store,
            journal: &self.journal,
            compression: self.config.compression,
            packer: Packer::new(&self.config.redaction, self.config.policy.raw, &pace),
            wait: &wait,
        };
        self.recover();

        let mut tail = self.lock();
        while !self.is_ending() && is_current() {
            let job = if self.is_paused() {
                None
            } else {
                tail.next(self.now())
            };
            let Some(job) = job else {
                let wait_result = self.changed.wait(tail);
                tail = wait_result.unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            drop(tail);
            let outcome = saver.save(&job.part, self.now().wall_ms);
            if let Outcome::Saved(new) = &outcome {
                let old = &job.part.generation;
                let counters = &self.counters;
                counters.objects.fetch_add(1, Ordering::Relaxed);
                counters
                    .bytes
                    .fetch_add(new.saved - old.saved, Ordering::Relaxed);
                counters
                    .stored
                    .fetch_add(new.stored - old.stored, Ordering::Relaxed);
                self.store_has_answered();
            }
            tail = self.lock();
            tail.finished(job.slot, outcome, self.now());
            self.take_snapshot(&tail);
        }
    }

    /// Recovers from the store the logs that the journal does not know, if the store did not answer at startup.
    /// Nothing is uploaded before that, because a copy would be mistaken for a new log.
    fn recover(&self) {
        let mut is_recovered = lock(&self.is_recovered);
        let disk = Local::new(self.config.logs.clone());
        let known = Memory::default();
        for attempt in 0.. {
            if *is_recovered || self.is_ending() {
                return;
            }
            let request = recovery::recover(&self.store, &disk, &self.config, &known);
            match self.store.wait(request) {
                Ok(recovered) => {
                    self.lock().learn(recovered, self.now());
                    self.store_has_answered();
                    self.wake();
                    *is_recovered = true;
                }
                Err(failure) => drop(self.wait_for_store(attempt, &failure)),
            }
        }
    }

    /// Logs the end of an outage.
    fn store_has_answered(&self) {
        lock(&self.upload_failures).clear();
        if self.snapshot.lock().store_error.take().is_some() {
            info!("uploads to the store work again");
        }
    }

    /// Waits before a retry, with exponential backoff. Returns `false` when the process ends.
    fn wait_for_store(&self, attempt: u32, failure: &Failure) -> bool {
        let pause = match failure {
            Failure::Away {
                after: Some(after), ..
            } => *after,
            _ => Duration::from_millis(100) * 2_u32.pow(attempt.min(9)),
        };
        // Jitter keeps sidecars from retrying at the same moment. The last digits of the clock are random
        // enough.
        let jitter = f64::from(self.now().wall_ms as u32 % 100) / 200.0;
        let deadline = Instant::now() + pause.min(RETRY_MAX).mul_f64(0.75 + jitter);

        let reason = failure.to_string();
        self.snapshot.lock().store_error = Some(reason.clone());
        if lock(&self.upload_failures).is_new(&reason) {
            warn!(reason = %failure, "uploading to the store failed; trying again. No line is lost while its log file exists");
        }

        let mut tail = self.lock();
        while !self.is_ending() {
            let Some(remaining) = deadline.checked_duration_since(Instant::now()) else {
                return true;
            };
            let wait_result = self.changed.wait_timeout(tail, remaining);
            tail = wait_result.unwrap_or_else(PoisonError::into_inner).0;
        }
        false
    }
}

/// Whether the upload threads of a group have normal priority.
fn has_priority(group: u64) -> bool {
    group % 2 == 1
}
