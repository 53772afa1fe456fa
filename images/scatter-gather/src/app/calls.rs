//! The admin endpoints that only this image has.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::routing::on;
use management::page::File;
use management::{AdminCall, Scope};
use serde_json::{Value, json};

use crate::root::Root;

const PAGE: File = File::new("page.html", include_str!("page.html"));
const SCRIPT: File = File::new("page.js", include_str!("page.js"));

/// The admin endpoints that only this image has.
pub(super) const CALLS: &[AdminCall<Arc<Root>>] = &[
    AdminCall::get(
        "/mgmt/v1/shards",
        Scope::Read,
        "Latencies and failures of each shard and replica",
        |method| {
            on(method, async |State(root): State<Arc<Root>>| {
                Json(shards_json(&root))
            })
        },
    ),
    AdminCall::get(
        "/mgmt/v1/page",
        Scope::Read,
        "Web UI for `/mgmt/v1/shards`",
        |method| on(method, async || PAGE.response()),
    ),
    AdminCall::get(
        "/mgmt/v1/page.js",
        Scope::Read,
        "Script of the web UI",
        |method| on(method, async || SCRIPT.response()),
    ),
];

/// The response of `/mgmt/v1/shards`.
fn shards_json(root: &Root) -> Value {
    let now = root.now();
    let served_routes = root.served_routes();
    let routes: Vec<Value> = served_routes
        .iter()
        .map(|served| served.to_json(now))
        .collect();
    json!({ "routes": routes })
}
