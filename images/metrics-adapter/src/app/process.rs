//! Carries out reloads and shutdowns that a request or a signal asks for.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Instant, SystemTime};

use exposition::Family;
use management::settings::ProcessEnvironment;
use management::{Handle, Loaded, Reloaded};
use serde_json::{Value, json};
use tracing::warn;

use crate::config::{Args, Config, Mode, Request};
use crate::ingest::{Ingest, IngestConfig};
use crate::metrics;
use crate::pull::{Origin, Probes, Pulled};
use crate::web::auth::Auth;
use crate::web::{AppState, Live};

/// The part of the process that request handlers use to reload the configuration or to shut down.
#[derive(Debug)]
pub(crate) struct Process {
    pub(super) request: Request,
    pub(super) site: Weak<AppState>,
    pub(crate) handle: Handle,
    /// Settings in use that a reload cannot change, except flags.
    pub(super) fixed: BTreeMap<&'static str, String>,
    pub(super) started: Instant,
    /// The file that each scrape checks for changes.
    pub(super) watched: Option<WatchedConfig>,
    /// Addresses of the pushed inputs, if there are any.
    pub(super) pushed: Option<PushedAddresses>,
}

/// Addresses of the statsd and Graphite inputs, as configured at the start. A reload cannot change them.
#[derive(Debug)]
pub(super) struct PushedAddresses {
    statsd_udp: Vec<String>,
    statsd_tcp: Vec<String>,
    statsd_unixgram: Option<PathBuf>,
    relay: Vec<String>,
    graphite_udp: Vec<String>,
    graphite_tcp: Vec<String>,
}

/// A configuration file that is reloaded when its modification time advances.
#[derive(Debug)]
pub(super) struct WatchedConfig {
    path: PathBuf,
    seen: Mutex<ModificationTimes>,
    /// Held by the scrape that reloads the file, so that concurrent scrapes wait for that reload.
    looking: tokio::sync::Mutex<()>,
}

/// Modification times that the watched file had when it was read.
#[derive(Clone, Copy, Debug)]
struct ModificationTimes {
    /// Modification time of the file that is in use.
    good: Option<SystemTime>,
    /// Modification time of the file that was read last, even if it had an error.
    tried: Option<SystemTime>,
}

/// Creates the inputs of a configuration. Inputs that have not changed since `before` are kept, with their connections,
/// last answers and counters. The second value has the settings for the sockets of pushed inputs, which are bound only
/// once.
pub(super) fn live(
    config: Config,
    started: Instant,
    before: Option<&Live>,
) -> anyhow::Result<(Live, Option<IngestConfig>)> {
    let limits = config.pull;
    let pulled = config.pulled.into_iter().map(|pulled| {
        let known = before.into_iter().flat_map(|live| &live.pulled);
        let mut origin = Origin::new(started);
        if let Some(known) = known.into_iter().find(|known| known.name() == pulled.name) {
            if known.config().is_same(&pulled) {
                return Ok(Arc::clone(known));
            }
            origin.counters = Arc::clone(known.counters());
        }
        Pulled::new(pulled, limits, origin)
    });
    let modules = config.modules;
    let targets = config.targets;
    let probes = match before.map(|live| &live.probes) {
        Some(probes) if probes.is_of(&modules, &targets) => Arc::clone(probes),
        Some(probes) => Arc::new(probes.with(modules, targets)),
        None => Arc::new(Probes::new(modules, targets, limits)),
    };
    let live = Live {
        pulled: pulled.collect::<anyhow::Result<_>>()?,
        probes,
        auth: Auth::new(config.web.users.clone()),
        tls: config.web.tls.clone(),
        web: config.web,
    };
    Ok((live, config.ingest))
}

/// Starts the reader of pushed inputs.
pub(super) fn read(handle: &Handle, ingest: &Arc<Ingest>) -> std::io::Result<()> {
    let tasks = handle.clone();
    let ingest = Arc::clone(ingest);
    handle.spawn_thread("ingest", move || {
        let beat = tasks.heartbeat("ingest");
        if let Err(error) = ingest.run(|| beat.beat()) {
            tasks.fail(format!(
                "reading from the sockets for statsd and Graphite lines failed: {error}"
            ));
        }
    })?;
    Ok(())
}

/// Health check that fails with the names of the pulled inputs whose last scrape failed.
pub(super) fn inputs(site: &AppState) -> Result<(), String> {
    let live = site.live();
    let down: Vec<&str> = live
        .pulled
        .iter()
        .filter(|pulled| pulled.is_up() == Some(false))
        .map(|pulled| pulled.name())
        .collect();
    if down.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "the last scrape of these inputs failed: {}",
            down.join(", ")
        ))
    }
}

/// Describes the inputs for `/mgmt/v1/config`.
pub(super) fn describe_inputs(site: &AppState) -> Value {
    let live = site.live();
    let counters = site
        .ingest
        .as_ref()
        .map(|ingest| ingest.counters())
        .unwrap_or_default();
    let pushed = counters.listeners.iter().map(|it| {
        let protocol = it.protocol.as_str();
        let transport = it.transport.as_str();
        json!({"protocol": protocol, "transport": transport, "address": it.address})
    });
    let pulled = live.pulled.iter();
    let pulled = pulled.map(|it| json!({"name": it.name(), "address": it.config().kind.address()}));
    let mut inputs = json!({
        "pushed": pushed.collect::<Vec<_>>(),
        "relays": counters.relays.iter().map(|it| &it.target).collect::<Vec<_>>(),
        "rules": counters.statsd_rules,
        "pulled": pulled.collect::<Vec<_>>(),
        "modules": live.probes.modules().collect::<Vec<_>>(),
    });

    // Scripts of earlier versions read these two objects, which then were members of `pushed`.
    if let Some(addresses) = &site.process.pushed {
        inputs["statsd"] = json!({
            "udp": addresses.statsd_udp,
            "tcp": addresses.statsd_tcp,
            "unixgram": addresses.statsd_unixgram,
            "relay": addresses.relay,
            "rules": counters.statsd_rules,
        });
        inputs["graphite"] = json!({
            "udp": addresses.graphite_udp,
            "tcp": addresses.graphite_tcp,
            "rules": counters.graphite_rules,
        });
    }
    inputs
}

// === impl PushedAddresses ===

impl PushedAddresses {
    pub(super) fn new(config: &IngestConfig) -> Self {
        Self {
            statsd_udp: config.udp.clone(),
            statsd_tcp: config.tcp.clone(),
            statsd_unixgram: config.unixgram.clone(),
            relay: config.relay.clone(),
            graphite_udp: config.graphite_udp.clone(),
            graphite_tcp: config.graphite_tcp.clone(),
        }
    }
}

// === impl WatchedConfig ===

impl WatchedConfig {
    pub(super) fn new(path: PathBuf) -> Self {
        let modified_at = modified(&path);
        let seen = Mutex::new(ModificationTimes {
            good: modified_at,
            tried: modified_at,
        });
        Self {
            path,
            seen,
            looking: tokio::sync::Mutex::default(),
        }
    }

    fn seen(&self) -> MutexGuard<'_, ModificationTimes> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the file is newer than the version in use. A version that failed to load counts only with
    /// `retry_failed`.
    fn is_due(&self, retry_failed: bool) -> bool {
        let Some(modified_at) = modified(&self.path) else {
            return false;
        };
        let seen = *self.seen();
        seen.good < Some(modified_at) && (retry_failed || seen.tried < Some(modified_at))
    }
}

// === impl Process ===

impl Process {
    /// Loads and applies the configuration for a reload. Changed flags take effect only after a restart, but the reload
    /// fails if the process could not start with them.
    pub(super) async fn apply_reload(&self, mut loaded: Loaded<Args>) -> Result<Reloaded, String> {
        let site = self.site.upgrade().ok_or("the process is shutting down")?;
        let modified_at = self
            .watched
            .as_ref()
            .and_then(|watched| modified(&watched.path));
        if let Some(watched) = &self.watched {
            watched.seen().tried = modified_at;
        }
        let request = self.request.clone();
        let load = move || {
            Config::load(&super::request(&mut loaded)?, &ProcessEnvironment)?;
            anyhow::Ok(Config::load(&request, &ProcessEnvironment)?)
        };
        let loaded = tokio::task::spawn_blocking(load)
            .await
            .map_err(|error| error.to_string())?;
        let config = loaded.map_err(|error| format!("{error:#}"))?;
        let needs_restart = self
            .exchange(&site, config)
            .map_err(|error| format!("{error:#}"))?;
        if let Some(watched) = &self.watched {
            watched.seen().good = modified_at;
        }
        Ok(Reloaded {
            report: json!({"reloaded": true}),
            needs_restart,
        })
    }

    /// Applies a configuration, and returns the names of the changed settings that need a restart.
    fn exchange(&self, site: &AppState, config: Config) -> anyhow::Result<Vec<String>> {
        for warning in &config.warnings {
            warn!(
                warning,
                "the configuration is valid, but may not do what you expect"
            );
        }
        let fixed = config.fixed();
        let names = fixed
            .keys()
            .chain(self.fixed.keys())
            .collect::<BTreeSet<_>>();
        let changed = names
            .into_iter()
            .filter(|name| fixed.get(*name) != self.fixed.get(*name));
        let changed = changed.map(|name| (*name).to_owned()).collect();

        let previous = site.live();
        let (live, ingest_config) = live(config, self.started, Some(&previous))?;
        match (&site.ingest, ingest_config) {
            (Some(ingest), Some(ingest_config)) => {
                // These mappings were just read, so there is no other reference to them.
                if let Ok(mapping) = Arc::try_unwrap(ingest_config.mapping) {
                    ingest.remap(mapping);
                }
                if let Ok(mapping) = Arc::try_unwrap(ingest_config.graphite_mapping) {
                    ingest.remap_graphite(mapping, ingest_config.graphite_ttl);
                }
            }
            (None, None) => {}
            _ => warn!("inputs for statsd or Graphite were added or removed: this needs a restart"),
        }
        for pulled in &live.pulled {
            if !previous
                .pulled
                .iter()
                .any(|known| Arc::ptr_eq(known, pulled))
            {
                pulled.keep_alive();
            }
        }
        site.replace(live);
        Ok(changed)
    }

    /// Reads the configuration again. The error says what is wrong with it.
    pub(crate) async fn reload(&self) -> Result<(), String> {
        self.handle.reload("request", false).await.map(drop)
    }

    /// Reloads the configuration if the watched file has changed since it was loaded. A file that had an error is only
    /// tried again with `retry_failed`. Returns whether a new configuration is in use.
    pub(crate) async fn reload_if_changed(&self, retry_failed: bool) -> bool {
        let Some(watched) = self
            .watched
            .as_ref()
            .filter(|watched| watched.is_due(retry_failed))
        else {
            return false;
        };
        let _reload_guard = watched.looking.lock().await;
        // Another request may have reloaded the file in the meantime. If it had an error, the log says so.
        watched.is_due(retry_failed) && self.handle.reload("file changed", false).await.is_ok()
    }

    /// Ends the process.
    pub(crate) fn quit(&self) {
        self.handle.shutdown();
    }

    /// Metrics of the exporter that the process stands in for. They are on the page itself.
    pub(crate) fn families(&self) -> Vec<Family> {
        match self.site.upgrade() {
            Some(site) if site.mode == Mode::Statsd => metrics::statsd(&site),
            Some(site) if site.mode == Mode::Jmx => metrics::jmx(&site),
            _ => Vec::new(),
        }
    }
}

fn modified(path: &std::path::Path) -> Option<SystemTime> {
    std::fs::metadata(path)
        .and_then(|meta| meta.modified())
        .ok()
}
