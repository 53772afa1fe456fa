//! Compresses a page while it is written, and passes a large one on in parts, so that it is never whole in memory.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Bytes;
use exposition::Page;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::{Body, Frame};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::encoding::Encoding;

/// Bytes that are compressed before other tasks have a turn, which takes about a millisecond.
const SLICE_BYTES: usize = 64 * 1024;
/// Bodies with fewer bytes are not compressed.
const GZIP_BYTES_MIN: usize = 1024;
/// A body with fewer bytes is sent as a whole.
const PART_BYTES: usize = 1 << 20;
/// A client is slow once its response has waited for it this long in all.
const PATIENCE: Duration = Duration::from_secs(1);

/// The body of a response, as far as it has not been passed on.
pub(super) struct Output {
    gzip: bool,
    encoder: Option<GzEncoder<Vec<u8>>>,
}

pub(super) struct Part {
    pub(super) bytes: Vec<u8>,
    pub(super) is_last: bool,
}

/// The client has gone.
pub(super) struct Gone;

/// Passes parts to the client, one at a time.
pub(super) struct PartSender {
    sender: mpsc::Sender<Part>,
    waited: Duration,
    pub(super) has_begun: bool,
}

/// A body of several parts. Dropping it ends the task that writes them.
pub(super) struct Parts {
    pub(super) first: Option<Part>,
    pub(super) receiver: Option<mpsc::Receiver<Part>>,
    pub(super) _task: JoinSet<()>,
}

// === impl Output ===

impl Output {
    pub(super) fn new(encoding: Encoding) -> Self {
        Self {
            gzip: encoding.gzip,
            encoder: None,
        }
    }

    /// Compresses what the page has so far, if that is much. Returns the bytes of the body that wait.
    pub(super) async fn take_in<'a>(&'a mut self, page: &'a mut Page) -> Option<&'a mut Vec<u8>> {
        if !self.gzip {
            return Some(page.written());
        }
        if page.written().len() >= SLICE_BYTES {
            self.compress(page.written()).await;
            page.written().clear();
        }
        self.encoder.as_mut().map(GzEncoder::get_mut)
    }

    /// Like [`Self::take_in`], and takes the bytes out once they are enough for a part.
    pub(super) async fn next_part(&mut self, page: &mut Page) -> Option<Vec<u8>> {
        let bytes = self
            .take_in(page)
            .await
            .filter(|it| it.len() >= PART_BYTES)?;
        // The capacity of a page's text is chosen so that its memory returns to the system.
        let next = Vec::with_capacity(bytes.capacity());
        Some(std::mem::replace(bytes, next))
    }

    /// A small body gets the format of gzip too, because the header says so, but is not compressed.
    async fn compress(&mut self, text: &[u8]) {
        let level = if text.len() < GZIP_BYTES_MIN {
            Compression::none()
        } else {
            Compression::fast()
        };
        let encoder = self
            .encoder
            .get_or_insert_with(|| GzEncoder::new(Vec::with_capacity(text.len() / 8 + 64), level));
        for slice in text.chunks(SLICE_BYTES) {
            // Writing to memory cannot fail.
            let _ = encoder.write_all(slice);
            tokio::task::yield_now().await;
        }
    }

    /// Adds the rest of the page, and returns the rest of the body.
    pub(super) async fn finish(mut self, page: Page) -> Vec<u8> {
        let rest = page.finish();
        if !self.gzip {
            return rest;
        }
        self.compress(&rest).await;
        self.encoder
            .and_then(|encoder| encoder.finish().ok())
            .unwrap_or_default()
    }
}

// === impl PartSender ===

impl PartSender {
    pub(super) fn new() -> (Self, mpsc::Receiver<Part>) {
        let (sender, receiver) = mpsc::channel(1);
        let sender = Self {
            sender,
            waited: Duration::ZERO,
            has_begun: false,
        };
        (sender, receiver)
    }

    /// Waits until the client has taken the previous part. Calls `on_slow` if the client turns out to be slow.
    pub(super) async fn send(&mut self, part: Part, on_slow: impl FnOnce()) -> Result<(), Gone> {
        self.has_begun = true;
        let start = Instant::now();
        let patience = PATIENCE.saturating_sub(self.waited);
        let permit = match tokio::time::timeout(patience, self.sender.reserve()).await {
            Ok(permit) => permit,
            Err(_) => {
                on_slow();
                self.sender.reserve().await
            }
        };
        self.waited += start.elapsed();
        permit.map_err(|_| Gone)?.send(part);
        Ok(())
    }
}

// === impl Parts ===

impl Body for Parts {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let part = match (self.first.take(), &mut self.receiver) {
            (Some(first), _) => Some(first),
            (None, Some(receiver)) => ready!(receiver.poll_recv(context)),
            (None, None) => return Poll::Ready(None),
        };
        // The client must not take a page that is cut short for a whole one.
        let Some(Part { bytes, is_last }) = part else {
            return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into())));
        };
        self.receiver.take_if(|_| is_last);
        Poll::Ready(Some(Ok(Frame::data(bytes.into()))))
    }
}
