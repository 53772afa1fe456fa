//! Tests whether a store prevents two processes from creating the same object.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use object_store::PutMode;
use tailing::store::{Failure, Fencing, Reader, Store};
use tokio::time::{Instant, timeout};

use super::remote::{Remote, lacks_conditional_writes};
use crate::clock::wall_time;

/// Number of concurrent requests that create the same object, to test whether only one succeeds.
const CONCURRENT_REQUESTS: usize = 8;
/// A store may lock the test object. So a further request for that object may take this long, plus a multiple of the
/// time that its creation took.
const LOCKED_AFTER: Duration = Duration::from_secs(5);
const CREATION_TIME_FACTOR: u32 = 3;

impl Remote {
    /// Tests the store with concurrent writes of an empty object. The object stays in the store if the credentials do
    /// not allow deleting it.
    ///
    /// # Errors
    /// The store does not respond, or refuses objects.
    pub(crate) async fn probe(&self) -> Result<Fencing, Failure> {
        let key = self.new_test_key();
        let fencing = self.race(&key).await;
        self.clean_up(&key, &fencing).await;
        fencing
    }

    /// Tests the store with two writes in sequence. Uploads wait for this test, so it must not burden a slow store.
    pub(super) async fn probe_briefly(&self) -> Result<Fencing, Failure> {
        // Each attempt has its own key, so it cannot find the object of an attempt whose response was lost.
        let create = async || {
            let key = self.new_test_key();
            let started = Instant::now();
            self.put(&key, &Bytes::new(), PutMode::Create).await?;
            Ok((key, started.elapsed()))
        };
        let (key, creation_time) = match self.with_retries(create).await {
            Ok(created) => created,
            Err(Failure::Exists) => return Err(refuses_new_objects()),
            Err(failure @ (Failure::NotSupported { .. } | Failure::Refused { .. })) => {
                let key = self.new_test_key();
                let fencing = self.write_unconditionally(&key).await.or(Err(failure));
                let _ = timeout(LOCKED_AFTER, self.clean_up(&key, &fencing)).await;
                return fencing;
            }
            Err(failure) => return Err(failure),
        };

        let limit = LOCKED_AFTER + CREATION_TIME_FACTOR * creation_time;
        let fencing = timeout(limit, self.create_again(&key)).await.map_err(|_| {
            Failure::unavailable("the second write of the test object got no response")
        })?;
        let _ = timeout(limit, self.clean_up(&key, &fencing)).await;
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
            return Err(refuses_new_objects());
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
                    return self.write_unconditionally(key).await.or(Err(failure));
                }
                Err(failure) => return Err(failure),
            }
        }

        self.create_again(key).await
    }

    /// Tries to create an object that exists.
    async fn create_again(&self, key: &str) -> Result<Fencing, Failure> {
        let create = async || self.put(key, &Bytes::new(), PutMode::Create).await;
        match self.with_retries(create).await {
            Err(Failure::Exists) => Ok(Fencing::Atomic),
            Ok(()) | Err(Failure::NotSupported { .. }) => Ok(Fencing::None),
            Err(failure) => Err(failure),
        }
    }

    /// Tests whether a store that has refused a conditional write accepts other writes.
    async fn write_unconditionally(&self, key: &str) -> Result<Fencing, Failure> {
        let overwrite = async || self.put(key, &Bytes::new(), PutMode::Overwrite).await;
        self.with_retries(overwrite).await.map(|()| Fencing::None)
    }

    /// Process ids repeat between containers, so the key has a random number.
    fn new_test_key(&self) -> String {
        let number = RandomState::new().hash_one(());
        let key = format!("{}/.probe/{}-{number}", self.root(), wall_time().ticks());
        key.trim_start_matches('/').to_owned()
    }

    async fn clean_up(&self, key: &str, result: &Result<Fencing, Failure>) {
        if !self.is_write_only() && !matches!(result, Err(Failure::Timeout { .. })) {
            // The result is valid even if deleting the test object fails.
            let _ = self.delete(key).await;
        }
    }
}

fn refuses_new_objects() -> Failure {
    Failure::unavailable("the store refused every test object, as if they existed already")
}
