//! The leases of this sidecar and their deadlines. Time is an argument.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use raft_leases::{Boottime, FencingToken};

use crate::backend::{Grant, Lease, Session, View};

#[cfg(test)]
mod tests;

/// Tenths of the time to live after which a holder stops relying on its lease. The rest is for
/// clocks that run up to 5 % too fast or too slow.
pub const DEADLINE_TENTHS: u32 = 9;
/// Maximum number of ended leases that are remembered, for each way to end.
const CANDIDACIES_MAX: usize = 1024;

/// A lease of this sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldLease {
    pub lease: Lease,
    /// After this moment, the sidecar stops reporting that its application leads.
    pub deadline: Boottime,
}

/// A lease that ends, or will end soon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Name of the election.
    pub election: Arc<str>,
    /// The lease.
    pub held_lease: HeldLease,
    /// Whether the lease has ended. False if only the margin before the deadline is left.
    pub is_over: bool,
}

/// A lease that the sidecar has begun to take away from its application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withdrawal {
    /// Name of the election.
    pub election: Arc<str>,
    /// The lease with its final deadline.
    pub held_lease: HeldLease,
    /// Whether the approaching end of the lease was announced before.
    pub was_announced: bool,
    /// Whether the lease must stay until the application has resigned or the lease has expired.
    pub awaits_resignation: bool,
}

/// Effects of a granted or renewed lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confirmation {
    /// The lease, or `None` if the response came too late.
    pub held_lease: Option<HeldLease>,
    /// Whether the sidecar did not hold this lease before.
    pub is_new: bool,
    /// Whether the end of the lease was announced, and is now later.
    pub is_prolonged: bool,
    /// An earlier lease of the same election, which ends now.
    pub earlier_lease: Option<Loss>,
}

/// Whether an election still shows a lease of this sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseCheck {
    /// The lease is still valid, as far as the view shows.
    Holds,
    /// The view may be older than the lease, or newer than its end.
    Unsure,
    /// The lease has ended.
    Over(Loss),
    /// The sidecar does not hold the lease any longer.
    Gone,
}

/// All leases of this sidecar.
#[derive(Debug, Default)]
pub struct Leases {
    entries: HashMap<Arc<str>, Entry>,
    /// Leases that were released, oldest first. So a resignation can be repeated, and a renewal that was sent earlier
    /// does not bring a lease back.
    resigned_leases: VecDeque<(Session, FencingToken)>,
    /// Leases past their deadline. Other sidecars may still believe in them.
    expired_leases: VecDeque<(Session, FencingToken)>,
    /// Leases that the backend has ended, with the time at which this was known.
    ended_leases: VecDeque<((Session, FencingToken), Boottime)>,
    /// Elections and sessions of the leases that are being withdrawn.
    withdrawals: HashSet<(Arc<str>, Session)>,
}

#[derive(Debug)]
struct Entry {
    held_lease: HeldLease,
    /// Version of the newest view that has shown the lease.
    last_version: Option<u64>,
    /// Whether the approaching end was announced.
    is_announced: bool,
    /// Whether a withdrawal waits for the application. It does unless that was waived.
    awaits_resignation: Option<bool>,
}

/// The deadline of a lease whose last renewal was sent after `since`.
#[must_use]
pub fn deadline(since: Boottime, ttl: Duration) -> Boottime {
    since + ttl * DEADLINE_TENTHS / 10
}

// === impl HeldLease ===

impl HeldLease {
    /// When the whole time to live has passed.
    #[must_use]
    pub fn expiry(&self) -> Boottime {
        self.deadline + self.lease.ttl * (10 - DEADLINE_TENTHS) / 10
    }

    /// Time until the deadline.
    #[must_use]
    pub fn valid_for(&self, now: Boottime) -> Duration {
        self.deadline.since(now)
    }
}

// === impl Leases ===

impl Leases {
    /// Stores a granted or renewed lease.
    pub fn confirm(&mut self, now: Boottime, election: &Arc<str>, grant: Grant) -> Confirmation {
        let Grant { lease, since } = grant;
        let deadline = deadline(since, lease.ttl);
        if deadline <= now || self.is_withdrawn(election, lease.session) {
            return Confirmation::default();
        }

        if let Some(entry) = self.entries.get_mut(election) {
            let held = &mut entry.held_lease;
            if held.lease.token == lease.token && held.lease.session == lease.session {
                // The response to an earlier renewal does not shorten the lease.
                held.deadline = held.deadline.max(deadline);
                let is_prolonged = std::mem::take(&mut entry.is_announced);
                let held_lease = Some(entry.held_lease.clone());
                return Confirmation {
                    held_lease,
                    is_prolonged,
                    ..Confirmation::default()
                };
            }
            if held.lease.token > lease.token {
                // The sidecar has acquired a later lease in the meantime.
                return Confirmation::default();
            }
        }

        if self.has_resigned(lease.session, lease.token) {
            return Confirmation::default();
        }
        let candidacy = (lease.session, lease.token);
        if self.end_time(candidacy).is_some_and(|end| since <= end) {
            // The request was sent before the backend ended the lease.
            return Confirmation::default();
        }

        self.expired_leases.retain(|expired| *expired != candidacy);
        self.ended_leases.retain(|(ended, _)| *ended != candidacy);
        let earlier_lease = self.end(election);
        let held_lease = HeldLease { lease, deadline };
        let entry = Entry {
            held_lease: held_lease.clone(),
            last_version: None,
            is_announced: false,
            awaits_resignation: None,
        };
        self.entries.insert(Arc::clone(election), entry);
        Confirmation {
            held_lease: Some(held_lease),
            is_new: true,
            is_prolonged: false,
            earlier_lease,
        }
    }

    /// The lease of an election, if it has not reached its deadline.
    #[must_use]
    pub fn held_lease(&self, now: Boottime, election: &str) -> Option<&HeldLease> {
        let held_lease = &self.entries.get(election)?.held_lease;
        (now < held_lease.deadline).then_some(held_lease)
    }

    /// Forgets a lease that is being released, and returns it if this sidecar held it.
    pub fn resign(
        &mut self,
        election: &str,
        session: Session,
        token: FencingToken,
    ) -> Option<HeldLease> {
        if !self.has_resigned(session, token) {
            remember(&mut self.resigned_leases, (session, token));
        }
        if !self.holds(election, session, token) {
            return None;
        }
        self.entries.remove(election).map(|entry| entry.held_lease)
    }

    /// Begins to take a lease away from the application. No renewal moves its deadline or brings it
    /// back until [`Leases::end_withdrawal`]. Returns `None` if the sidecar does not hold the lease, or
    /// is already withdrawing it.
    pub fn withdraw(
        &mut self,
        election: &Arc<str>,
        session: Session,
        token: FencingToken,
    ) -> Option<Withdrawal> {
        if !self.holds(election, session, token) || self.is_withdrawn(election, session) {
            return None;
        }
        let entry = self.entries.get_mut(election)?;
        self.withdrawals.insert((Arc::clone(election), session));
        Some(Withdrawal {
            election: Arc::clone(election),
            held_lease: entry.held_lease.clone(),
            was_announced: std::mem::replace(&mut entry.is_announced, true),
            awaits_resignation: entry.awaits_resignation.unwrap_or(true),
        })
    }

    /// Makes a later withdrawal wait for the application. Returns false if the sidecar does not hold
    /// the lease, or is already withdrawing it.
    pub fn await_resignation(
        &mut self,
        election: &Arc<str>,
        session: Session,
        token: FencingToken,
    ) -> bool {
        if !self.holds(election, session, token) || self.is_withdrawn(election, session) {
            return false;
        }
        if let Some(entry) = self.entries.get_mut(election) {
            entry.awaits_resignation = Some(true);
        }
        true
    }

    /// Lets a later withdrawal free the lease at once, unless [`Leases::await_resignation`] has promised to wait.
    pub fn waive_resignation(&mut self, election: &str, session: Session, token: FencingToken) {
        if self.holds(election, session, token)
            && let Some(entry) = self.entries.get_mut(election)
        {
            entry.awaits_resignation.get_or_insert(false);
        }
    }

    /// Whether the lease of a session is being withdrawn.
    #[must_use]
    pub fn is_withdrawn(&self, election: &Arc<str>, session: Session) -> bool {
        self.withdrawals.contains(&(Arc::clone(election), session))
    }

    /// Forgets a withdrawal, after its resignation was sent to the backend.
    pub fn end_withdrawal(&mut self, election: &Arc<str>, session: Session) {
        self.withdrawals.remove(&(Arc::clone(election), session));
    }

    /// Whether this lease was released here.
    #[must_use]
    pub fn has_resigned(&self, session: Session, token: FencingToken) -> bool {
        self.resigned_leases.contains(&(session, token))
    }

    /// Whether this sidecar held the lease and does not any longer, even if other members still show it.
    #[must_use]
    pub fn is_over(&self, session: Session, token: FencingToken) -> bool {
        self.has_resigned(session, token)
            || self.expired_leases.contains(&(session, token))
            || self.end_time((session, token)).is_some()
    }

    /// Ends a lease here, because the backend has ended it. Returns `None` if this sidecar does not hold it.
    pub fn end_lease(
        &mut self,
        now: Boottime,
        election: &str,
        session: Session,
        token: FencingToken,
    ) -> Option<Loss> {
        // A renewal with a wrong token does not end the lease with the right one.
        if !self.holds(election, session, token) {
            return None;
        }
        remember(&mut self.ended_leases, ((session, token), now));
        self.end(election)
    }

    /// Compares a lease with a view of its election. If the lease was resigned or taken over elsewhere,
    /// it ends here at once.
    ///
    /// The view may be older than the lease. So the lease is over only if the election has a higher
    /// token, or if this view is newer than one that has shown the lease.
    pub fn compare(
        &mut self,
        now: Boottime,
        election: &str,
        (session, token): (Session, FencingToken),
        view: &View,
    ) -> LeaseCheck {
        if !self.holds(election, session, token) {
            return LeaseCheck::Gone;
        }
        let Some(entry) = self.entries.get_mut(election) else {
            return LeaseCheck::Gone;
        };
        let version = view.version;
        let is_over = match &view.lease {
            Some(lease) if lease.session == session && lease.token == token => {
                entry.last_version = entry.last_version.max(Some(version));
                return LeaseCheck::Holds;
            }
            Some(lease) if lease.token > token => true,
            _ => entry.last_version.is_some_and(|last| version > last),
        };
        if is_over {
            return self
                .end_lease(now, election, session, token)
                .map_or(LeaseCheck::Gone, LeaseCheck::Over);
        }
        // Changes in one log entry share their version.
        let is_older = entry.last_version.is_some_and(|last| version < last);
        if is_older {
            LeaseCheck::Holds
        } else {
            LeaseCheck::Unsure
        }
    }

    /// Whether the sidecar holds exactly this lease, even if its deadline has passed.
    #[must_use]
    pub fn holds(&self, election: &str, session: Session, token: FencingToken) -> bool {
        self.token(election, session) == Some(token)
    }

    /// Time until the deadline of exactly this lease, if the sidecar holds it.
    #[must_use]
    pub fn valid_for(
        &self,
        now: Boottime,
        election: &str,
        session: Session,
        token: FencingToken,
    ) -> Option<Duration> {
        let entry = self.entries.get(election)?;
        let holds = self.holds(election, session, token);
        holds.then(|| entry.held_lease.valid_for(now))
    }

    /// Token of the lease that a session holds, even if its deadline has passed.
    #[must_use]
    pub fn token(&self, election: &str, session: Session) -> Option<FencingToken> {
        let lease = &self.entries.get(election)?.held_lease.lease;
        (lease.session == session).then_some(lease.token)
    }

    /// Returns the leases that end now, and those that will end within the margin and were not
    /// announced yet.
    pub fn expire(&mut self, now: Boottime, margin: Duration) -> Vec<Loss> {
        let mut losses = Vec::new();
        self.entries.retain(|election, entry| {
            let HeldLease { lease, deadline } = &entry.held_lease;
            let is_over = *deadline <= now;
            if is_over {
                remember(&mut self.expired_leases, (lease.session, lease.token));
            }
            if is_over || (!entry.is_announced && deadline.since(now) <= margin) {
                entry.is_announced = true;
                let election = Arc::clone(election);
                let held_lease = entry.held_lease.clone();
                losses.push(Loss {
                    election,
                    held_lease,
                    is_over,
                });
            }
            !is_over
        });
        losses
    }

    /// When [`Leases::expire`] must be called next.
    #[must_use]
    pub fn next_deadline(&self, margin: Duration) -> Option<Boottime> {
        let deadlines = self.entries.values().map(|entry| {
            let deadline = entry.held_lease.deadline;
            if entry.is_announced {
                deadline
            } else {
                deadline - margin
            }
        });
        deadlines.min()
    }

    /// All leases, including those past their deadline.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &HeldLease)> {
        self.entries
            .iter()
            .map(|(election, entry)| (election, &entry.held_lease))
    }

    /// Number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no lease.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// When this sidecar learned that the backend has ended a lease.
    fn end_time(&self, candidacy: (Session, FencingToken)) -> Option<Boottime> {
        let (_, time) = self
            .ended_leases
            .iter()
            .find(|(ended, _)| *ended == candidacy)?;
        Some(*time)
    }

    /// Removes the lease of an election, and returns it as a loss.
    fn end(&mut self, election: &str) -> Option<Loss> {
        let (election, entry) = self.entries.remove_entry(election)?;
        Some(Loss {
            election,
            held_lease: entry.held_lease,
            is_over: true,
        })
    }
}

/// Adds a candidacy. If the queue is full, the oldest one is forgotten.
fn remember<T>(candidacies: &mut VecDeque<T>, candidacy: T) {
    if candidacies.len() == CANDIDACIES_MAX {
        candidacies.pop_front();
    }
    candidacies.push_back(candidacy);
}
