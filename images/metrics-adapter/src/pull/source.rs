//! Reads an input over JMX, Jolokia or JSON.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use jmx::attach::{self, Selector, SignalBackoff};
use jmx::session::Target;
use jmx_rules::JmxConfig;
use management::lock;

use crate::collector::Collector;
use crate::config::{PullLimits, PulledConfig, PulledKind};
use crate::jolokia::Jolokia;
use crate::json::Json;
use crate::scrape::{Failure, Scraped, blocking};

/// Time limit for the calls of a JMX scrape. It is never reached: a call ends with its result or with its connection.
const NO_TIME_LIMIT: Duration = Duration::from_hours(24 * 365);

/// A local JVM, whose process is searched for again after each failure.
#[derive(Debug)]
pub(super) struct Attached {
    process: Selector,
    rules: JmxConfig,
    collector: Option<Collector>,
    backoff: SignalBackoff,
}

/// The client of a pull input.
#[derive(Debug)]
pub(super) enum Source {
    Jmx(Arc<Mutex<Collector>>),
    Attach(Arc<Mutex<Attached>>),
    Jolokia(Arc<Jolokia>),
    Json(Arc<Json>),
}

// === impl Source ===

impl Source {
    pub(super) fn new(config: &PulledConfig, limits: &PullLimits) -> anyhow::Result<Self> {
        Ok(match &config.kind {
            PulledKind::Jmx { target, rules } => {
                let collector = Collector::new(target.clone(), rules.as_ref().clone());
                Self::Jmx(Arc::new(Mutex::new(collector)))
            }
            PulledKind::Attach { process, rules } => {
                let attached = Attached {
                    process: process.clone(),
                    rules: rules.as_ref().clone(),
                    collector: None,
                    backoff: SignalBackoff::default(),
                };
                Self::Attach(Arc::new(Mutex::new(attached)))
            }
            PulledKind::Jolokia { remote, rules } => Self::Jolokia(Arc::new(Jolokia::new(
                remote,
                rules,
                limits.body_bytes_max,
            )?)),
            PulledKind::Json(json) => Self::Json(Arc::new(Json::new(json, limits.body_bytes_max)?)),
        })
    }

    /// Whether the input reads the beans of a JVM.
    pub(super) fn is_jmx(&self) -> bool {
        !matches!(self, Self::Json(_))
    }

    /// Waits for the result as long as the connection lives. `end` only limits attaching to a JVM.
    pub(super) async fn scrape(&self, end: Instant) -> Result<Scraped, Failure> {
        match self {
            Self::Jmx(collector) => {
                let collector = Arc::clone(collector);
                blocking(move || read(&mut lock(&collector))).await?
            }
            Self::Attach(attached) => {
                let attached = Arc::clone(attached);
                blocking(move || lock(&attached).scrape(end)).await?
            }
            Self::Jolokia(jolokia) => jolokia.scrape().await,
            Self::Json(json) => json.scrape().await,
        }
    }

    /// A running scrape keeps the connection alive by itself, and a heartbeat that broke off shows with the next
    /// scrape.
    pub(super) async fn heartbeat(&self, end: Instant) {
        let beat: Box<dyn FnOnce() + Send> = match self {
            Self::Jmx(collector) => {
                let collector = Arc::clone(collector);
                Box::new(move || {
                    if let Ok(mut collector) = collector.try_lock() {
                        collector.heartbeat(end);
                    }
                })
            }
            Self::Attach(attached) => {
                let attached = Arc::clone(attached);
                Box::new(move || {
                    if let Ok(mut attached) = attached.try_lock()
                        && let Some(collector) = &mut attached.collector
                    {
                        collector.heartbeat(end);
                    }
                })
            }
            Self::Jolokia(_) | Self::Json(_) => return,
        };
        let _ = tokio::task::spawn_blocking(beat).await;
    }

    /// Returns a function that closes the connection, unless a scrape is using it.
    pub(super) fn closer(&self) -> Option<Box<dyn FnOnce() + Send>> {
        match self {
            Self::Jmx(collector) => {
                let collector = Arc::clone(collector);
                Some(Box::new(move || {
                    if let Ok(mut collector) = collector.try_lock() {
                        collector.close();
                    }
                }))
            }
            Self::Attach(attached) => {
                let attached = Arc::clone(attached);
                Some(Box::new(move || {
                    if let Ok(mut attached) = attached.try_lock()
                        && let Some(mut collector) = attached.collector.take()
                    {
                        collector.close();
                    }
                }))
            }
            Self::Jolokia(_) | Self::Json(_) => None,
        }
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
        families,
        rules: collector.counters(),
    })
}

// === impl Attached ===

impl Attached {
    /// A JVM whose scrape fails is looked for again with the next scrape: it may be another one.
    fn scrape(&mut self, end: Instant) -> Result<Scraped, Failure> {
        let mut collector = match self.collector.take() {
            Some(collector) => collector,
            None => self.find(end)?,
        };
        let scraped = read(&mut collector)?;
        self.collector = Some(collector);
        Ok(scraped)
    }

    fn find(&mut self, end: Instant) -> Result<Collector, Failure> {
        let found = attach::attach_with_backoff(&self.process, &mut self.backoff, end);
        let found = found.map_err(|error| Failure(error.to_string()))?;
        let target = Target::from_url(&found.url);
        let target = target.map_err(|error| {
            Failure(format!(
                "the JVM gave an address for its management agent that cannot be used: {error}"
            ))
        })?;
        Ok(Collector::new(target, self.rules.clone()).with_pid(found.pid))
    }
}
