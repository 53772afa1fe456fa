//! Reads the command line of `statsd_exporter`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use management::{ConfigError, Location};
use statsd::Dialects;
use statsd::mapping::{Mapping, NonAsciiNames};

use super::args::{Args, StatsdArgs};
use super::keys::inputs::READ_BUFFER;
use super::pushed;
use super::{Config, Mode, invalid_flag, is_listen, read_mapping};
use crate::ingest::IngestConfig;

/// `statsd_exporter` caches names. The adapter caches lines with their tags, so one name needs many entries.
const LINES_PER_NAME: usize = 64;

pub(super) fn load(args: &Args, flags: &StatsdArgs) -> Result<Config, ConfigError> {
    let unixgram = Some(&flags.listen_unixgram).filter(|path| !path.is_empty());
    if flags.listen_udp.is_empty() && flags.listen_tcp.is_empty() && unixgram.is_none() {
        let message = "no address to receive statsd lines on: set at least one of \
                       --statsd.listen-udp, --statsd.listen-tcp and --statsd.listen-unixgram";
        return Err(ConfigError::message(
            Location::Flag("statsd.listen-udp".to_owned()),
            message,
        ));
    }
    let listen_addresses = |flag: &str, text: &str| match text {
        "" => Ok(Vec::new()),
        text if is_listen(text) => Ok(vec![text.to_owned()]),
        text => Err(invalid_flag(
            flag,
            text,
            "[HOST]:PORT, or an empty value to turn it off",
        )),
    };
    if !is_listen(&flags.listen) {
        return Err(invalid_flag(
            "web.listen-address",
            &flags.listen,
            "[HOST]:PORT",
        ));
    }
    if !(1..=65_507).contains(&flags.relay_packet_length) {
        let found = flags.relay_packet_length.to_string();
        let expected = "a number from 1 to 65507";
        return Err(invalid_flag("statsd.relay.packet-length", &found, expected));
    }
    let relay = match flags.relay_address.as_str() {
        "" => Vec::new(),
        address if is_listen(address) => vec![format!("udp://{address}")],
        address => {
            let expected = "HOST:PORT, or an empty value to turn it off";
            return Err(invalid_flag("statsd.relay.address", address, expected));
        }
    };
    let mapping = match flags.mapping_config.as_str() {
        "" => {
            let mut mapping = Mapping::default();
            mapping.unmapped.non_ascii_names = NonAsciiNames::Replace;
            mapping
        }
        path => read_mapping(Path::new(path), Mapping::parse_as_exporter)?,
    };
    let switches = flags.switches;
    let ingest = IngestConfig {
        udp: listen_addresses("statsd.listen-udp", &flags.listen_udp)?,
        tcp: listen_addresses("statsd.listen-tcp", &flags.listen_tcp)?,
        unixgram: unixgram.map(PathBuf::from),
        unixgram_mode: flags.unixsocket_mode,
        read_buffer: match flags.read_buffer {
            0 => READ_BUFFER,
            bytes => bytes,
        },
        dialects: Dialects {
            dogstatsd: switches.dogstatsd,
            influxdb: switches.influxdb,
            librato: switches.librato,
            signalfx: switches.signalfx,
        },
        mapping: Arc::new(mapping),
        cache_size: flags.cache_size.saturating_mul(LINES_PER_NAME),
        relay,
        relay_packet_bytes_max: flags.relay_packet_length,
        // This mode has no Graphite input.
        ..pushed::ingest_defaults(args)
    };
    let mut config = Config::new(Mode::Statsd, args, &flags.listen, &flags.telemetry_path);
    config.web.lifecycle = switches.lifecycle;
    config.ingest = Some(ingest);
    config.notes = unused(flags);
    Ok(config)
}

/// Returns a note for each ignored flag that differs from its default.
fn unused(flags: &StatsdArgs) -> Vec<String> {
    let changed = [
        ("statsd.cache-type", flags.cache_type != "lru"),
        ("statsd.event-queue-size", flags.event_queue_size != 10_000),
        (
            "statsd.event-flush-threshold",
            flags.event_flush_threshold != 1000,
        ),
        (
            "statsd.event-flush-interval",
            flags.event_flush_interval != "200ms",
        ),
        (
            "statsd.udp-packet-queue-size",
            flags.udp_packet_queue_size != 10_000,
        ),
        ("debug.dump-fsm", !flags.dump_fsm.is_empty()),
    ];
    changed
        .into_iter()
        .filter(|(_, changed)| *changed)
        .map(|(name, _)| format!("--{name} is accepted for compatibility and ignored"))
        .collect()
}
