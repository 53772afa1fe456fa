//! Checks rules that must hold at any time: one lease for each version, growing tokens, one leader for each term, and
//! equal tables and voters at equal positions of the log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{anyhow, bail};

use super::clock::SimTime;
use super::history::{GrantedLease, Holder};
use crate::election::{Lease, Session, Table};
use crate::replica::Status;
use crate::{FencingToken, MemberId};

/// Everything that the replicas have shown so far.
#[derive(Debug, Default)]
pub(super) struct InvariantChecker {
    /// The lease of an election at each version, after the whole log entry.
    leases: BTreeMap<(usize, u64), Option<Holder>>,
    /// The lowest and the highest token of each log entry.
    tokens: BTreeMap<u64, (FencingToken, FencingToken)>,
    /// The session to which each token belongs.
    owners: BTreeMap<FencingToken, Session>,
    /// The hash of the table at each log index.
    tables: HashMap<u64, u64>,
    /// The voters at each log index.
    voters: HashMap<u64, BTreeSet<MemberId>>,
    /// The Raft leader of each term.
    leaders: HashMap<u64, MemberId>,
}

// === impl InvariantChecker ===

impl InvariantChecker {
    /// Checks a granted lease. Returns it when it is seen for the first time.
    pub(super) fn grant(
        &mut self,
        now: SimTime,
        election: usize,
        version: u64,
        lease: &Lease,
    ) -> anyhow::Result<Option<GrantedLease>> {
        let session = lease.session;
        let token = lease.token;
        match self.owners.insert(token, session) {
            Some(owner) if owner == session => return Ok(None),
            Some(owner) => bail!("two sessions have token {token}: {owner:?} and {session:?}"),
            None => {}
        }
        let range = self.tokens.entry(version).or_insert((token, token));
        *range = (range.0.min(token), range.1.max(token));
        let below = self.tokens.range(..version).next_back();
        let above = self.tokens.range(version + 1..).next();
        if below.is_some_and(|(_, range)| range.1 >= token)
            || above.is_some_and(|(_, range)| range.0 <= token)
        {
            bail!(
                "token {token} at {version} is out of order: {:?}",
                self.tokens
            );
        }
        Ok(Some(GrantedLease {
            election,
            token,
            ttl: lease.ttl,
            seen: now,
        }))
    }

    /// Checks the state of an election after a log entry.
    pub(super) fn check_lease(
        &mut self,
        election: usize,
        version: u64,
        held: Option<Holder>,
    ) -> anyhow::Result<()> {
        let known = *self.leases.entry((election, version)).or_insert(held);
        if known == held {
            return Ok(());
        }
        Err(anyhow!(
            "election {election} at {version} is {held:?} here, {known:?} elsewhere"
        ))
    }

    /// Checks that a member belongs to the same group as all others.
    pub(super) fn check_group(&mut self, id: MemberId, status: &Status) -> anyhow::Result<()> {
        if status.leads && *self.leaders.entry(status.term).or_insert(id) != id {
            bail!("two groups: term {} has two leaders", status.term);
        }
        let voters: BTreeSet<MemberId> = status.voters.iter().copied().collect();
        let known = self
            .voters
            .entry(status.applied)
            .or_insert_with(|| voters.clone());
        if *known != voters {
            bail!("two groups: {known:?} vote elsewhere, and here {status:?}");
        }
        Ok(())
    }

    /// Checks the table of a replica at a log index.
    pub(super) fn table(&mut self, applied: u64, table: &Table) -> anyhow::Result<()> {
        let mut hasher = DefaultHasher::new();
        table.to_bytes().hash(&mut hasher);
        let hash = hasher.finish();
        if *self.tables.entry(applied).or_insert(hash) == hash {
            return Ok(());
        }
        Err(anyhow!("two tables at index {applied}; one is {table:#?}"))
    }

    /// The lowest and the highest token of the simulation.
    pub(super) fn tokens(&self) -> (FencingToken, FencingToken) {
        let first = self.owners.keys().next().copied();
        let last = self.owners.keys().next_back().copied();
        (
            first.unwrap_or(FencingToken::UNSET),
            last.unwrap_or(FencingToken::UNSET),
        )
    }
}
