//! The threads that upload logs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Instant;

use management::outcomes::Setback;
use tailing::generation::Phase;
use tailing::object::Encoder;
use tailing::period::Timestamps;
use tailing::save::{Outcome, Saver};
use tailing::store::Failure;
use tailing::store::pause::Pause;
use tailing::tail::Tail;
use tracing::{info, warn};

use super::status::REPAIR_STORE;
use super::tailer::Tailer;
use crate::config::DateFrom;
use crate::disk::local::Local;
use crate::disk::readers::Readers;
use crate::store::private::PrivateStore;

impl Tailer {
    /// `rank` is the number of upload threads that were started before this one.
    pub(super) fn start_upload_thread(self: &Arc<Self>, rank: usize) -> std::io::Result<()> {
        let tailer = Arc::clone(self);
        let thread = thread::Builder::new().name("save".to_owned());
        thread.spawn(move || tailer.upload(rank))?;
        Ok(())
    }

    /// Whether `spare.rate` is ignored, because the process stops or the backlog is too long.
    fn is_urgent(&self) -> bool {
        self.is_draining() || self.snapshot.lock().lag.overdue > self.config.spare.max_lag
    }

    /// Uploads the parts that are due, until the process exits.
    fn upload(&self, rank: usize) {
        let pace = |bytes| self.rate_limiter.wait(bytes, || self.is_urgent());
        let wait = |attempt, failure: &Failure| self.wait_for_store(attempt, failure);
        let has_line_dates = self.config.date_from == DateFrom::Lines;
        let store = PrivateStore::new(&self.store);
        let mut saver = Saver {
            store: &store,
            journal: &self.journal,
            compression: self.config.compression,
            layout: self.config.layout,
            timestamps: has_line_dates.then_some(&self.config.descriptions as &dyn Timestamps),
            span_reader: Some(&self.config.descriptions),
            encoder: Encoder::new(&self.config.redaction, self.config.policy.raw, &pace),
            wait: &wait,
        };

        let mut tail = self.lock();
        while !self.is_exiting() {
            // Each thread that has worked keeps the memory of its buffers, so the first ones get all work they can take.
            let is_needed = self.running_uploads.load(Ordering::Relaxed) >= rank;
            let job = if is_needed && self.may_upload() {
                tail.next(self.now())
            } else {
                None
            };
            let Some(job) = job else {
                saver.encoder.release_compressor();
                self.changed.wait(&mut tail);
                continue;
            };
            self.running_uploads.fetch_add(1, Ordering::Relaxed);
            self.wake_uploads_if_due(&mut tail);
            let path = &job.part.generation.path;
            let base = tail
                .disk()
                .logs_of(path)
                .map(|it| it.path.base().to_owned());
            drop(tail);
            // A seal has no lines, and may be written when its log is gone.
            store.set_readers(|| match job.part.generation.phase {
                Phase::Open => Readers::of(&job.part.source, path, base.as_deref().unwrap_or(path)),
                _ => Readers::All,
            });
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
            self.running_uploads.fetch_sub(1, Ordering::Relaxed);
            // A store that did not respond at startup is tested before the first upload.
            if let Some(fencing) = self.store.tested_fencing() {
                tail.note_store(self.config.store.id(), fencing);
            }
            tail.finished(job.slot, outcome, self.now());
            self.update_totals(&mut tail);
            if !tail.is_due(self.now()) && self.snapshot.lock().is_search_postponed {
                self.wake();
            }
            if rank > 0 {
                self.wake_uploads_if_due(&mut tail);
            }
        }
    }

    pub(super) fn wake_uploads_if_due(&self, tail: &mut Tail<Local>) {
        if self.may_upload() && tail.is_due(self.now()) {
            self.changed.notify_all();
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
