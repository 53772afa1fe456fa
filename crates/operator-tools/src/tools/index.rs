//! Serves the entry points to all other tools: the list of endpoints, and the web UI.

use axum::Json;
use axum::extract::State;
use axum::routing::on;
use http_server::Scope;
use http_server::Scope::Read;
use serde_json::{Value, json};

use super::admin_endpoints;
use super::{Call, Tool};
use crate::image_calls::ImageCalls;
use crate::page;
use crate::parts::Part;
use crate::probes::PROBES;
use crate::process_info::API_VERSION;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get("/mgmt/v1", Read, "List all endpoints", |method| {
            on(method, list)
        }),
        Call::get(
            "/mgmt/v1/ui/",
            Read,
            "Web UI. `/` redirects here",
            |method| on(method, page::index),
        ),
    ],
    ..Tool::EMPTY
};

async fn list(State(image_calls): Part<ImageCalls>) -> Json<Value> {
    let mut endpoints = PROBES.to_vec();
    endpoints.extend(admin_endpoints());
    endpoints.extend(image_calls.endpoints());
    let entry = |it: &http_server::Endpoint| {
        let scope = it.scope.map(Scope::as_str);
        json!({"method": it.method, "path": it.path, "scope": scope, "about": it.about})
    };
    let endpoints: Vec<Value> = endpoints.iter().map(entry).collect();
    Json(json!({"api": API_VERSION, "endpoints": endpoints}))
}
