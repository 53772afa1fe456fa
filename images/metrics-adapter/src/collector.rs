//! Scrapes one JVM: keeps the connection and the descriptions of beans, and applies the rules.
//!
//! Each scrape requests the names of all beans, but only for the descriptions of beans that are new, have changed, or
//! are due for the slow refresh. The caller adds the metrics `jmx_scrape_*`, because it also knows about scrapes that
//! took too long.

mod beans;
mod details;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Instant;

use exposition::Family;
use jmx::session::{Session, SessionError, Target};
use jmx::{AttributeInfo, ObjectName, Value};
use jmx_rules::{JmxConfig, RuleCounters, Rules, Selection};
use nix::unistd::Pid;

use crate::memory::{Account, Evicted, Meter};
use beans::Beans;
use details::DetailsReader;

/// A JVM that is scraped again and again.
#[derive(Debug)]
pub struct Collector {
    target: Target,
    selection: Selection,
    queries: Vec<Option<ObjectName>>,
    rules: Rules,
    beans: Beans,
    session: Option<Session>,
    /// The process whose beans are known.
    process: Option<[u8; 4]>,
    /// Present if the JVM metrics are turned on.
    details: Option<DetailsReader>,
    /// Process id of the JVM, if it is known to run in the same PID namespace.
    pid: Option<Pid>,
    account: Arc<Account>,
}

/// Why a JVM was not scraped.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    /// The JVM cannot be reached or does not respond in time.
    #[error(transparent)]
    Session(#[from] SessionError),
    /// Its metrics do not fit into memory.
    #[error(transparent)]
    Evicted(#[from] Evicted),
}

// === impl Collector ===

impl Collector {
    /// Nothing is connected yet.
    #[must_use]
    pub fn new(target: Target, config: JmxConfig) -> Self {
        let selection = Selection::new(&config);
        Self {
            target,
            queries: selection.queries(),
            selection,
            rules: Rules::new(&config),
            beans: Beans::default(),
            session: None,
            process: None,
            details: config.jvm_metrics.then(DetailsReader::default),
            pid: None,
            account: Arc::new(Account::new("")),
        }
    }

    /// Counts the memory of each scrape, and fails the scrape if the account is evicted.
    pub(crate) fn with_account(self, account: Arc<Account>) -> Self {
        Self { account, ..self }
    }

    /// Names the process of the JVM, so that its resident memory can be read.
    #[must_use]
    pub fn with_pid(self, pid: Pid) -> Self {
        Self {
            pid: Some(pid),
            ..self
        }
    }

    /// Reads all selected beans and applies the rules. The connection is kept for the next scrape. If it is broken,
    /// this connects again once.
    ///
    /// # Errors
    /// [`ScrapeError`].
    pub fn scrape(&mut self, deadline: Instant) -> Result<Vec<Family>, ScrapeError> {
        let kept = self
            .session
            .as_ref()
            .is_some_and(|session| !session.is_broken());
        self.connect(deadline)?;
        let result = match self.read(deadline) {
            // The server may have been restarted, or may have dropped the idle session.
            Err(ScrapeError::Session(error)) if kept && error.is_connection() => {
                self.reconnect(deadline)?;
                self.read(deadline)
            }
            result => result,
        };
        if matches!(result, Err(ScrapeError::Evicted(_))) {
            self.clear_caches();
        }
        result
    }

    /// Frees all that is known about the beans.
    pub(crate) fn clear_caches(&mut self) {
        self.beans.clear();
        self.rules.clear_cache();
        self.selection.retain(&[]);
    }

    /// Reads the values of all beans that are wanted, in the order of the server, without rules.
    ///
    /// # Errors
    /// [`SessionError`] if the JVM cannot be reached or does not respond in time.
    pub fn values(
        &mut self,
        deadline: Instant,
        mut each: impl FnMut(&ObjectName, &[(&AttributeInfo, &Value)]),
    ) -> Result<(), SessionError> {
        self.connect(deadline)?;
        let Some(session) = &mut self.session else {
            return Err(SessionError::Deadline);
        };
        let names = beans::names(session, &self.queries, deadline)?;
        self.beans
            .renew(session, names, &mut self.selection, deadline)?;
        self.beans
            .read(session, &mut self.selection, deadline, &mut each)
    }

    /// Keeps an idle connection alive; to be called every 50 s. A connection that fails is noticed
    /// here and made anew by the next scrape.
    pub fn heartbeat(&mut self, deadline: Instant) {
        if let Some(session) = self.session.as_mut().filter(|session| !session.is_broken()) {
            // The session knows that it is broken.
            let _ = session.ping(deadline);
        }
    }

    /// Counters of the rules, including `jmx_scrape_cached_beans`.
    #[must_use]
    pub fn counters(&self) -> RuleCounters {
        self.rules.counters()
    }

    /// Beans whose attributes are known.
    #[cfg(test)]
    fn known_beans(&self) -> usize {
        self.beans.len()
    }

    /// Ends the connection, so that the server need not wait for it.
    pub fn close(&mut self) {
        if let Some(session) = self.session.take() {
            session.close();
        }
    }

    fn read(&mut self, deadline: Instant) -> Result<Vec<Family>, ScrapeError> {
        let Some(session) = &mut self.session else {
            return Err(SessionError::Deadline.into());
        };
        let names = beans::names(session, &self.queries, deadline)?;
        self.account.admit_blocking(names.len())?;
        self.beans
            .renew(session, names, &mut self.selection, deadline)?;

        let mut scrape = self.rules.scrape();
        let mut meter = Meter::new(&self.account, self.beans.usage(), self.beans.len())?;
        self.beans.read(
            session,
            &mut self.selection,
            deadline,
            &mut |name, attributes| {
                scrape.bean(name, attributes);
                meter.count(&mut scrape);
            },
        )?;
        meter.finish()?;
        if let Some(reader) = &mut self.details {
            let mut details = reader.read(session, deadline);
            details.resident_bytes = self.pid.and_then(details::resident_bytes);
            scrape.jvm_details(&details);
        }
        Ok(scrape.finish())
    }

    fn connect(&mut self, deadline: Instant) -> Result<(), SessionError> {
        match &mut self.session {
            Some(session) if session.is_broken() => session.reconnect(deadline)?,
            Some(_) => {}
            None => self.session = Some(Session::connect(&self.target, deadline)?),
        }
        self.detect_restart();
        Ok(())
    }

    fn reconnect(&mut self, deadline: Instant) -> Result<(), SessionError> {
        if let Some(session) = &mut self.session {
            session.reconnect(deadline)?;
        }
        self.detect_restart();
        Ok(())
    }

    /// Forgets the known beans if another JVM listens at the address, because its beans may differ under the same
    /// names. For the same JVM they are kept, so that several short scrapes can together read all bean infos.
    fn detect_restart(&mut self) {
        let process = self.session.as_ref().map(Session::process);
        if self.process != process {
            self.process = process;
            self.beans.clear();
            if let Some(reader) = &mut self.details {
                *reader = DetailsReader::default();
            }
        }
    }
}
