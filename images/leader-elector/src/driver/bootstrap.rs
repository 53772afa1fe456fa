//! Makes a member of a group out of a process with an empty data directory.

use std::sync::Arc;

use anyhow::{Context, ensure};
use raft_leases::bootstrap::{Decision, Identity};
use raft_leases::recovery::Recovery;
use raft_leases::replica::Replica;
use raft_leases::store::Store;
use raft_leases::{Boottime, MemberId, token_base};
use tracing::{info, warn};

use super::{Driver, Phase};

/// Returns the identity of this member. An empty store gets a new one.
///
/// # Errors
/// The store cannot be used, or belongs to a member with another name.
pub fn identity(store: &mut dyn Store, name: &Arc<str>) -> anyhow::Result<Identity> {
    if let Some(identity) = store.identity()? {
        ensure!(
            identity.name == *name,
            "the data directory belongs to the member {0}, but this member is called {name}; set --id \
             {0}, or choose another --data-dir",
            identity.name,
        );
        return Ok(identity);
    }
    // The id 0 stands for a missing member.
    let id = random()?.max(1);
    let identity = Identity {
        id: MemberId(id),
        name: Arc::clone(name),
        group: None,
    };
    store.set_identity(&identity)?;
    Ok(identity)
}

/// Returns a random number that is hard to guess.
///
/// # Errors
/// The system has no random numbers.
pub fn random() -> anyhow::Result<u64> {
    getrandom::u64().context("getting random bytes from the kernel (getrandom) failed")
}

impl Driver {
    /// Lets a member without a group bootstrap or join one, if it can.
    pub(super) fn find_group(&mut self) -> anyhow::Result<()> {
        if self.replica.is_some() {
            return Ok(());
        }
        let decision = self
            .bootstrap
            .decide(Boottime::now(), &mut self.hello, &self.known);
        let group = match decision {
            Decision::Wait(reason) => {
                self.send_hello();
                if self.shared.set_phase(Phase::Waiting(reason)) {
                    info!(
                        reason = reason.0,
                        answering = self.known.hellos.len(),
                        unanswered = self.known.unreachable.len(),
                        unreachable = self.known.unreachable.join(" "),
                        "this member belongs to no group yet; waiting for the other members"
                    );
                }
                return Ok(());
            }
            Decision::Found(group) => {
                info!(
                    founders = group.founders.len(),
                    group = %group.id,
                    "creating a new group with the other members"
                );
                group
            }
            Decision::Adopt(group) => {
                info!(
                    founders = group.founders.len(),
                    group = %group.id,
                    "taking part in the new group that another member has created"
                );
                group
            }
            Decision::Join(group) => {
                info!(group = %group.id, "joining an existing group as a new member");
                group
            }
        };
        self.identity.group = Some(group);
        self.store
            .set_identity(&self.identity)
            .context("saving the membership in the data directory failed")?;
        self.start()
    }

    /// Starts the replica, if this member has a group.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let Some(group) = self.identity.group.clone() else {
            return Ok(());
        };
        self.hello.group = Some(group.clone());
        // A previous group may have been bootstrapped after the start of this process.
        self.options.token_base = token_base();
        let saved_state = self
            .store
            .load()
            .context("loading the state of the group from the data directory failed")?;
        let now = Boottime::now();
        let mut replica = Replica::new(self.options.clone(), &group, saved_state, now)?;
        // The generation must be known before the first frame arrives.
        self.recovery = Recovery::default();
        let status = replica.status();
        self.recovery
            .update(now, &mut self.hello, &self.known, &status, &mut replica);
        self.send_hello();

        self.shared.publish_table(replica.table());
        self.shared.set_group(&group);
        self.replica = Some(replica);
        Ok(())
    }

    /// Starts again as the only member of the group, with the state of this member.
    pub(super) fn go_on_alone(&mut self) -> anyhow::Result<()> {
        let (Some(replica), Some(group)) = (&self.replica, &self.identity.group) else {
            return Ok(());
        };
        warn!(
            applied = replica.status().applied,
            "recovering as requested: this member continues alone, and the others rejoin when they return"
        );
        self.store
            .save(&replica.recovered_state(group, token_base()))
            .context("saving the recovered state in the data directory failed")?;
        // The closed channels tell the callers that the results are unknown.
        self.commands.clear();
        self.reads.clear();
        self.options.seed = random()?;
        self.start()?;
        self.publish_status();
        Ok(())
    }
}
