//! Scrapes the targets that requests to `/probe` name, if they are allowed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{Deadlines, InputContext, Pulled, Snapshot};
use crate::config::{AllowedTarget, ModuleConfig, PullLimits, PulledConfig, size};

/// Modules, allowed targets, and the sessions that are kept.
#[derive(Debug)]
pub struct Probes {
    modules: Vec<ModuleConfig>,
    targets: Vec<AllowedTarget>,
    limits: PullLimits,
    /// In the order of their last use. Each is named `module@target`, which is unique because a target has no `@`.
    sessions: Mutex<Vec<Arc<Pulled>>>,
    /// One permit per running scrape. A scrape keeps its permit even if the client disconnects.
    scrapes: Arc<Semaphore>,
}

/// Why a request to scrape a target is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    /// The parameter `target` is missing or is not `host:port`.
    #[error("parameter target is missing or invalid: expected target=HOST:PORT")]
    Target,
    /// The list of targets does not contain the target.
    #[error("this target is not allowed: `targets` in the configuration file does not list it")]
    Forbidden,
    /// The module does not exist.
    #[error("unknown module: `modules` in the configuration file does not have it")]
    Module,
    /// Too many targets are being scraped at the same time.
    #[error("too many targets are being scraped at the same time; try again")]
    Busy,
    /// The client could not be made.
    #[error("{0}")]
    Client(String),
}

// === impl Probes ===

impl Probes {
    /// Creates the probes without any session.
    #[must_use]
    pub fn new(
        modules: Vec<ModuleConfig>,
        targets: Vec<AllowedTarget>,
        limits: PullLimits,
    ) -> Self {
        let scrapes = Arc::new(Semaphore::new(size(limits.target_scrapes_max)));
        Self {
            modules,
            targets,
            limits,
            sessions: Mutex::default(),
            scrapes,
        }
    }

    /// Creates probes with the same limits and other modules and targets. Scrapes in progress still count towards the
    /// limit on concurrent scrapes.
    #[must_use]
    pub fn with(&self, modules: Vec<ModuleConfig>, targets: Vec<AllowedTarget>) -> Self {
        Self {
            scrapes: Arc::clone(&self.scrapes),
            ..Self::new(modules, targets, self.limits)
        }
    }

    /// Whether these modules and targets equal the current ones.
    #[must_use]
    pub fn has_config(&self, modules: &[ModuleConfig], targets: &[AllowedTarget]) -> bool {
        let same = |(one, other): (&ModuleConfig, &ModuleConfig)| {
            one.name == other.name && one.fingerprint == other.fingerprint
        };
        self.targets == targets
            && self.modules.len() == modules.len()
            && self.modules.iter().zip(modules).all(same)
    }

    /// Whether any module is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.modules.is_empty()
    }

    /// Names of the modules.
    pub fn modules(&self) -> impl Iterator<Item = &str> {
        self.modules.iter().map(|module| module.name.as_str())
    }

    /// Sessions kept.
    #[must_use]
    pub fn sessions(&self) -> Vec<Arc<Pulled>> {
        self.sessions.lock().clone()
    }

    /// Scrapes a target with the named module, or else the first one.
    ///
    /// # Errors
    /// [`ProbeError`] if the target is not scraped at all.
    pub async fn probe(
        &self,
        target: &str,
        module: Option<&str>,
        deadlines: Deadlines,
    ) -> Result<Snapshot, ProbeError> {
        let (host, port) = host_port(target).ok_or(ProbeError::Target)?;
        if !self
            .targets
            .iter()
            .any(|allowed| allowed.allows(host, port))
        {
            return Err(ProbeError::Forbidden);
        }
        let module = match module {
            Some(name) => self.modules.iter().find(|module| module.name == name),
            None => self.modules.first(),
        };
        let module = module.ok_or(ProbeError::Module)?;
        let pulled = self.session(module, target, host, port)?;
        pulled.scrape(deadlines).await.ok_or(ProbeError::Busy)
    }

    /// Returns the session of a target, and creates it if necessary. If there are too many sessions, the new one
    /// replaces the one that was idle for longest.
    fn session(
        &self,
        module: &ModuleConfig,
        target: &str,
        host: &str,
        port: u16,
    ) -> Result<Arc<Pulled>, ProbeError> {
        let name = format!("{}@{}", module.name, target.to_ascii_lowercase());
        let mut sessions = self.sessions.lock();
        if let Some(index) = sessions.iter().position(|session| session.name() == name) {
            let pulled = sessions.remove(index);
            sessions.push(Arc::clone(&pulled));
            return Ok(pulled);
        }
        let full = sessions.len() >= size(self.limits.target_sessions_max);
        let idle = sessions.iter().position(|session| !session.is_running());
        if self.scrapes.available_permits() == 0 || full && idle.is_none() {
            return Err(ProbeError::Busy);
        }
        let config = PulledConfig {
            name,
            labels: Vec::new(),
            kind: module.kind.at(host, port),
            timeout: None,
            start_delay: Duration::ZERO,
            fingerprint: module.fingerprint,
        };
        let permits = Some(Arc::clone(&self.scrapes));
        let context = InputContext {
            permits,
            ..InputContext::new(Instant::now())
        };
        let pulled = Pulled::new(config, self.limits, context)
            .map_err(|error| ProbeError::Client(format!("{error:#}")))?;
        pulled.keep_alive();
        if let Some(index) = idle.filter(|_| full) {
            sessions.remove(index);
        }
        sessions.push(Arc::clone(&pulled));
        Ok(pulled)
    }
}

/// Splits `host:port`. The host must be a plain DNS name or an IP address.
pub(crate) fn host_port(target: &str) -> Option<(&str, u16)> {
    let (host, port) = target.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    let bare = match host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(inner) => inner
            .parse::<std::net::Ipv6Addr>()
            .is_ok()
            .then_some(inner)?,
        None => host,
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let named = !bare.is_empty() && bare.len() <= 253 && bare.chars().all(plain);
    (named || bare.contains(':') && host.starts_with('[')).then_some((bare, port))
}
