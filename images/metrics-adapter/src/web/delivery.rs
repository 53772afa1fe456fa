//! Sends the page of `/metrics` while it is written.

use axum::body::Bytes;
use management::Slot;
use tokio::sync::SemaphorePermit;

use super::output::{Gone, Part, PartSender};
use crate::ingest::Revision;
use crate::memory::Turn;
use crate::scrapers::Scraper;
use crate::state::AppState;

/// The way from a page that is being written to its client.
pub(super) struct Delivery<'a> {
    app: &'a AppState,
    sender: PartSender,
    connection: Option<Slot>,
    /// A slow client loses these, so that it delays no other request.
    pub(super) rights: Option<(Option<SemaphorePermit<'a>>, Option<Turn<'static>>)>,
    /// A slow client's response counts as unsent, which limits the number of such clients.
    unsent: Option<Bytes>,
}

/// A response to `/metrics`.
pub(super) struct Rendered {
    /// The part of the body that has not been sent.
    pub(super) rest: Vec<u8>,
    /// The number of pushed lines that had arrived before their series were written.
    pub(super) pushed_lines: u64,
    /// The newest revision of those series that the body may have.
    pub(super) revision: Revision,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(app: &'a AppState, sender: PartSender, connection: Option<Slot>) -> Self {
        Self {
            app,
            sender,
            connection,
            rights: None,
            unsent: None,
        }
    }

    /// Sends a part that is not the last.
    pub(super) async fn send(&mut self, bytes: Vec<u8>) -> Result<(), Gone> {
        self.before_showing(None).await;
        self.pass_on(bytes, false).await
    }

    /// `scraper` is set if the response has all series.
    pub(super) async fn finish(
        mut self,
        rendered: Rendered,
        scraper: Option<Scraper>,
    ) -> Result<(), Gone> {
        self.rights = None;
        self.before_showing(Some(rendered.revision)).await;
        if let Some((ingest, scraper)) = self.app.ingest.as_ref().zip(scraper) {
            ingest.set_scraped(scraper, rendered.pushed_lines);
            self.app.close_if_scraped();
        }
        self.pass_on(rendered.rest, true).await
    }

    async fn before_showing(&self, revision: Option<Revision>) {
        if let Some(ingest) = &self.app.ingest {
            ingest
                .before_showing(revision.unwrap_or_else(|| ingest.revision()))
                .await;
        }
    }

    async fn pass_on(&mut self, bytes: Vec<u8>, is_last: bool) -> Result<(), Gone> {
        // A whole body is counted with its response.
        if self.sender.has_begun || !is_last {
            let sent = &self.app.counters.bytes_out;
            sent.fetch_add(bytes.len() as u64, std::sync::atomic::Ordering::Relaxed);
        }
        let on_slow = || {
            self.rights = None;
            if let Some(connection) = self.connection.take() {
                self.unsent = Some(self.app.sending.send(Vec::new(), connection));
            }
        };
        self.sender.send(Part { bytes, is_last }, on_slow).await
    }
}
