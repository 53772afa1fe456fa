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

const FILES: [File; 0] = [];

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
