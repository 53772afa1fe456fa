//! The table of leases, and when each session was last renewed. Time is an argument.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use raft_leases::election::{Command, Outcome, Table};
use raft_leases::{Boottime, FencingToken};
use tokio::sync::watch;

use crate::backend::{Lease, Session, View};

#[cfg(test)]
mod tests;

/// Maximum number of watched elections. Beyond it, those without watchers are forgotten.
const WATCHED_MAX: usize = 1024;

/// The state of the backend.
pub(super) struct Core {
    table: Table,
    /// Index of the last command. There is no log.
    index: u64,
    renewals: BTreeMap<(Arc<str>, Session), Renewal>,
    /// Number of futures that wait for a session. There are several if a request was sent twice.
    waiting: HashMap<Session, usize>,
    watchers: BTreeMap<Arc<str>, watch::Sender<View>>,
}

/// The last renewal of a holder or of a waiting candidate.
#[derive(Clone, Copy, Debug)]
struct Renewal {
    /// Token of the lease, or 0 for a waiting candidate.
    token: FencingToken,
    sequence: u64,
    /// When the lease or the place in the queue ends without another renewal.
    until: Boottime,
}

// === impl Core ===

impl Core {
    pub(super) fn new(token_base: FencingToken) -> Self {
        let mut table = Table::default();
        table.apply(0, Command::Init { token_base }, &mut Vec::new());
        Self {
            table,
            index: 0,
            renewals: BTreeMap::new(),
            waiting: HashMap::new(),
            watchers: BTreeMap::new(),
        }
    }

    /// Carries out a command, after ending what has expired before it.
    pub(super) fn apply(&mut self, now: Boottime, command: Command) -> Outcome {
        self.expire(now);
        self.carry_out(now, command)
    }

    /// Ends leases and places in the queue that have expired.
    pub(super) fn expire(&mut self, now: Boottime) {
        // Sessions expire in the order of their times, because a candidate whose place ends later may still get
        // a lease that ends now.
        let next_expired = |renewals: &BTreeMap<(Arc<str>, Session), Renewal>| {
            let (key, renewal) = renewals.iter().min_by_key(|(_, renewal)| renewal.until)?;
            (renewal.until <= now).then(|| (key.clone(), *renewal))
        };
        while let Some(((election, session), renewal)) = next_expired(&self.renewals) {
            let command = Command::Expire {
                election,
                session,
                token: renewal.token,
                sequence: renewal.sequence,
            };
            self.carry_out(now, command);
        }
    }

    /// When [`Core::expire`] must be called next.
    pub(super) fn next_expiry(&self) -> Option<Boottime> {
        self.renewals.values().map(|renewal| renewal.until).min()
    }

    /// When a lease ends if it is not renewed.
    pub(super) fn ends(&self, lease: &Lease) -> Option<Boottime> {
        self.renewals
            .iter()
            .filter(|((_, session), _)| *session == lease.session)
            .find(|(_, renewal)| renewal.token == lease.token)
            .map(|(_, renewal)| renewal.until)
    }

    pub(super) fn lease(&self, election: &str) -> Option<Lease> {
        self.table.lease(election)
    }

    pub(super) fn is_waiting(&self, election: &str, holder: &str) -> bool {
        self.table.is_waiting(election, holder)
    }

    pub(super) fn token_highest(&self, election: &str) -> FencingToken {
        self.table
            .lease(election)
            .map_or(self.table.token_last(), |lease| lease.token)
    }

    pub(super) fn applied(&self) -> u64 {
        self.index
    }

    pub(super) fn view(&self, election: &str, now: Boottime) -> View {
        let version = self.table.version(election);
        View {
            lease: self.table.lease(election),
            version,
            observed: now,
        }
    }

    pub(super) fn views(&self, now: Boottime) -> Vec<(Arc<str>, View)> {
        self.table
            .elections()
            .map(|(name, _)| name)
            .map(|name| (Arc::clone(name), self.view(name, now)))
            .collect()
    }

    pub(super) fn subscribe(
        &mut self,
        election: &Arc<str>,
        now: Boottime,
    ) -> watch::Receiver<View> {
        if self.watchers.len() >= WATCHED_MAX {
            self.watchers
                .retain(|_, sender| sender.receiver_count() > 0);
        }
        let view = self.view(election, now);
        let sender = self.watchers.entry(Arc::clone(election));
        sender
            .or_insert_with(|| watch::Sender::new(view))
            .subscribe()
    }

    /// Counts one more future that waits for a session.
    pub(super) fn enter(&mut self, session: Session) {
        *self.waiting.entry(session).or_default() += 1;
    }

    /// Counts one future less that waits for a session. Returns true if it was the last one.
    pub(super) fn leave(&mut self, session: Session) -> bool {
        let Some(count) = self.waiting.get_mut(&session) else {
            return true;
        };
        *count -= 1;
        let is_last = *count == 0;
        if is_last {
            self.waiting.remove(&session);
        }
        is_last
    }

    fn carry_out(&mut self, now: Boottime, command: Command) -> Outcome {
        self.index += 1;
        let Some(election) = election_of(&command) else {
            return Outcome::Done;
        };
        let mut changes = Vec::new();
        let outcome = self.table.apply(self.index, command, &mut changes);
        self.update_renewals(now, &election);
        for change in changes {
            if let Some(sender) = self.watchers.get(&change.election) {
                sender.send_replace(View {
                    lease: change.lease,
                    version: change.version,
                    observed: now,
                });
            }
        }
        outcome
    }

    /// Stores when the sessions of an election were renewed. Sessions whose number of renewals has not changed
    /// keep their time.
    fn update_renewals(&mut self, now: Boottime, name: &Arc<str>) {
        let from = (Arc::clone(name), Session(0));
        let to = (Arc::clone(name), Session(u64::MAX));
        let previous_renewals: HashMap<Session, Renewal> = self
            .renewals
            .extract_if(from..=to, |_, _| true)
            .map(|((_, session), renewal)| (session, renewal))
            .collect();

        let Some(election) = self.table.election(name) else {
            return;
        };
        for live in election.sessions() {
            let unchanged = previous_renewals
                .get(&live.session)
                .copied()
                .filter(|previous| {
                    previous.token == live.token && previous.sequence == live.sequence
                });
            let renewal = unchanged.unwrap_or(Renewal {
                token: live.token,
                sequence: live.sequence,
                until: now + live.ttl,
            });
            self.renewals
                .insert((Arc::clone(name), live.session), renewal);
        }
    }
}

/// The election that a command concerns.
fn election_of(command: &Command) -> Option<Arc<str>> {
    match command {
        Command::Init { .. } => None,
        Command::Acquire(acquire) => Some(Arc::clone(&acquire.election)),
        Command::Renew { election, .. }
        | Command::Resign { election, .. }
        | Command::Expire { election, .. } => Some(Arc::clone(election)),
    }
}
