//! Renders and sends large responses with limited memory and without blocking other requests.
//!
//! With thousands of upstreams, the `/metrics` response takes seconds to render and has megabytes. So bodies are
//! rendered one at a time on another thread, and requests that arrive meanwhile share the next body. Clients that do
//! not read cannot fill the memory: if too many bodies are unsent, the connections with the oldest one are closed.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use hyper::body::Bytes;
use parking_lot::Mutex;

use crate::listener::Slot;
use crate::problem::Problem;

/// Limit of bodies that have not been sent completely.
const SENDING_MAX: usize = 4;

/// Renders and sends the responses of one endpoint, such as `/metrics`.
#[derive(Debug, Default)]
pub struct LargeResponses {
    /// The latest body, while requests wait for it. The lock is held while a body is built.
    latest: Arc<tokio::sync::Mutex<Option<Rendered>>>,
    /// Number of renderings that have begun.
    begun: AtomicU64,
    /// Number of requests that wait for a body.
    waiting: AtomicUsize,
    sending: Mutex<VecDeque<UnsentBody>>,
}

/// A body that is being sent, and the connections that get it. The body is freed when all of them have sent it.
type UnsentBody = (Weak<Vec<u8>>, Vec<Slot>);

/// A body, with its number.
#[derive(Clone, Debug)]
struct Rendered(u64, Arc<Vec<u8>>);

/// Lets several responses share the bytes of one body.
struct SharedBytes(Arc<Vec<u8>>);

/// Counts a request as waiting until this value is dropped.
struct Waiting<'a>(&'a AtomicUsize);

// === impl LargeResponses ===

impl LargeResponses {
    /// Returns a fresh response body for the connection of `slot`. `make` renders it on a thread
    /// that may block. If another request has begun a body after this call, that body is shared instead.
    ///
    /// # Errors
    /// `make` has panicked. The error has status 500.
    pub async fn render(
        &self,
        slot: Slot,
        make: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes, Problem> {
        let begun = self.begun.load(Ordering::Acquire);
        let waiting = Waiting::new(&self.waiting);
        let mut latest = Arc::clone(&self.latest).lock_owned().await;
        if latest
            .as_ref()
            .is_none_or(|Rendered(number, _)| *number <= begun)
        {
            let number = self.begun.fetch_add(1, Ordering::AcqRel) + 1;
            let making = tokio::task::spawn_blocking(move || {
                // This thread holds the lock, because it keeps working even if the client disconnects.
                *latest = None;
                *latest = Some(Rendered(number, Arc::new(make())));
                latest
            });
            let failed = |_| Problem::internal("failed to build the response; see the process log");
            latest = making.await.map_err(failed)?;
        }
        drop(waiting);
        // The body may be large, so it is kept only if another request waits for it.
        let is_last_request = self.waiting.load(Ordering::Acquire) == 0;
        let body = if is_last_request {
            latest.take()
        } else {
            latest.clone()
        };
        let Rendered(_, body) = body.expect("it was made above, or is new enough");
        Ok(self.share(body, slot))
    }

    /// Prepares a finished body for the connection of `slot`. The body counts towards the
    /// limit of unsent bodies.
    pub fn send(&self, body: Vec<u8>, slot: Slot) -> Bytes {
        self.share(Arc::new(body), slot)
    }

    fn share(&self, body: Arc<Vec<u8>>, slot: Slot) -> Bytes {
        let mut sending = self.sending.lock();
        sending.retain(|(body, _)| body.strong_count() > 0);
        match sending
            .iter_mut()
            .find(|(known, _)| known.as_ptr() == Arc::as_ptr(&body))
        {
            Some((_, slots)) => slots.push(slot),
            None => sending.push_back((Arc::downgrade(&body), vec![slot])),
        }
        if sending.len() > SENDING_MAX
            && let Some((_, slow)) = sending.pop_front()
        {
            slow.iter().for_each(Slot::evict);
        }
        Bytes::from_owner(SharedBytes(body))
    }
}

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

// === impl Waiting ===

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}
