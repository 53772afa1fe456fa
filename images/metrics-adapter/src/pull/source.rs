//! Reads an input over JMX, Jolokia or JSON.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jmx::attach::{self, Selector, SignalBackoff};
use jmx::session::Target;
use jmx_rules::JmxConfig;
use parking_lot::Mutex;

use crate::collector::Collector;
use crate::config::{PullLimits, PulledConfig, PulledKind, size};
use crate::jolokia::Jolokia;
use crate::json::Json;
use crate::memory::Account;
use crate::prometheus::Prometheus;
use crate::scrape::Scraped;
use crate::scrape_failure::{Failure, blocking};

/// Time limit for the calls of a JMX scrape. It is never reached: a call ends with its result or with its connection.
const NO_TIME_LIMIT: Duration = Duration::from_hours(24 * 365);

/// A local JVM, whose process is searched for again after each failure.
#[derive(Debug)]
pub(super) struct Attached {
    process: Selector,
    rules: Arc<JmxConfig>,
    collector: Option<Collector>,
    backoff: SignalBackoff,
    account: Arc<Account>,
}

/// A JVM that is read over JMX.
#[derive(Debug)]
pub(super) enum Jvm {
    Remote(Collector),
    Attached(Attached),
}

/// The client of a pull input.
#[derive(Debug)]
pub(super) enum Source {
    Jmx(Arc<Mutex<Jvm>>),
    Jolokia(Arc<Jolokia>),
    Json(Arc<Json>),
    Prometheus(Arc<Prometheus>),
}

// === impl Source ===

impl Source {
    pub(super) fn new(
        config: &PulledConfig,
        limits: &PullLimits,
        account: &Arc<Account>,
    ) -> anyhow::Result<Self> {
        let body_bytes_max = size(limits.body_bytes_max);
        Ok(match &config.kind {
            PulledKind::Jmx { target, rules, .. } => {
                let collector = Collector::new(target.clone(), rules.as_ref().clone())
                    .with_account(Arc::clone(account));
                Self::of_jvm(Jvm::Remote(collector), account)
            }
            PulledKind::Attach { process, rules } => {
                let attached = Attached {
                    process: process.clone(),
                    rules: Arc::clone(rules),
                    collector: None,
                    backoff: SignalBackoff::default(),
                    account: Arc::clone(account),
                };
                Self::of_jvm(Jvm::Attached(attached), account)
            }
            PulledKind::Jolokia { remote, rules } => {
                let jolokia = Jolokia::new(remote, rules, body_bytes_max, Arc::clone(account))?;
                let jolokia = Arc::new(jolokia);
                let weak = Arc::downgrade(&jolokia);
                account.on_eviction(move || {
                    if let Some(jolokia) = weak.upgrade() {
                        jolokia.clear_caches();
                    }
                });
                Self::Jolokia(jolokia)
            }
            PulledKind::Prometheus { remote, .. } => {
                Self::Prometheus(Arc::new(Prometheus::new(remote, config, *limits)?))
            }
            PulledKind::Json(json) => Self::Json(Arc::new(Json::new(
                json,
                body_bytes_max,
                Arc::clone(account),
            )?)),
        })
    }

    fn of_jvm(jvm: Jvm, account: &Account) -> Self {
        let jvm = Arc::new(Mutex::new(jvm));
        let weak = Arc::downgrade(&jvm);
        account.on_eviction(move || {
            if let Some(jvm) = weak.upgrade()
                && let Some(mut jvm) = jvm.try_lock()
                && let Some(collector) = jvm.collector()
            {
                collector.clear_caches();
            }
        });
        Self::Jmx(jvm)
    }

    /// Whether the input reads the beans of a JVM.
    pub(super) fn is_jmx(&self) -> bool {
        !matches!(self, Self::Json(_) | Self::Prometheus(_))
    }

    /// Waits for the result as long as the connection lives. `end` only limits attaching to a JVM, and `timeout`
    /// is announced to a Prometheus input.
    pub(super) async fn scrape(&self, end: Instant, timeout: Duration) -> Result<Scraped, Failure> {
        match self {
            Self::Jmx(jvm) => {
                let jvm = Arc::clone(jvm);
                blocking(move || jvm.lock().scrape(end)).await?
            }
            Self::Jolokia(jolokia) => jolokia.scrape().await,
            Self::Json(json) => json.scrape().await,
            Self::Prometheus(input) => input.scrape(timeout).await,
        }
    }

    /// A running scrape keeps the connection alive by itself, and a heartbeat that broke off shows with the next
    /// scrape.
    pub(super) async fn heartbeat(&self, end: Instant) {
        if let Some(beat) = self.when_idle(move |collector| collector.heartbeat(end)) {
            let _ = tokio::task::spawn_blocking(beat).await;
        }
    }

    /// Returns a function that closes the connection, unless a scrape is using it.
    pub(super) fn closer(&self) -> Option<Box<dyn FnOnce() + Send>> {
        self.when_idle(Collector::close)
    }

    /// Returns a function that applies `action` to the collector, unless a scrape is using it. Inputs that are read
    /// over HTTP have no collector.
    fn when_idle(
        &self,
        action: impl FnOnce(&mut Collector) + Send + 'static,
    ) -> Option<Box<dyn FnOnce() + Send>> {
        let Self::Jmx(jvm) = self else {
            return None;
        };
        let jvm = Arc::clone(jvm);
        Some(Box::new(move || {
            if let Some(mut jvm) = jvm.try_lock()
                && let Some(collector) = jvm.collector()
            {
                action(collector);
            }
        }))
    }
}

impl Drop for Source {
    /// Closes the session, which the server would otherwise keep for two minutes. Closing blocks,
    /// so it must not run on a thread of the runtime.
    fn drop(&mut self) {
        let Some(close_session) = self.closer() else {
            return;
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(close_session)),
            Err(_) => close_session(),
        }
    }
}

fn read(collector: &mut Collector) -> Result<Scraped, Failure> {
    let families = collector
        .scrape(Instant::now() + NO_TIME_LIMIT)
        .map_err(|error| Failure(error.to_string()))?;
    Ok(Scraped {
        page: None,
        families,
        rules: collector.counters(),
    })
}

// === impl Jvm ===

impl Jvm {
    fn scrape(&mut self, end: Instant) -> Result<Scraped, Failure> {
        match self {
            Self::Remote(collector) => read(collector),
            Self::Attached(attached) => attached.scrape(end),
        }
    }

    fn collector(&mut self) -> Option<&mut Collector> {
        match self {
            Self::Remote(collector) => Some(collector),
            Self::Attached(attached) => attached.collector.as_mut(),
        }
    }
}

// === impl Attached ===

impl Attached {
    /// A JVM that fails is looked for again with the next scrape: it may be another one.
    fn scrape(&mut self, end: Instant) -> Result<Scraped, Failure> {
        let mut collector = match self.collector.take() {
            Some(collector) => collector,
            None => self.find(end)?,
        };
        let result = read(&mut collector);
        if result.as_ref().err().is_none_or(Failure::is_eviction) {
            self.collector = Some(collector);
        }
        result
    }

    fn find(&mut self, end: Instant) -> Result<Collector, Failure> {
        let found = attach::attach_with_backoff(&self.process, &mut self.backoff, end)
            .map_err(|error| Failure(error.to_string()))?;
        let target = Target::from_url(&found.url).map_err(|error| {
            Failure(format!(
                "the JVM gave an address for its management agent that cannot be used: {error}"
            ))
        })?;
        let collector = Collector::new(target, self.rules.as_ref().clone());
        Ok(collector
            .with_pid(found.pid)
            .with_account(Arc::clone(&self.account)))
    }
}
