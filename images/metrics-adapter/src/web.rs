//! Serves the metrics page and `/probe` over HTTP, with TLS, basic authentication and compression.
//!
//! Only a few pages are written at the same time, so that memory stays limited. The registry of pushed series is locked
//! for a small part of a page at a time, so that new lines need not wait.

pub mod auth;
mod page;
mod probe;
mod response;
mod route;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Request, State};
use management::{Listener, Pages};
use tokio::sync::Semaphore;

use crate::app::Process;
use crate::config::{Mode, PullLimits, WebConfig};
use crate::ingest::Ingest;
use crate::pull::{Deadlines, Probes, Pulled};
use auth::Auth;

/// Longest life of a connection. A request that is being answered then is still completed.
const LIFE_MAX: Duration = Duration::from_mins(10);
/// Most pages that are written at the same time.
const RENDERS_MAX: usize = 4;

/// The part of the configuration that a reload can replace.
#[derive(Debug)]
pub struct Live {
    /// Pulled inputs in their order.
    pub pulled: Vec<Arc<Pulled>>,
    /// Targets of `/probe`.
    pub probes: Arc<Probes>,
    /// Users of the page.
    pub auth: Auth,
    /// TLS of new connections.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Settings of the page, such as its path.
    pub web: WebConfig,
}

/// Everything a request needs.
#[derive(Debug)]
pub(crate) struct AppState {
    /// Listener of the page.
    pub listener: Listener,
    /// The exporter that the page imitates, if any.
    pub mode: Mode,
    /// Reader of pushed inputs, if there are any.
    pub ingest: Option<Arc<Ingest>>,
    /// Replaced by a reload.
    pub live: RwLock<Arc<Live>>,
    /// Limits of pulled inputs.
    pub limits: PullLimits,
    /// Carries out reloads and shutdowns that requests ask for.
    pub process: Process,
    /// Counters of the page.
    pub counters: Counters,
    /// Whether scrapes are refused because of a pause.
    pub is_paused: AtomicBool,
    sending: Pages,
    renders: Semaphore,
    /// Names of pulled metrics for which the log says that series were left out.
    logged_names: Mutex<BTreeSet<String>>,
}

/// Counters of the page since the start of the process.
#[derive(Debug, Default)]
pub struct Counters {
    /// Pages written.
    pub scrapes: AtomicU64,
    /// Time for writing them in microseconds, including the time that pulled inputs took to answer.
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
    /// Pushed series that were left out of pages, see [`Page::left_out`]. Each page counts them again.
    ///
    /// [`Page::left_out`]: exposition::Page::left_out
    pub pushed_left_out: AtomicU64,
    /// Pulled series that were left out of pages.
    pub pulled_left_out: AtomicU64,
}

// === impl AppState ===

impl AppState {
    /// Creates the state. Connections are accepted when [`AppState::serve`] runs.
    pub(crate) fn new(
        listener: Listener,
        mode: Mode,
        ingest: Option<Arc<Ingest>>,
        live: Live,
        limits: PullLimits,
        process: Process,
    ) -> Self {
        Self {
            listener,
            mode,
            ingest,
            live: RwLock::new(Arc::new(live)),
            limits,
            process,
            counters: Counters::default(),
            is_paused: AtomicBool::new(false),
            sending: Pages::default(),
            renders: Semaphore::new(RENDERS_MAX),
            logged_names: Mutex::default(),
        }
    }

    /// Serves until the process ends.
    pub(crate) async fn serve(self: Arc<Self>) {
        let answer = |State(site): State<Arc<Self>>, request: Request| async move {
            // No request needs its body.
            route::answer(&site, &request.into_parts().0).await
        };
        let router = Router::new().fallback(answer).with_state(Arc::clone(&self));
        self.listener
            .serve_http(router, LIFE_MAX, || self.live().tls.clone())
            .await;
    }

    /// The configuration in use.
    pub(crate) fn live(&self) -> Arc<Live> {
        Arc::clone(&self.live.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the configuration. Requests that are being answered keep the old one.
    pub(crate) fn replace(&self, live: Live) {
        *self.live.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(live);
    }

    /// When pulled inputs must have answered. `header` is the timeout of the scraper in seconds, if it sends one.
    fn deadlines(&self, header: Option<&str>) -> Deadlines {
        let now = Instant::now();
        let timeout = header
            .and_then(|text| text.trim().parse().ok())
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let wait = match timeout {
            // If the timeout is shorter than the margin, inputs get half of it.
            Some(timeout) => timeout.saturating_sub(self.limits.margin).max(timeout / 2),
            None => self.limits.timeout,
        };
        Deadlines {
            now,
            answer: now + wait.min(self.limits.timeout_max),
            said: timeout.is_some(),
        }
    }
}

// === impl Counters ===

impl Counters {
    fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
