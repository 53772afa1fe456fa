//! Chooses the metrics that the page for people shows as charts.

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
        "The metrics that the page for people shows as charts",
        |method| on(method, charts),
    )],
    capabilities: &["metrics"],
    ..Tool::EMPTY
};

/// Lists the image's own charts, and then those of the process. These name the image, because the charts of
/// container-init also show the processors and the memory of its program.
async fn charts(State(parts): State<ApiParts>) -> Json<Value> {
    let entry = |title: &str, metric: &str, is_trouble: bool| json!({"title": title, "metric": metric, "is_trouble": is_trouble});
    let mut charts = Vec::new();
    for chart in parts.image_calls.charts() {
        charts.push(entry(chart.title, chart.metric, false));
    }
    for chart in parts.image_calls.trouble_charts() {
        charts.push(entry(chart.title, chart.metric, true));
    }

    let image = parts.process.image.name;
    let processors = format!("Processors that {image} uses");
    charts.push(entry(&processors, "process_cpu_seconds_total", false));
    let memory = format!("Memory of {image}");
    charts.push(entry(&memory, "process_resident_memory_bytes", false));
    Json(json!({ "charts": charts }))
}
