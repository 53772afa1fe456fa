//! Reloads the configuration of a running adapter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use management::settings::ProcessEnvironment;
use management::{Loaded, Reloaded};
use serde_json::json;
use tracing::warn;

use crate::config::{Args, Config, Request};
use crate::state::{AppState, Live};

const LOG_TARGET: &str = "metrics_adapter::app::process";

#[derive(Debug)]
pub(super) struct Reloader {
    pub(super) app: Arc<AppState>,
    /// The command line that the process was started with.
    pub(super) request: Request,
    /// The initial values of the settings that a reload cannot change, except flags.
    pub(super) fixed: BTreeMap<&'static str, String>,
}

impl Reloader {
    /// Loads and applies the configuration. Changed flags take effect only after a restart, but the reload fails if the
    /// process could not start with them.
    pub(super) async fn reload(&self, loaded: Loaded<Args>) -> anyhow::Result<Reloaded> {
        if let Some(watched) = &self.app.watched {
            watched.begin_load();
        }
        let request = self.request.clone();
        let load = move || {
            Config::load(&super::request(&loaded), &ProcessEnvironment)?;
            anyhow::Ok(Config::load(&request, &ProcessEnvironment)?)
        };
        let config = tokio::task::spawn_blocking(load).await??;

        let needs_restart = self.apply(config)?;
        if let Some(watched) = &self.app.watched {
            watched.finish_load();
        }
        Ok(Reloaded {
            report: json!({"reloaded": true}),
            needs_restart,
        })
    }

    /// Applies a configuration, and returns the names of the changed settings that need a restart.
    fn apply(&self, config: Config) -> anyhow::Result<Vec<String>> {
        let app = &self.app;
        for warning in &config.warnings {
            warn!(
                target: LOG_TARGET,
                warning,
                "the configuration is valid, but may not do what you expect"
            );
        }
        let fixed = config.fixed();
        let changed = fixed
            .keys()
            .chain(self.fixed.keys())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .filter(|name| fixed.get(*name) != self.fixed.get(*name))
            .map(|name| (*name).to_owned())
            .collect();

        let previous = app.live();
        let (live, ingest_config) = Live::new(config, app.started, Some(&previous))?;
        match (&app.ingest, ingest_config) {
            (Some(ingest), Some(ingest_config)) => {
                ingest.remap(ingest_config.mapping);
                ingest.remap_graphite(ingest_config.graphite_mapping, ingest_config.graphite_ttl);
            }
            (None, None) => {}
            _ => {
                warn!(target: LOG_TARGET, "inputs for statsd or Graphite were added or removed: this needs a restart")
            }
        }
        for pulled in &live.pulled {
            let is_same = |known| Arc::ptr_eq(known, pulled);
            if !previous.pulled.iter().any(is_same) {
                pulled.keep_alive();
            }
        }
        app.replace(live);
        Ok(changed)
    }
}
