//! Polls all sidecars of a group for leadership, and records who led.
//!
//! The observer checks two rules that need no clock. After a sidecar has reported that it leads with
//! some token, no sidecar may report a smaller token in a later poll. And no two sidecars may lead with
//! the same token. A violation that is shorter than the polling interval can be missed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;

use crate::wait::{self, pause};

/// Pause between two polls of the same sidecar.
const ASK_EVERY: Duration = Duration::from_millis(15);

/// One term of leadership of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Term {
    /// The fencing token of the lease.
    pub token: u64,
    /// Number of the sidecar that led.
    pub member: usize,
    /// When the observer first saw this leader.
    pub seen: Instant,
}

/// Polls the sidecar with this number. Returns its fencing token if it leads, and nothing if it does
/// not lead or does not respond.
pub type LeaderQuery = Arc<dyn Fn(usize) -> Option<u64> + Send + Sync>;

/// Watches a group of sidecars, with one thread for each of them.
pub struct Observer {
    history: Arc<History>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct History {
    stop: AtomicBool,
    observed: Mutex<Observed>,
}

#[derive(Default)]
struct Observed {
    terms: BTreeMap<u64, Term>,
    responses: u64,
    violation: Option<String>,
}

// === impl Observer ===

impl Observer {
    /// Starts to watch the sidecars with the numbers from 0 to `members` - 1.
    #[must_use]
    pub fn start(members: usize, query: &LeaderQuery) -> Self {
        let history = Arc::new(History::default());
        let mut threads = Vec::new();
        for member in 0..members {
            let history = Arc::clone(&history);
            let query = Arc::clone(query);
            threads.push(std::thread::spawn(move || {
                while !history.stop.load(Ordering::Relaxed) {
                    history.observe(member, &query);
                    pause(ASK_EVERY);
                }
            }));
        }
        Self { history, threads }
    }

    /// The latest term, if there was a leader.
    #[must_use]
    pub fn latest(&self) -> Option<Term> {
        self.history
            .with(|observed| observed.terms.values().next_back().copied())
    }

    /// All terms, ordered by token.
    #[must_use]
    pub fn terms(&self) -> Vec<Term> {
        self.history
            .with(|observed| observed.terms.values().copied().collect())
    }

    /// Waits for a leader with a token above `token`, and returns the first such term.
    ///
    /// # Errors
    /// There is no such leader within `limit`.
    pub fn after(&self, token: u64, limit: Duration) -> Result<Term> {
        wait::until("the next leader", limit, || {
            let next = self.history.with(|observed| {
                observed
                    .terms
                    .range(token + 1..)
                    .next()
                    .map(|(_, term)| *term)
            });
            Ok(next)
        })
    }

    /// Checks that the rules were never broken.
    ///
    /// # Errors
    /// Two sidecars led at the same time, or no sidecar ever led.
    pub fn verdict(&self) -> Result<()> {
        self.history.with(|observed| {
            if let Some(violation) = &observed.violation {
                bail!("{violation}");
            }
            ensure!(
                observed.responses > 0,
                "no sidecar ever reported that it leads"
            );
            Ok(())
        })
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.history.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A thread can only fail by a panic, whose message was printed.
            let _ = thread.join();
        }
    }
}

// === impl History ===

impl History {
    fn with<T>(&self, read: impl FnOnce(&mut Observed) -> T) -> T {
        read(&mut self.observed.lock())
    }

    /// Polls one sidecar once, and checks its response against all that arrived before the request.
    fn observe(&self, member: usize, query: &LeaderQuery) {
        let highest_before =
            self.with(|observed| observed.terms.keys().next_back().copied().unwrap_or(0));
        let Some(token) = query(member) else {
            return;
        };
        let seen = Instant::now();

        self.with(|observed| {
            observed.responses += 1;
            let term = *observed.terms.entry(token).or_insert(Term {
                token,
                member,
                seen,
            });
            if term.member != member {
                observed.violation = Some(format!(
                    "{member} and {} led with the same token {token}",
                    term.member
                ));
            }
            if token < highest_before {
                observed.violation = Some(format!(
                    "{member} led with token {token} after a leader with token {highest_before}"
                ));
            }
        });
    }
}

#[cfg(test)]
mod tests;
