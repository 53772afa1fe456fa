//! Recovers from the store what earlier processes have saved. The files are already watched meanwhile.

use tailing::disk::Found;
use tailing::period::Timestamps;
use tailing::recovery::{self, Encoding, KnownFiles, Recovered};
use tailing::store::Failure;
use tracing::warn;

use super::tailer::Tailer;
use crate::config::DateFrom;
use crate::disk::local::Local;
use crate::disk::mounts::is_ephemeral;

/// How often the store is searched if rotation keeps moving logs to other files meanwhile.
const ATTEMPTS: u32 = 3;

impl Tailer {
    /// Recovers the logs that the journal does not know, tests the store, and then allows uploads. An earlier upload
    /// could mistake a copy for a new log.
    pub(super) fn recover(&self, known: &KnownFiles) {
        let mut result = self.try_to_recover(known);
        if let Err(error) = &result {
            warn!(%error, "failed to list existing objects; uploads are paused until the store responds");
        }
        // After a timeout the test is postponed, because a second timeout would delay the logs as long again.
        let test_error = match result {
            Err(Failure::Timeout { .. }) => None,
            _ => self.test_store().err(),
        };
        // A store that could not be read either is in an outage, which is over when the loop below ends.
        let write_error = test_error.filter(|_| result.is_ok());

        let mut attempt = 0;
        while let Err(failure) = &result {
            if !self.wait_for_store(attempt, failure) {
                return;
            }
            attempt += 1;
            // Stores such as SeaweedFS create a bucket with its first object, so the test must precede the list.
            if matches!(failure, Failure::Refused { .. }) {
                let _ = self.store.wait(self.store.fencing());
            }
            result = self.try_to_recover(known);
        }
        self.store_has_responded();
        self.snapshot.lock().store_test_error = write_error.map(|error| error.to_string());
        self.allow_uploads();
    }

    fn try_to_recover(&self, known: &KnownFiles) -> Result<(), Failure> {
        let disk = Local::new(self.config.logs.clone());
        if self.config.is_write_only {
            Recovered::without_store(&disk, known).apply(&mut self.lock(), self.now());
            return Ok(());
        }

        let has_line_dates = self.config.date_from == DateFrom::Lines;
        let encoding = Encoding {
            redaction: &self.config.redaction,
            raw: self.config.policy.raw,
            timestamps: has_line_dates.then_some(&self.config.descriptions as &dyn Timestamps),
        };
        let lasting_dirs: Vec<_> = self
            .config
            .logs
            .iter()
            .filter(|logs| logs.pod_parent.is_some())
            .map(|logs| logs.path.base())
            .filter(|dir| !is_ephemeral(dir))
            .collect();
        let pod_prefix = |found: &Found| {
            let outlives_pod = lasting_dirs.iter().any(|dir| found.path.starts_with(dir));
            outlives_pod.then_some(self.config.store.prefix.as_str())
        };
        for attempt in 1..=ATTEMPTS {
            let held = self.lock().held_files(self.now());
            let request =
                recovery::recover(&self.store, &disk, &held, encoding, known, &pod_prefix);
            let recovered = self.store.wait(request)?;
            let mut tail = self.lock();
            if attempt == ATTEMPTS || !tail.has_moved_from(held, self.now()) {
                recovered.apply(&mut tail, self.now());
                break;
            }
            tail.scan(self.now());
        }
        Ok(())
    }

    fn test_store(&self) -> Result<(), Failure> {
        let fencing = self.store.wait(self.store.fencing()).inspect_err(|error| {
            warn!(%error, "testing the store failed; it is tested again before the first upload");
        })?;
        self.lock().note_store(self.config.store.id(), fencing);
        Ok(())
    }
}
