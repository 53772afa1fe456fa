//! Reports the network traffic of the process, for `/mgmt/v1/network` and `/metrics`.

use std::sync::Arc;

use axum::body::Bytes;
use http_server::{LargeResponses, Problem, Slot};
use parking_lot::Mutex;
use serde_json::json;
use telemetry::{Families, Traffic, TrafficSource, traffic};

use crate::wrapped::WrappedProgram;

/// The traffic counters of the image, and the connections of its processes.
pub struct NetworkEndpoint {
    source: Mutex<Option<Arc<dyn TrafficSource>>>,
    wrapped: Arc<WrappedProgram>,
    responses: LargeResponses,
}

impl NetworkEndpoint {
    /// Creates the endpoint, without counters of the image.
    #[must_use]
    pub fn new(wrapped: Arc<WrappedProgram>) -> Self {
        Self {
            source: Mutex::default(),
            wrapped,
            responses: LargeResponses::default(),
        }
    }

    /// Sets the source of the image's counters.
    pub fn set_source(&self, source: Arc<dyn TrafficSource>) {
        *self.source.lock() = Some(source);
    }

    /// The response of `/mgmt/v1/network`, for the connection of `slot`.
    pub(crate) async fn respond(&self, slot: Slot) -> Result<Bytes, Problem> {
        let source = self.source.lock().clone();
        let wrapped = Arc::clone(&self.wrapped);
        let render = move || {
            let report = traffic::report(source.as_deref(), &wrapped.processes());
            json!(report).to_string().into_bytes()
        };
        self.responses.render(slot, render).await
    }

    pub(crate) fn add_metrics(&self, all: &mut Families) {
        let source = self.source.lock().clone();
        let traffic = source.map_or_default(|source| source.snapshot());
        add_traffic(&traffic, all);
    }
}

fn add_traffic(traffic: &[Traffic], all: &mut Families) {
    let labels = |it: &Traffic| [it.kind.as_str().to_owned(), it.name.clone()];
    let each = |read: fn(&Traffic) -> u64| traffic.iter().map(move |it| (labels(it), read(it)));
    let both = |read: fn(&Traffic) -> [u64; 2]| {
        traffic.iter().flat_map(move |it| {
            let [kind, name] = labels(it);
            let [bytes_in, bytes_out] = read(it);
            let labels = |direction: &str| [kind.clone(), name.clone(), direction.to_owned()];
            [(labels("in"), bytes_in), (labels("out"), bytes_out)]
        })
    };
    let label_names = &["kind", "name"];
    let directed_label_names = &["kind", "name", "direction"];
    all.gauges(
        "net_connections_open",
        label_names,
        "Open connections, by listener or upstream",
        each(|it| it.open),
    );
    all.counters(
        "net_connections_total",
        label_names,
        "Connections accepted by a listener or opened to an upstream",
        each(|it| it.connections),
    );
    let bytes = both(|it| [it.bytes_in, it.bytes_out]);
    let help = "Bytes received (in) and sent (out), by listener or upstream";
    all.counters("net_bytes_total", directed_label_names, help, bytes);
    let messages = both(|it| [it.messages_in, it.messages_out]);
    let help = "Requests, replies and other messages received (in) and sent (out)";
    all.counters("net_messages_total", directed_label_names, help, messages);
    let help = "Connections refused, reset or timed out, and messages that could not be served";
    all.counters("net_errors_total", label_names, help, each(|it| it.errors));
}
