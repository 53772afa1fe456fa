//! Checks the settings that do not depend on the backend: names, the API, automatic mode, and the
//! action for a loss.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use management::{ConfigError, Environment};
use rustix::process::Signal;

use super::{ApiConfig, ELECTIONS_NAMED_MAX, Flags, Mode, OnLost, files, in_units};
use crate::agent::{Action, DEADLINE_TENTHS};
use crate::campaign::{CampaignConfig, Probe};
use crate::names::{host_port, is_name};

/// Shortest pause between two health checks. More frequent ones would burden the application.
const HEALTH_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Describes a valid name in error messages. The allowed characters can be part of paths, keys and lists.
const NAME_EXPECTED: &str = "1 to 253 letters, digits and any of - _ . : @";

/// The signals that `--on-lost` can send.
const SIGNALS: [(&str, Signal); 7] = [
    ("TERM", Signal::TERM),
    ("INT", Signal::INT),
    ("HUP", Signal::HUP),
    ("QUIT", Signal::QUIT),
    ("KILL", Signal::KILL),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
];

/// The name of this candidate: `--id`, the name of the pod, or the name of the host.
pub(super) fn id(flags: &Flags<'_>, env: &dyn Environment) -> Result<Arc<str>, ConfigError> {
    if let Some(id) = &flags.args.id {
        return name(flags, "id", id);
    }
    name(flags, "id", &pod_name(env))
}

/// The name of the pod, or else of the host.
pub(super) fn pod_name(env: &dyn Environment) -> String {
    let variable = |name| env.get(name).filter(|value| !value.is_empty());
    let system = rustix::system::uname();
    variable("POD_NAME")
        .or_else(|| variable("HOSTNAME"))
        .unwrap_or_else(|| system.nodename().to_string_lossy().into_owned())
}

pub(super) fn elections(flags: &Flags<'_>) -> Result<Vec<Arc<str>>, ConfigError> {
    let mut elections: Vec<Arc<str>> = Vec::new();
    for text in &flags.args.election {
        let election = name(flags, "election", text)?;
        if elections.contains(&election) {
            return Err(flags.invalid_value("election", text, "each election once"));
        }
        elections.push(election);
    }
    if elections.len() > ELECTIONS_NAMED_MAX {
        let expected = format!("at most {ELECTIONS_NAMED_MAX} elections");
        return Err(flags.invalid_value("election", &elections.len().to_string(), expected));
    }
    Ok(elections)
}

/// Checks the name of a candidate, a member or an election.
pub(super) fn name(flags: &Flags<'_>, flag: &str, text: &str) -> Result<Arc<str>, ConfigError> {
    if is_name(text) {
        Ok(text.into())
    } else {
        Err(flags.invalid_value(flag, text, NAME_EXPECTED))
    }
}

// === the application's interface ===

/// Returns the address of `--http` as host:port, and whether only this machine can reach it.
///
/// The flag can be `4040`, `:4040` or `host:port`. A port alone means the loopback interface. `:4040` is returned as it
/// is, and means all addresses of both families.
pub(super) fn api_address(flags: &Flags<'_>) -> Result<(String, bool), ConfigError> {
    let text = flags.args.http.trim();
    let invalid = || flags.invalid_value("http", text, "a port, :port or host:port");
    let address = if let Ok(port) = text.parse::<u16>() {
        (format!("{}:{port}", Ipv4Addr::LOCALHOST), true)
    } else if let Some(port) = text.strip_prefix(':') {
        let port: u16 = port.parse().map_err(|_| invalid())?;
        (format!(":{port}"), false)
    } else {
        let (host, port) = host_port(text).ok_or_else(invalid)?;
        match host.parse::<IpAddr>() {
            Ok(IpAddr::V6(address)) => (format!("[{address}]:{port}"), address.is_loopback()),
            Ok(address) => (format!("{address}:{port}"), address.is_loopback()),
            // `localhost` can also mean `::1`, where no client would look for the API.
            Err(_) if host == "localhost" => (format!("{}:{port}", Ipv4Addr::LOCALHOST), true),
            Err(_) => (format!("{host}:{port}"), false),
        }
    };
    Ok(address)
}

pub(super) fn api(flags: &Flags<'_>) -> Result<ApiConfig, ConfigError> {
    let (listen, loopback) = api_address(flags)?;
    let token = match &flags.args.http_token_file {
        Some(path) => Some(files::watched_secret(flags, "http-token-file", path)?),
        None if loopback || flags.args.http_names_only => None,
        None => {
            let message = format!(
                "other machines can reach {listen}, so it needs --http-token-file; containers of \
                 the same pod can use localhost:4040 without a token"
            );
            return Err(flags.error("http", message));
        }
    };
    Ok(ApiConfig {
        listen,
        token,
        names_only: flags.args.http_names_only,
        ready_needs_quorum: flags.args.ready_needs_quorum,
    })
}

// === automatic mode ===

pub(super) fn campaign(
    flags: &Flags<'_>,
    warnings: &mut Vec<String>,
) -> Result<Option<CampaignConfig>, ConfigError> {
    let args = flags.args;
    let probe_flags = [
        args.app_health_url.as_ref().and(Some("app-health-url")),
        args.app_port.and(Some("app-port")),
        args.app_health_file.as_ref().and(Some("app-health-file")),
    ];
    if args.mode == Mode::Managed {
        return match probe_flags.into_iter().flatten().next() {
            Some(flag) => Err(flags.error(flag, "is used only with --mode auto")),
            None => Ok(None),
        };
    }
    if args.witness {
        let message = "a witness has no application, so it cannot be in --mode auto";
        return Err(flags.error("witness", message));
    }
    if args.app_health_interval < HEALTH_INTERVAL_MIN {
        let found = in_units(args.app_health_interval);
        let expected = format!("at least {}", in_units(HEALTH_INTERVAL_MIN));
        return Err(flags.invalid_value("app-health-interval", &found, expected));
    }
    let mut probes = Vec::new();
    if let Some(url) = &args.app_health_url {
        http_url(flags, "app-health-url", url)?;
        let probe = Probe::http(url);
        probes.push(probe.map_err(|error| flags.error("app-health-url", error.to_string()))?);
    }
    match args.app_port {
        Some(0) => return Err(flags.invalid_value("app-port", "0", "a port from 1 to 65535")),
        Some(port) => probes.push(Probe::Port(port)),
        None => {}
    }
    probes.extend(args.app_health_file.clone().map(Probe::File));
    if probes.is_empty() {
        warnings.push(
            "--mode auto has no --app-health-url, --app-port or --app-health-file: a dead \
             application keeps its leadership"
                .to_owned(),
        );
    }
    Ok(Some(CampaignConfig {
        probes,
        interval: args.app_health_interval,
        failures: args.app_health_failures,
    }))
}

/// Checks an HTTP URL. A user name or a password in the URL would be logged, so it is refused.
pub(super) fn http_url(flags: &Flags<'_>, flag: &str, text: &str) -> Result<(), ConfigError> {
    let is_valid = reqwest::Url::parse(text).is_ok_and(|url| {
        matches!(url.scheme(), "http" | "https")
            && url.host().is_some()
            && url.username().is_empty()
            && url.password().is_none()
    });
    if is_valid {
        Ok(())
    } else {
        let expected = "a URL such as http://host:port/path, without user or password";
        Err(flags.invalid_value(flag, text, expected))
    }
}

// === loss ===

pub(super) fn on_lost(
    flags: &Flags<'_>,
    warnings: &mut Vec<String>,
) -> Result<Action, ConfigError> {
    let args = flags.args;
    let action = match &args.on_lost {
        OnLost::None => Action::None,
        OnLost::Liveness => Action::Liveness,
        OnLost::Webhook(url) => {
            http_url(flags, "on-lost", url)?;
            Action::webhook(url).map_err(|error| flags.error("on-lost", error.to_string()))?
        }
        OnLost::Signal(name) => signal(flags, name)?,
    };
    if args.signal_process.is_some() && !matches!(action, Action::Signal { .. }) {
        return Err(flags.error("signal-process", "is used only with --on-lost signal:NAME"));
    }
    let (_, ttl) = flags.ttl();
    let deadline = ttl * DEADLINE_TENTHS / 10;
    if args.stop_margin >= deadline {
        let expected = format!("less than {}, nine tenths of --ttl", in_units(deadline));
        return Err(flags.invalid_value("stop-margin", &in_units(args.stop_margin), expected));
    }
    if matches!(action, Action::None) && !args.stop_margin.is_zero() {
        warnings.push("--stop-margin does nothing without --on-lost".to_owned());
    }
    Ok(action)
}

fn signal(flags: &Flags<'_>, name: &str) -> Result<Action, ConfigError> {
    let short_name = name.trim_prefix("SIG");
    let Some((_, signal)) = SIGNALS.iter().find(|(known, _)| *known == short_name) else {
        let known_names = SIGNALS.map(|(known, _)| known).join(", ");
        let expected = format!("one of the signals {known_names}");
        return Err(flags.invalid_value("on-lost", name, expected));
    };
    match &flags.args.signal_process {
        Some(process) if !process.is_empty() => Ok(Action::Signal {
            signal: *signal,
            process: process.clone(),
        }),
        _ => Err(flags.error(
            "on-lost",
            "signal:NAME needs --signal-process, the name of the application's process",
        )),
    }
}
