//! The state of a running adapter, which request handlers, reloads and the management interface share.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use management::{Handle, LargeResponses, Listener};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::auth::Auth;
use crate::config::{Config, Mode, PullLimits, WebConfig};
use crate::ingest::{Ingest, IngestConfig};
use crate::otlp_server::OtlpServer;
use crate::pull::{InputContext, Probes, Pulled, Sidecars};
use crate::watched_rules::WatchedRules;

/// Maximum number of scrape responses that are rendered concurrently.
const RENDERS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct AppState {
    pub handle: Handle,
    /// Listener of the metrics port.
    pub listener: Listener,
    /// The exporter that the adapter imitates, if any.
    pub mode: Mode,
    /// Reader of push inputs, if there are any.
    pub ingest: Option<Arc<Ingest>>,
    pub otlp: Option<Arc<OtlpServer>>,
    /// Limits of pull inputs.
    pub limits: PullLimits,
    /// The rules file that each request checks for changes, in `jmx_exporter` mode.
    pub watched: Option<WatchedRules>,
    pub started: Instant,
    pub counters: Counters,
    /// Whether scrapes are refused because of a pause.
    pub is_paused: AtomicBool,
    /// Whether the metrics port is only open for the last scrape of a drain.
    pub closes_after_scrape: AtomicBool,
    /// When a shutdown stops waiting for further scrapers, if one has the last samples.
    pub round_deadline: OnceLock<Instant>,
    /// Responses that are being sent.
    pub sending: LargeResponses,
    pub renders: Semaphore,
    /// Pulled metrics whose omitted series have been logged.
    pub logged_names: Mutex<BTreeSet<String>>,
    /// The metrics and inputs of the last response that has omitted any series.
    pub last_omitted: Mutex<String>,
    live: Mutex<Arc<Live>>,
}

/// The part of the configuration that a reload can replace.
#[derive(Debug)]
pub(crate) struct Live {
    /// Pull inputs in configuration order.
    pub pulled: Vec<Arc<Pulled>>,
    /// Targets of `/probe`.
    pub probes: Arc<Probes>,
    /// `None` without `--pod-metrics`.
    pub sidecars: Option<Arc<Sidecars>>,
    /// See [`Config::expects_pushes`].
    pub expects_pushes: bool,
    pub auth: Auth,
    pub web: WebConfig,
}

/// Counters of the metrics endpoint since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Scrapes served.
    pub scrapes: AtomicU64,
    /// Time for writing them in microseconds, including the time that pulled inputs took to respond.
    pub scrape_micros: AtomicU64,
    /// Bytes sent in bodies.
    pub bytes_out: AtomicU64,
    /// Requests without valid credentials.
    pub unauthorized: AtomicU64,
    /// Requests refused because there were too many.
    pub busy: AtomicU64,
    /// Families of pulled inputs that were left out or joined, because a family of another type has their name.
    pub family_conflicts: AtomicU64,
    /// Series of pulled inputs that were left out, because another series has their labels.
    pub series_dropped: AtomicU64,
    /// Pushed series that were omitted from responses, see [`Page::left_out`]. Each scrape counts them again.
    ///
    /// [`Page::left_out`]: exposition::Page::left_out
    pub pushed_left_out: AtomicU64,
    /// Pulled series that were omitted from responses.
    pub pulled_left_out: AtomicU64,
}

// === impl AppState ===

impl AppState {
    /// Binds the metrics port and the sockets of push inputs. Nothing is read from them yet.
    pub(crate) fn bind(handle: &Handle, config: Config, started: Instant) -> anyhow::Result<Self> {
        let listener = Listener::bind("page", &config.web.listen, config.web.connections_max)?;
        handle.add_listener(&listener);
        let mode = config.mode;
        let limits = config.pull;
        let watched = config.watched.clone().map(WatchedRules::new);
        let (live, ingest_config) = Live::new(config, started, None)?;
        let otlp_addresses = ingest_config.as_ref().map(|it| it.otlp.listen.clone());
        let ingest = ingest_config.map(Ingest::bind).transpose()?;
        let otlp = match (&ingest, otlp_addresses) {
            (Some(ingest), Some(addresses)) if !addresses.is_empty() => {
                let server =
                    OtlpServer::bind(&addresses, Arc::clone(ingest), limits.body_bytes_max)?;
                Some(Arc::new(server))
            }
            _ => None,
        };

        Ok(Self {
            handle: handle.clone(),
            listener,
            mode,
            ingest,
            otlp,
            limits,
            watched,
            started,
            counters: Counters::default(),
            is_paused: AtomicBool::new(false),
            closes_after_scrape: AtomicBool::new(false),
            round_deadline: OnceLock::new(),
            sending: LargeResponses::default(),
            renders: Semaphore::new(RENDERS_MAX),
            logged_names: Mutex::default(),
            last_omitted: Mutex::default(),
            live: Mutex::new(Arc::new(live)),
        })
    }

    /// Whether a drain waits for a scrape of the last pushed samples.
    pub(crate) fn awaits_last_scrape(&self) -> bool {
        let is_waiting = self.closes_after_scrape.load(Ordering::SeqCst);
        let Some(ingest) = self.ingest.as_ref().filter(|_| is_waiting) else {
            return false;
        };
        let deadline = self.round_deadline.get();
        ingest.needs_scrape(deadline.is_none_or(|it| Instant::now() < *it))
    }

    /// Closes the metrics port if a drain has kept it open for a scrape that is no longer needed.
    pub(crate) fn close_if_scraped(&self) {
        if self.closes_after_scrape.load(Ordering::SeqCst) && !self.awaits_last_scrape() {
            self.closes_after_scrape.store(false, Ordering::SeqCst);
            self.listener.close();
        }
    }

    /// The active configuration.
    pub(crate) fn live(&self) -> Arc<Live> {
        Arc::clone(&self.live.lock())
    }

    /// Replaces the configuration. Requests in flight keep the old one.
    pub(crate) fn replace(&self, live: Live) {
        *self.live.lock() = Arc::new(live);
    }
}

// === impl Live ===

impl Live {
    /// The sidecars that the last scrape has found, and the configured inputs.
    pub(crate) fn inputs(&self) -> Vec<Arc<Pulled>> {
        self.sidecars
            .iter()
            .flat_map(|sidecars| sidecars.inputs())
            .chain(self.pulled.iter().cloned())
            .collect()
    }

    /// Creates the inputs of a configuration. Inputs that are unchanged since `previous` keep their connections, last
    /// results and counters. Also returns the settings of push inputs, whose sockets are bound only once.
    pub(crate) fn new(
        config: Config,
        started: Instant,
        previous: Option<&Self>,
    ) -> anyhow::Result<(Self, Option<IngestConfig>)> {
        let limits = config.pull;
        let pulled = config.pulled.into_iter().map(|pulled| {
            let known = previous.into_iter().flat_map(|live| &live.pulled);
            let mut context = InputContext::new(started);
            if let Some(known) = known.into_iter().find(|known| known.name() == pulled.name) {
                if known.config().is_same(&pulled) {
                    return Ok(Arc::clone(known));
                }
                context.counters = Arc::clone(known.counters());
            }
            Pulled::new(pulled, limits, context)
        });
        let modules = config.modules;
        let targets = config.targets;
        let probes = match previous.map(|live| &live.probes) {
            Some(probes) if probes.has_config(&modules, &targets) => Arc::clone(probes),
            Some(probes) => Arc::new(probes.with(modules, targets)),
            None => Arc::new(Probes::new(modules, targets, limits)),
        };
        let pulled: Vec<_> = pulled.collect::<anyhow::Result<_>>()?;
        let sidecars = config
            .pod_metrics
            .then(|| Sidecars::new(config.pod_expect, &pulled, limits));
        let live = Self {
            pulled,
            probes,
            sidecars,
            expects_pushes: config.expects_pushes,
            auth: Auth::new(config.web.users.clone()),
            web: config.web,
        };
        Ok((live, config.ingest))
    }
}

// === impl Counters ===

impl Counters {
    pub(crate) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
