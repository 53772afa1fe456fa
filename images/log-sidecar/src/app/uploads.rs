//! The threads that upload logs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Instant;

use management::outcomes::Setback;
use tailing::object::Encoder;
use tailing::period::Timestamps;
use tailing::save::{Outcome, Saver};
use tailing::store::Failure;
use tailing::store::pause::Pause;
use tracing::{info, warn};

use super::status::REPAIR_STORE;
use super::tailer::Tailer;
use crate::config::DateFrom;
use crate::cpu_priority;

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
        let is_late = lag.overdue > self.config.spare.max_lag;
        let needs_priority = is_stopping || is_late;
        if has_priority(self.upload_group.load(Ordering::Relaxed)) == needs_priority {
            return;
        }

        self.upload_group.fetch_add(1, Ordering::Relaxed);
        info!(
            late = needs_priority,
            "restarting the upload threads to adjust their priority to the backlog"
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
                cpu_priority::set_idle_priority();
            }
            tailer.upload(group);
        })?;
        Ok(())
    }

    /// Uploads the parts that are due, until the process exits or another group of threads takes over.
    fn upload(&self, group: u64) {
        let is_current = || group == self.upload_group.load(Ordering::Relaxed);
        let pace = |bytes| {
            let has_priority = || has_priority(self.upload_group.load(Ordering::Relaxed));
            self.rate_limiter.wait(bytes, has_priority);
        };
        let wait = |attempt, failure: &Failure| self.wait_for_store(attempt, failure);
        let has_line_dates = self.config.date_from == DateFrom::Lines;
        let mut saver = Saver {
            store: &self.store,
            journal: &self.journal,
            compression: self.config.compression,
            layout: self.config.layout,
            timestamps: has_line_dates.then_some(&self.config.descriptions as &dyn Timestamps),
            span_reader: Some(&self.config.descriptions),
            encoder: Encoder::new(&self.config.redaction, self.config.policy.raw, &pace),
            wait: &wait,
        };

        let mut tail = self.lock();
        while !self.is_exiting() && is_current() {
            let job = if self.may_upload() {
                tail.next(self.now())
            } else {
                None
            };
            let Some(job) = job else {
                saver.encoder.release_compressor();
                self.changed.wait(&mut tail);
                continue;
            };
            drop(tail);
            let started = Instant::now();
            let outcome = saver.save(&job.part, self.now().wall);
            if let Outcome::Saved(new) = &outcome {
                let old = &job.part.generation;
                self.counters.add_upload(
                    new.saved - old.saved,
                    new.stored - old.stored,
                    started.elapsed(),
                );
                self.store_has_responded();
            }
            tail = self.lock();
            // A store that did not respond at startup is tested before the first upload.
            if let Some(fencing) = self.store.tested_fencing() {
                tail.note_store(self.config.store.id(), fencing);
            }
            tail.finished(job.slot, outcome, self.now());
            self.update_totals(&mut tail);
            if !tail.is_due(self.now()) && self.snapshot.lock().is_search_postponed {
                self.wake();
            }
        }
    }

    /// Logs the end of an outage.
    pub(super) fn store_has_responded(&self) {
        self.upload_failures.lock().clear();
        let mut snapshot = self.snapshot.lock();
        snapshot.store_test_error = None;
        if snapshot.store_error.take().is_some() {
            info!("uploads to the store work again");
        }
    }

    /// Waits before a retry. Returns `false` when the process exits.
    pub(super) fn wait_for_store(&self, attempt: u32, failure: &Failure) -> bool {
        let reason = failure.to_string();
        self.counters
            .attempts
            .record(Setback::Failed, "failed", &reason, REPAIR_STORE);
        self.snapshot.lock().store_error = Some(reason.clone());
        if self.upload_failures.lock().is_new(&reason) {
            warn!(reason = %failure, "uploading to the store failed; trying again. No line is lost while its log file exists");
        }

        let pause = Pause::after(attempt, failure, self.now().wall);
        let started = Instant::now();
        while !self.is_exiting() {
            match pause.next_step(started.elapsed(), self.is_draining()) {
                #[expect(clippy::disallowed_methods, reason = "backoff before a retry")]
                Some(step) => thread::sleep(step),
                None => return true,
            }
        }
        false
    }
}

/// Whether the upload threads of a group have normal priority.
fn has_priority(group: u64) -> bool {
    group % 2 == 1
}
