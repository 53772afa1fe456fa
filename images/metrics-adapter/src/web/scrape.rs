//! Responds to a request for `/metrics`, with the whole page or with its first part.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts as Request;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use management::{Peer, Slot};
use tokio::task::JoinSet;

use super::delivery::Delivery;
use super::encoding::Encoding;
use super::output::{PartSender, Parts};
use super::render;
use super::response::{query, response, with_headers};
use crate::http_source::TIMEOUT_HEADER;
use crate::pull::Deadlines;
use crate::scrapers::Scraper;
use crate::state::{AppState, Live};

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
    let scraper = match request.extensions.get() {
        Some(Peer::Tcp { address, .. }) if shows_all => Some(Scraper {
            address: address.ip(),
            is_periodic: request.headers.contains_key(TIMEOUT_HEADER),
        }),
        _ => None,
    };
    let connection = request.extensions.get::<Slot>().cloned();

    let (sender, mut receiver) = PartSender::new();
    let shared = Arc::clone(app);
    let mut task = JoinSet::new();
    task.spawn(async move {
        let mut delivery = Delivery::new(&shared, sender, connection);
        let rendered =
            render::render(&shared, &live, deadlines, encoding, names, &mut delivery).await;
        if let Ok(rendered) = rendered {
            // The client may have gone.
            let _ = delivery.finish(rendered, scraper).await;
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
