//! Recovers from the store what earlier processes have saved. The files are already watched meanwhile.

use tailing::recovery::{self, Encoding, KnownFiles};
use tailing::store::Failure;
use tracing::warn;

use super::tailer::Tailer;
use crate::disk::local::Local;
use crate::disk::mounts::is_ephemeral;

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
            result = self.try_to_recover(known);
        }
        self.store_has_responded();
        self.snapshot.lock().store_test_error = write_error.map(|error| error.to_string());
        self.allow_uploads();
    }

    fn try_to_recover(&self, known: &KnownFiles) -> Result<(), Failure> {
        let disk = Local::new(self.config.logs.clone());
        let encoding = Encoding {
            redaction: &self.config.redaction,
            raw: self.config.policy.raw,
        };
        let logs = &self.config.logs;
        let lasting_logs = logs.iter().filter(|logs| !is_ephemeral(logs.path.base()));
        let pod_parents = lasting_logs
            .filter_map(|logs| logs.pod_parent.clone())
            .collect();
        let request = recovery::recover(&self.store, &disk, encoding, known, &pod_parents);
        let recovered = self.store.wait(request)?;
        self.lock().learn(recovered, self.now());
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
