//! Reads inputs of the types `statsd`, `graphite` and `otlp`. All inputs of a type have the same mapping, because they
//! share one registry.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use management::ConfigError;
use management::settings::Field;
use management::settings::values::Texts;
use statsd::Dialects;

use super::keys::inputs::{
    CACHE_SIZE, GRAPHITE_TTL, GraphiteKeys, ListenKeys, OTLP_TTL, OtlpKeys, READ_BUFFER,
    RELAY_PACKET_BYTES_MAX, StatsdKeys,
};
use super::{Args, is_listen, mapping, size};
use crate::ingest::{IngestConfig, OtlpConfig};

const ALL: Dialects = Dialects {
    dogstatsd: true,
    influxdb: true,
    librato: true,
    signalfx: true,
};

/// The default settings of push inputs, without any socket.
pub(super) fn ingest_defaults(args: &Args) -> IngestConfig {
    IngestConfig {
        unixgram_mode: 0o755,
        read_buffer: READ_BUFFER,
        dialects: ALL,
        graphite_ttl: GRAPHITE_TTL,
        otlp: OtlpConfig {
            ttl: OTLP_TTL,
            ..OtlpConfig::default()
        },
        limits: args.limits(),
        cache_size: CACHE_SIZE,
        relay_packet_bytes_max: RELAY_PACKET_BYTES_MAX,
        ..IngestConfig::default()
    }
}

/// Which kinds have been read, to refuse a second input with conflicting settings.
#[derive(Default)]
pub(super) struct ParsedInputs {
    statsd: Option<(Option<PathBuf>, Dialects)>,
    graphite: Option<(Option<PathBuf>, Duration)>,
}

/// Adds an input `statsd`.
pub(super) fn statsd(
    plan: &mut IngestConfig,
    at: &Field<'_>,
    seen: &mut ParsedInputs,
) -> Result<(), ConfigError> {
    let listen = listen_keys(at)?;
    let keys: StatsdKeys = at.deserialize()?;
    plan.udp.extend(listen.udp.0);
    plan.tcp.extend(listen.tcp.0);
    if let Some(path) = keys.unixgram {
        if plan.unixgram.is_some() {
            return Err(at.error(
                "only one input can have a unixgram socket, and another one has it already",
            ));
        }
        plan.unixgram = Some(path.0);
    }
    if let Some(mode) = keys.unixgram_mode {
        plan.unixgram_mode = mode.0;
    }
    if let Some(bytes) = keys.read_buffer {
        plan.read_buffer = size(bytes.0);
    }
    if let Some(lines) = keys.cache_size {
        plan.cache_size = lines.0;
    }
    if let Some(bytes) = keys.relay_packet_length {
        plan.relay_packet_bytes_max = size(bytes.0);
    }
    if !keys.relay.0.iter().all(|target| is_relay(target)) {
        return Err(at
            .at("relay")
            .invalid_value("udp://HOST:PORT, tcp://HOST:PORT or unix:///PATH"));
    }
    plan.relay.extend(keys.relay.0);

    let path = listen.mapping.map(|path| path.0);
    let dialects = match keys.dialects {
        Some(names) => dialects(names, &at.at("dialects"))?,
        None => ALL,
    };
    match &seen.statsd {
        Some(known) if *known != (path.clone(), dialects) => {
            return Err(at.error(
                "all inputs of type statsd must have the same mapping and the same dialects",
            ));
        }
        Some(_) => {}
        None => {
            if let Some(path) = &path {
                plan.mapping = Arc::new(mapping(path)?);
            }
            plan.dialects = dialects;
        }
    }
    seen.statsd = Some((path, dialects));
    if plan.udp.is_empty() && plan.tcp.is_empty() && plan.unixgram.is_none() {
        return Err(at.error("expected udp, tcp or unixgram: where statsd lines are received"));
    }
    Ok(())
}

/// Adds an input `graphite`.
pub(super) fn graphite(
    plan: &mut IngestConfig,
    at: &Field<'_>,
    seen: &mut ParsedInputs,
) -> Result<(), ConfigError> {
    let listen = listen_keys(at)?;
    let keys: GraphiteKeys = at.deserialize()?;
    plan.graphite_udp.extend(listen.udp.0);
    plan.graphite_tcp.extend(listen.tcp.0);
    let path = listen.mapping.map(|path| path.0);
    let ttl = keys.ttl.map_or(plan.graphite_ttl, |ttl| ttl.0);
    match &seen.graphite {
        Some(known) if *known != (path.clone(), ttl) => {
            return Err(
                at.error("all inputs of type graphite must have the same mapping and the same ttl")
            );
        }
        Some(_) => {}
        None => {
            if let Some(path) = &path {
                plan.graphite_mapping = Arc::new(mapping(path)?);
            }
            plan.graphite_ttl = ttl;
        }
    }
    seen.graphite = Some((path, ttl));
    if plan.graphite_udp.is_empty() && plan.graphite_tcp.is_empty() {
        return Err(at.error("expected udp or tcp: where Graphite lines are received"));
    }
    Ok(())
}

/// Adds an input `otlp`.
pub(super) fn otlp(plan: &mut OtlpConfig, at: &Field<'_>) -> Result<(), ConfigError> {
    let keys: OtlpKeys = at.deserialize()?;
    if keys.listen.0.is_empty() || !keys.listen.0.iter().all(|address| is_listen(address)) {
        let expected = "[HOST]:PORT such as \":4317\", or a list of such addresses";
        return Err(at.at("listen").invalid_value(expected));
    }
    let ttl = keys.ttl.map_or(plan.ttl, |ttl| ttl.0);
    if ttl < Duration::from_secs(1) {
        return Err(at.at("ttl").invalid_value("a duration of at least 1s"));
    }
    if !plan.listen.is_empty() && ttl != plan.ttl {
        return Err(at.error("all inputs of type otlp must have the same ttl"));
    }
    plan.ttl = ttl;
    plan.listen.extend(keys.listen.0);
    plan.per_process.extend(keys.per_process.0);
    Ok(())
}

/// Adds the addresses of `--otlp-listen` to any other inputs.
pub(super) fn add_otlp_flags(ingest: &mut Option<IngestConfig>, args: &Args) {
    for address in &args.otlp_listen {
        let listen = &mut ingest
            .get_or_insert_with(|| ingest_defaults(args))
            .otlp
            .listen;
        if !listen.contains(address) || address.ends_with(":0") {
            listen.push(address.clone());
        }
    }
}

/// Reads the keys that `statsd` and `graphite` have, and checks the addresses.
fn listen_keys(at: &Field<'_>) -> Result<ListenKeys, ConfigError> {
    let keys: ListenKeys = at.deserialize()?;
    for (key, addresses) in [("udp", &keys.udp), ("tcp", &keys.tcp)] {
        if !addresses.0.iter().all(|address| is_listen(address)) {
            let expected = "[HOST]:PORT such as \":9125\", or a list of such addresses";
            return Err(at.at(key).invalid_value(expected));
        }
    }
    Ok(keys)
}

fn is_relay(text: &str) -> bool {
    match text.split_once("://") {
        Some(("udp" | "tcp", address)) => is_listen(address),
        Some(("unix", path)) => path.starts_with('/'),
        _ => false,
    }
}

fn dialects(names: Texts, at: &Field<'_>) -> Result<Dialects, ConfigError> {
    let mut dialects = Dialects::default();
    for name in names.0 {
        *match name.as_str() {
            "dogstatsd" => &mut dialects.dogstatsd,
            "influxdb" => &mut dialects.influxdb,
            "librato" => &mut dialects.librato,
            "signalfx" => &mut dialects.signalfx,
            name => {
                let expected = "dogstatsd, influxdb, librato or signalfx";
                return Err(at.unexpected(format!("`{name}`"), expected));
            }
        } = true;
    }
    Ok(dialects)
}
