//! Serves `/metrics` and `/probe` over HTTP, with TLS, basic authentication and compression.
//!
//! Only a few responses are rendered concurrently, and pushed series are sent as they are written, which bounds memory.
//! Their registry is locked for one slice of a response at a time, so that incoming lines are not delayed.

mod delivery;
mod encoding;
mod gather;
mod omitted;
mod output;
mod probe;
mod render;
mod response;
mod route;
mod scrape;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};

use crate::state::AppState;

/// Maximum lifetime of a connection. A request in flight is still completed.
const LIFE_MAX: Duration = Duration::from_mins(10);

/// Serves the metrics port until the process exits.
pub(crate) async fn serve(app: Arc<AppState>) {
    let handler = |State(app): State<Arc<AppState>>, request: Request| async move {
        // No request needs its body.
        route::respond(&app, &request.into_parts().0).await
    };
    let router = Router::new().fallback(handler).with_state(Arc::clone(&app));
    app.listener
        .serve_http(router, LIFE_MAX, || app.live().web.tls.clone())
        .await;
}
