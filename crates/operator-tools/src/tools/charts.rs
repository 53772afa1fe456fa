//! Chooses the metrics that the web UI shows as charts.

use axum::Json;
use axum::extract::State;
use axum::routing::on;
use http_server::Scope::Read;
use serde_json::{Value, json};

use super::{Call, Tool};
use crate::parts::ApiParts;

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/charts",
        Read,
        "The metrics charted in the web UI",
        |method| on(method, charts),
    )],
    capabilities: &["metrics"],
    ..Tool::EMPTY
};

/// Lists the image's own charts, and then those of the process. These name the image, because the charts of
/// container-init also show the CPUs and the memory of its program.
async fn charts(State(parts): State<ApiParts>) -> Json<Value> {
    let entry = |title: &str, metric: &str, is_trouble: bool| json!({"title": title, "metric": metric, "is_trouble": is_trouble});
    let mut charts = Vec::new();
    for chart in parts.image_calls.charts() {
        charts.push(entry(chart.title, chart.metric, false));
    }
    for chart in parts.image_calls.error_charts() {
        charts.push(entry(chart.title, chart.metric, true));
    }

    let image = parts.process.image.name;
    let cpu_title = format!("CPU usage of {image} (cores)");
    charts.push(entry(&cpu_title, "process_cpu_seconds_total", false));
    let memory = format!("Memory of {image}");
    charts.push(entry(&memory, "process_resident_memory_bytes", false));
    Json(json!({ "charts": charts }))
}
