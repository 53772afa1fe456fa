//! Measures on this member's clock when each session was last renewed, and finds expired leases.
//!
//! These times are not replicated. Every member counts from the moment at which it applies a
//! renewal. The holder has sent the renewal before that, so its own deadline is always earlier.
//! Since all members count, a new leader of the group does not start over.
//!
//! A grant to a waiting candidate is not a renewal, because that candidate may be dead. Its lease
//! counts from its last renewal in the queue, as the deadline that it is told does.

use std::collections::HashMap;
use std::time::Duration;

use crate::Boottime;
use crate::election::{Command, Session, Table};

/// Whether this member proposes to end sessions that have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnExpiry {
    /// Returns the commands that end them.
    Propose,
    /// Nothing, because this member may not end sessions now.
    Ignore,
}

/// When each session was last renewed, on this member's own clock, and which sessions are about to
/// expire.
#[derive(Default)]
pub(super) struct LeaseClock {
    last_renewals: HashMap<Session, Boottime>,
    /// Expirations that were proposed and are not applied yet, with the number of renewals and the time of the
    /// proposal.
    proposals: HashMap<Session, (u64, Boottime)>,
    /// When the first session would expire, as of the last call of [`LeaseClock::find_expired`].
    next_expiry: Option<Boottime>,
}

// === impl LeaseClock ===

impl LeaseClock {
    /// Stores that a session was renewed.
    pub(super) fn renew(&mut self, session: Session, now: Boottime) {
        self.last_renewals.insert(session, now);
    }

    /// When a session was last renewed.
    pub(super) fn last_renewal(&self, session: Session) -> Option<Boottime> {
        self.last_renewals.get(&session).copied()
    }

    /// When a session may have expired.
    pub(super) fn next_expiry(&self) -> Boottime {
        self.next_expiry.unwrap_or(Boottime(Duration::MAX))
    }

    /// Forgets all times, after a restart or a snapshot. A snapshot does not say which sessions were
    /// renewed recently.
    pub(super) fn reset(&mut self) {
        self.last_renewals.clear();
        self.proposals.clear();
    }

    /// Checks all sessions. With [`OnExpiry::Propose`], returns the commands that end expired ones. The time to
    /// live of an unknown session begins now.
    pub(super) fn find_expired(
        &mut self,
        table: &Table,
        now: Boottime,
        on_expiry: OnExpiry,
        repeat_after: Duration,
    ) -> Vec<Command> {
        let mut expirations = Vec::new();
        let mut session_count = 0;
        self.next_expiry = None;
        for (name, election) in table.elections() {
            for live in election.sessions() {
                let session = live.session;
                session_count += 1;
                let last_renewal = *self.last_renewals.entry(session).or_insert(now);
                self.next_expiry = Some(self.next_expiry().min(last_renewal + live.ttl));
                if on_expiry == OnExpiry::Propose
                    && now.since(last_renewal) >= live.ttl
                    && self.may_expire(session, live.sequence, now, repeat_after)
                {
                    let election = std::sync::Arc::clone(name);
                    expirations.push(Command::Expire {
                        election,
                        session,
                        token: live.token,
                        sequence: live.sequence,
                    });
                }
            }
        }
        self.prune(table, session_count);
        expirations
    }

    /// Whether an expiration must be proposed. An earlier proposal for the same state may still be in progress.
    fn may_expire(
        &mut self,
        session: Session,
        sequence: u64,
        now: Boottime,
        repeat_after: Duration,
    ) -> bool {
        if let Some(&(proposed_sequence, proposed_at)) = self.proposals.get(&session)
            && proposed_sequence == sequence
            && now.since(proposed_at) < repeat_after
        {
            return false;
        }
        self.proposals.insert(session, (sequence, now));
        true
    }

    /// Forgets ended sessions once they are the majority.
    fn prune(&mut self, table: &Table, session_count: usize) {
        let entries_max = 2 * session_count + 64;
        if self.last_renewals.len() <= entries_max && self.proposals.len() <= entries_max {
            return;
        }
        let sessions: std::collections::HashSet<Session> = table
            .elections()
            .flat_map(|(_, election)| election.sessions())
            .map(|live| live.session)
            .collect();
        self.last_renewals
            .retain(|session, _| sessions.contains(session));
        self.proposals
            .retain(|session, _| sessions.contains(session));
    }
}
