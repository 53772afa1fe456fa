//! Reports the inputs to the health checks and to `/mgmt/v1/config`.

use management::Unhealthy;
use serde_json::{Value, json};

use crate::ingest::IngestConfig;
use crate::memory::EVICTION_REMEDY;
use crate::state::AppState;

/// Health check that fails with the names of the pulled inputs whose last scrape failed.
pub(super) fn check(app: &AppState) -> Result<(), Unhealthy> {
    let live = app.live();
    let down: Vec<&str> = live
        .pulled
        .iter()
        .filter(|pulled| pulled.is_up() == Some(false))
        .map(|pulled| pulled.name())
        .collect();
    if down.is_empty() {
        return Ok(());
    }
    let names = down.join(", ");
    Err(Unhealthy::new(format!(
        "the last scrape of these inputs failed: {names}"
    )))
}

/// What an operator can do while [`check`] fails.
pub(super) fn remedy(app: &AppState) -> &'static str {
    let live = app.live();
    let mut failures = live.pulled.iter().filter_map(|it| it.last_result()?.err());
    if failures.any(|failure| failure.is_eviction()) {
        EVICTION_REMEDY
    } else {
        "check that the application runs, and the input's address and credentials"
    }
}

/// Describes the configured addresses of the push inputs, which a reload cannot change.
pub(super) fn push_addresses(config: &IngestConfig) -> Value {
    json!({
        "statsd": {
            "udp": config.udp,
            "tcp": config.tcp,
            "unixgram": config.unixgram.as_ref().map(|path| path.to_string_lossy()),
            "relay": config.relay,
        },
        "graphite": {"udp": config.graphite_udp, "tcp": config.graphite_tcp},
        "otlp": {"listen": config.otlp.listen},
    })
}

/// Describes the inputs for `/mgmt/v1/config`.
pub(super) fn describe(app: &AppState, push_addresses: Option<&Value>) -> Value {
    let live = app.live();
    let counters = app
        .ingest
        .as_ref()
        .map_or_default(|ingest| ingest.counters());
    let pushed = counters.listeners.iter().map(|it| {
        let protocol = it.protocol.as_str();
        let transport = it.transport.as_str();
        json!({"protocol": protocol, "transport": transport, "address": it.address})
    });
    let pulled = live
        .pulled
        .iter()
        .map(|it| json!({"name": it.name(), "address": it.config().kind.address()}));
    let mut inputs = json!({
        "pushed": pushed.collect::<Vec<_>>(),
        "relays": counters.relays.iter().map(|it| &it.target).collect::<Vec<_>>(),
        "rules": counters.statsd_rules,
        "pulled": pulled.collect::<Vec<_>>(),
        "modules": live.probes.modules().collect::<Vec<_>>(),
    });

    if let Some(addresses) = push_addresses {
        for (protocol, rules) in [
            ("statsd", counters.statsd_rules),
            ("graphite", counters.graphite_rules),
        ] {
            inputs[protocol] = addresses[protocol].clone();
            inputs[protocol]["rules"] = rules.into();
        }
        if app.otlp.is_some() {
            inputs["otlp"] = addresses["otlp"].clone();
        }
    }
    inputs
}
