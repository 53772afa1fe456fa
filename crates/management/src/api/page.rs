//! Serves the page for people on the admin port.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{Redirect, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};

use super::ApiState;
use crate::Chart;
use crate::core::Core;
use crate::health::lock;
use crate::page::{self, File};

const INDEX: File = File::new("index.html", include_str!("page/index.html"));

const FILES: [File; 15] = [
    File::new("style.css", include_str!("page/style.css")),
    File::new("actions.js", include_str!("page/actions.js")),
    File::new("api.js", include_str!("page/api.js")),
    File::new("charts.js", include_str!("page/charts.js")),
    File::new("config.js", include_str!("page/config.js")),
    File::new("connection.js", include_str!("page/connection.js")),
    File::new("locks.js", include_str!("page/locks.js")),
    File::new("log-view.js", include_str!("page/log-view.js")),
    File::new("log.js", include_str!("page/log.js")),
    File::new("main.js", include_str!("page/main.js")),
    File::new("metrics.js", include_str!("page/metrics.js")),
    File::new("network.js", include_str!("page/network.js")),
    File::new("section.js", include_str!("page/section.js")),
    File::new("status.js", include_str!("page/status.js")),
    File::new("threads.js", include_str!("page/threads.js")),
];

/// The charts of every image, which follow its own.
const CHARTS: [Chart; 2] = [
    Chart::new("Processors in use", "process_cpu_seconds_total"),
    Chart::new("Memory", "process_resident_memory_bytes"),
];

/// The styles and scripts of the page, and the paths that lead to it. The targets are relative, so that they also work
/// behind a proxy that adds a prefix.
pub(super) fn routes() -> Router<Arc<Core>> {
    page::router("/mgmt/v1/ui", &FILES)
        .route("/", get(async || Redirect::temporary("mgmt/v1/ui/")))
        .route("/mgmt/v1/", get(async || Redirect::temporary("../v1")))
        .route("/debug/pprof", get(async || Redirect::temporary("pprof/")))
        .route("/mgmt/v1/ui", get(async || Redirect::temporary("ui/")))
}

pub(super) async fn index() -> Response {
    INDEX.answer()
}

pub(super) async fn charts(State(core): ApiState) -> Json<Value> {
    let own = *lock(&core.charts);
    let charts = [own, &CHARTS].concat();
    Json(json!({ "charts": charts }))
}
