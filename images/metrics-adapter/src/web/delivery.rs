//! Sends the page of `/metrics` while it is written.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::request::Parts as Request;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use management::Slot;
use tokio::sync::SemaphorePermit;
use tokio::task::JoinSet;

use super::output::{Gone, Part, PartSender, Parts};
use super::render::{self, Encoding};
use super::response::{query, response, with_headers};
use crate::ingest::Revision;
use crate::memory::Turn;
use crate::pull::Deadlines;
use crate::state::{AppState, Live};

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

pub(super) async fn respond(
    app: &Arc<AppState>,
    live: Arc<Live>,
    request: &Request,
    deadlines: Deadlines,
) -> Response {
    let encoding = Encoding::of(&request.headers);
    let names: Vec<_> = query(request)
        .into_iter()
        .filter(|(key, _)| key == "name[]")
        .map(|(_, name)| name)
        .collect();
    let shows_all = request.method == Method::GET && names.is_empty();
    let connection = request.extensions.get::<Slot>().cloned();

    let (sender, mut receiver) = PartSender::new();
    let shared = Arc::clone(app);
    let mut task = JoinSet::new();
    task.spawn(async move {
        let mut delivery = Delivery {
            app: &shared,
            sender,
            connection,
            rights: None,
            unsent: None,
        };
        let rendered =
            render::render(&shared, &live, deadlines, encoding, names, &mut delivery).await;
        if let Ok(rendered) = rendered {
            // The client may have gone.
            let _ = delivery.finish(rendered, shows_all).await;
        }
    });

    match receiver.recv().await {
        Some(part) if part.is_last => response(app, request, part.bytes, encoding),
        Some(part) => {
            let parts = Parts {
                first: Some(part),
                receiver: Some(receiver),
                _task: task,
            };
            with_headers(Body::new(parts), encoding)
        }
        None => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

impl Delivery<'_> {
    /// Sends a part that is not the last.
    pub(super) async fn send(&mut self, bytes: Vec<u8>) -> Result<(), Gone> {
        self.before_showing(None).await;
        self.pass_on(bytes, false).await
    }

    async fn finish(mut self, rendered: render::Rendered, shows_all: bool) -> Result<(), Gone> {
        self.rights = None;
        self.before_showing(Some(rendered.revision)).await;
        if let Some(ingest) = self.app.ingest.as_ref().filter(|_| shows_all) {
            ingest.set_scraped(rendered.pushed_lines);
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
