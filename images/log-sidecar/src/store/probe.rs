//! Tests whether a store prevents two processes from creating the same object.

use bytes::Bytes;
use futures_util::future::join_all;
use object_store::PutMode;
use tailing::store::{Failure, Fencing, Reader, Store};

use super::remote::{Remote, lacks_conditional_writes};
use crate::clock::wall_time;

/// Number of concurrent requests that create the same object, to test whether only one succeeds.
const CONCURRENT_REQUESTS: usize = 8;

impl Remote {
    /// Tests the store with an empty object. The object stays in the store if the credentials do not allow
    /// deleting it.
    ///
    /// # Errors
    /// The store does not respond, or refuses objects.
    pub(crate) async fn probe(&self) -> Result<Fencing, Failure> {
        let root = self.root();
        let name = format!(
            "{root}/.probe/{}-{}",
            wall_time().ticks(),
            std::process::id()
        );
        let key = name.trim_start_matches('/');
        let fencing = self.race(key).await;
        if !self.is_write_only() && !matches!(fencing, Err(Failure::Timeout { .. })) {
            // The result is valid even if deleting the test object fails.
            let _ = self.delete(key).await;
        }
        fencing
    }

    /// Fails if a start would upload nothing to a store with this `fencing`.
    pub(crate) async fn ensure_usable(&self, fencing: Fencing) -> Result<(), Failure> {
        if self.is_write_only() {
            return (fencing == Fencing::Atomic)
                .then_some(())
                .ok_or_else(lacks_conditional_writes);
        }
        match self.list_first(self.root(), 1).await {
            Err(Failure::Refused { reason }) => Err(Failure::Refused {
                reason: format!("{reason}, or set `store.write-only: true`"),
            }),
            result => result.map(drop),
        }
    }

    /// Creates an object with several requests at the same time, and then once more.
    async fn race(&self, key: &str) -> Result<Fencing, Failure> {
        let empty = Bytes::new();
        let create = async || self.put(key, &empty, PutMode::Create).await;
        let requests = (0..CONCURRENT_REQUESTS).map(|_| create());
        let results = join_all(requests).await;

        let created_count = results.iter().filter(|result| result.is_ok()).count();
        if created_count > 1 {
            return Ok(Fencing::None);
        }
        if results.iter().all(|result| *result == Err(Failure::Exists)) {
            return Err(Failure::unavailable(
                "the store refused every test object, as if they existed already",
            ));
        }

        let is_timeout =
            |result: &Result<(), Failure>| matches!(result, Err(Failure::Timeout { .. }));
        if let Some(Err(failure)) = results.into_iter().find(is_timeout) {
            return Err(failure);
        }

        // A busy store may fail all of the concurrent requests. So the object is created now, if it is missing.
        if created_count == 0 {
            match self.with_retries(&create).await {
                Ok(()) | Err(Failure::Exists) => {}
                Err(failure @ (Failure::NotSupported { .. } | Failure::Refused { .. })) => {
                    // The store may refuse only conditional writes, so an unconditional one is tried.
                    let overwrite = async || self.put(key, &empty, PutMode::Overwrite).await;
                    self.with_retries(overwrite).await.map_err(|_| failure)?;
                    return Ok(Fencing::None);
                }
                Err(failure) => return Err(failure),
            }
        }

        match self.with_retries(&create).await {
            Err(Failure::Exists) => Ok(Fencing::Atomic),
            Ok(()) | Err(Failure::NotSupported { .. }) => Ok(Fencing::None),
            Err(failure) => Err(failure),
        }
    }
}
