//! Shows the web UI of a neighbour read-only, below `/mgmt/v1/pod/ADDRESS/`.
//!
//! The page and its scripts come from this binary, and only data comes from the neighbour. A script of the neighbour
//! could use the browser's login to this process.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, Path, RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http_body_util::BodyExt;
use http_server::page::File;
use http_server::security::Stranger;
use http_server::{Problem, Slot};

use super::announcement;
use super::overview::{self, Unreadable};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";
const LOGS: &str = "mgmt/v1/logs";
/// The only paths that are forwarded, with the media types of their responses. Each needs at most the scope `read`.
const FORWARDED: [(&str, &str); 8] = [
    ("metrics", TEXT),
    ("mgmt/v1/charts", JSON),
    ("mgmt/v1/config", JSON),
    ("mgmt/v1/locks", JSON),
    (LOGS, TEXT),
    ("mgmt/v1/network", JSON),
    ("mgmt/v1/status", JSON),
    ("mgmt/v1/threads", JSON),
];
/// How long a neighbour may take to begin its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(25);

/// The route of all views. `files` are those of the web UI.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>(files: &[File]) -> Router<S> {
    let view = get(serve).with_state(Arc::from(files));
    Router::new().route("/mgmt/v1/pod/{admin}/{*path}", view)
}

async fn serve(
    State(files): State<Arc<[File]>>,
    Path((admin, path)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    Extension(slot): Extension<Slot>,
    stranger: Option<Extension<Stranger>>,
) -> Result<Response, Problem> {
    let not_found = || Problem::new(StatusCode::NOT_FOUND, "the read-only view has no such page");
    let admin: SocketAddr = admin.parse().map_err(|_| not_found())?;
    if let Some(name) = path.strip_prefix("mgmt/v1/ui/") {
        let name = if name.is_empty() { "index.html" } else { name };
        return files
            .iter()
            .find(|file| file.name() == name)
            .map(File::response)
            .ok_or_else(not_found);
    }

    let (path, media_type) = FORWARDED
        .iter()
        .find(|(listed, _)| *listed == path)
        .ok_or_else(not_found)?;
    // The neighbour would see the user of this process, and not that of the client.
    if let Some(stranger) = stranger.filter(|_| *path == LOGS) {
        return Err(stranger.refusal("--read-token-file"));
    }
    if !announcement::find().await?.contains_key(&admin) {
        let detail =
            format!("no process of this pod has the admin address {admin}; it may have exited");
        return Err(Problem::new(StatusCode::NOT_FOUND, detail));
    }
    let target = query.map_or_else(|| (*path).to_owned(), |query| format!("{path}?{query}"));
    forward(admin, &target, media_type, &slot)
        .await
        .map_err(|reason| Problem::new(StatusCode::BAD_GATEWAY, reason.to_string()))
}

/// Passes on the status and the body of the neighbour's response, and none of its headers.
async fn forward(
    admin: SocketAddr,
    target: &str,
    media_type: &str,
    slot: &Slot,
) -> Result<Response, Unreadable> {
    // A followed log or a frozen neighbour must not delay the shutdown of this process.
    let guards = (slot.busy(), slot.mark_long_poll());
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, overview::get(admin, target))
        .await
        .unwrap_or(Err(Unreadable::NoResponse))?;

    let status = response.status();
    let headers = [
        (
            header::CONTENT_TYPE,
            if status.is_success() {
                media_type
            } else {
                JSON
            },
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; sandbox",
        ),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let body = reqwest::Body::from(response).map_frame(move |frame| {
        let _held_until_the_body_ends = &guards;
        frame
    });
    Ok((status, headers, Body::new(body)).into_response())
}
