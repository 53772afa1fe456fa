//! Builds and sends large responses, called pages, with limited memory and without blocking other requests.
//!
//! With thousands of upstreams, a metrics page takes seconds to build and has megabytes. So pages are built one at a
//! time on another thread, and requests that arrive meanwhile share the next page. Clients that do not read their
//! page cannot fill the memory: if too many pages are unsent, the connections with the oldest one are closed.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use axum::http::StatusCode;
use hyper::body::Bytes;
use telemetry::lock;

use crate::listener::Slot;
use crate::problem::Problem;

/// Limit of pages that have not been sent completely.
const SENDING_MAX: usize = 4;

/// Builds and sends the pages of one kind, such as the `/metrics` response.
#[derive(Debug, Default)]
pub struct Pages {
    /// The latest page, while requests wait for it. The lock is held while a page is built.
    latest: Arc<tokio::sync::Mutex<Option<Page>>>,
    /// Number of pages whose building has begun.
    begun: AtomicU64,
    /// Number of requests that wait for a page.
    waiting: AtomicUsize,
    sending: Mutex<VecDeque<UnsentPage>>,
}

/// A page that is being sent, and the connections that get it. The page is freed when all of them have sent it.
type UnsentPage = (Weak<Vec<u8>>, Vec<Slot>);

/// A page, with its number.
#[derive(Clone, Debug)]
struct Page(u64, Arc<Vec<u8>>);

/// Lets several response bodies share the bytes of one page.
struct Body(Arc<Vec<u8>>);

/// Counts a request as waiting until this value is dropped.
struct Waiting<'a>(&'a AtomicUsize);

// === impl Pages ===

impl Pages {
    /// Returns a fresh page as the body of a response on the connection of `slot`. `make` builds the page on a thread
    /// that may block. If another request has begun a page after this call, that page is shared instead.
    ///
    /// # Errors
    /// `make` has panicked. The error has status 500.
    pub async fn page(
        &self,
        slot: Slot,
        make: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes, Problem> {
        let begun = self.begun.load(Ordering::Acquire);
        let waiting = Waiting::new(&self.waiting);
        let mut latest = Arc::clone(&self.latest).lock_owned().await;
        if latest
            .as_ref()
            .is_none_or(|Page(number, _)| *number <= begun)
        {
            let number = self.begun.fetch_add(1, Ordering::AcqRel) + 1;
            let making = tokio::task::spawn_blocking(move || {
                // This thread holds the lock, because it keeps working even if the client disconnects.
                *latest = None;
                *latest = Some(Page(number, Arc::new(make())));
                latest
            });
            let failed = |_| {
                let detail = "failed to build the response; see the process log";
                Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
            };
            latest = making.await.map_err(failed)?;
        }
        drop(waiting);
        // The page may be large, so it is kept only if another request waits for it.
        let is_last_request = self.waiting.load(Ordering::Acquire) == 0;
        let page = if is_last_request {
            latest.take()
        } else {
            latest.clone()
        };
        let Page(_, page) = page.expect("it was made above, or is new enough");
        Ok(self.share(page, slot))
    }

    /// Turns a finished page into the body of a response on the connection of `slot`. The page counts towards the
    /// limit of unsent pages.
    pub fn send(&self, page: Vec<u8>, slot: Slot) -> Bytes {
        self.share(Arc::new(page), slot)
    }

    fn share(&self, page: Arc<Vec<u8>>, slot: Slot) -> Bytes {
        let mut sending = lock(&self.sending);
        sending.retain(|(page, _)| page.strong_count() > 0);
        match sending
            .iter_mut()
            .find(|(known, _)| known.as_ptr() == Arc::as_ptr(&page))
        {
            Some((_, slots)) => slots.push(slot),
            None => sending.push_back((Arc::downgrade(&page), vec![slot])),
        }
        if sending.len() > SENDING_MAX
            && let Some((_, slow)) = sending.pop_front()
        {
            slow.iter().for_each(Slot::evict);
        }
        Bytes::from_owner(Body(page))
    }
}

impl AsRef<[u8]> for Body {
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
