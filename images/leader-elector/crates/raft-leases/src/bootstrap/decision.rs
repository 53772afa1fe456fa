//! Decides whether a member with an empty disk bootstraps a group or joins an existing one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Founder, Group, GroupId, Hello, KnownPeers};
use crate::Boottime;

/// The next step of a member that belongs to no group yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Wait, and decide again later.
    Wait(WaitReason),
    /// Create this group, because all founders have found each other.
    Found(Group),
    /// Take part in this group. Another founder has created it, and this member is one of its founders.
    Adopt(Group),
    /// Send a join request to this existing group.
    Join(Group),
}

/// Tells the operator why a member can neither bootstrap nor join a group yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitReason(pub &'static str);

/// The state of a member that belongs to no group yet.
#[derive(Debug)]
pub struct Bootstrap {
    /// How long the founders must agree without a break.
    delay: Duration,
    /// The group that all its founders propose, and since when they do.
    agreement: Option<(GroupId, Boottime)>,
}

// === impl Bootstrap ===

impl Bootstrap {
    /// `delay` is [`super::fencing_delay`], or zero to ignore the leases of a previous group.
    #[must_use]
    pub fn new(delay: Duration) -> Self {
        Self {
            delay,
            agreement: None,
        }
    }

    /// Decides the next step, and updates the proposal in `own`, which the caller must send to the other members.
    pub fn decide(&mut self, now: Boottime, own: &mut Hello, known: &KnownPeers) -> Decision {
        let previous_agreement = self.agreement.take();
        own.fencing.proposal = GroupId::NONE;
        if let Some(decision) = existing_group(own, known) {
            return decision;
        }
        let group = match new_group(own, known) {
            Ok(group) => group,
            Err(reason) => return Decision::Wait(reason),
        };

        own.fencing.proposal = group.id;
        let mut founders = known.others(own).filter(|it| group.has_founder(it.id));
        if !founders.all(|it| it.proposal() == group.id) {
            return Decision::Wait(WaitReason(
                "the seed members do not all list and reach each other yet",
            ));
        }

        let since = match previous_agreement {
            Some((id, since)) if id == group.id => since,
            _ => now,
        };
        if now.since(since) < self.delay {
            self.agreement = Some((group.id, since));
            return Decision::Wait(WaitReason(
                "the seed members are waiting until the leases of any previous group have expired",
            ));
        }
        Decision::Found(group)
    }
}

/// The group of this member and all listed ones, or the reason why they cannot bootstrap it.
fn new_group(own: &Hello, known: &KnownPeers) -> Result<Group, WaitReason> {
    let founders: Vec<&Hello> = known
        .others(own)
        .filter(|it| known.listed.contains(&it.id))
        .chain([own])
        .collect();
    let names: BTreeSet<_> = founders.iter().map(|hello| &hello.name).collect();

    if own.expected == 0 {
        Err(WaitReason(
            "no group exists yet, and this member may join one but not bootstrap it",
        ))
    } else if names.len() < founders.len() {
        Err(WaitReason("two members have the same name"))
    } else if founders.iter().any(|hello| hello.expected != own.expected) {
        Err(WaitReason(
            "the members are configured with different values of --expect",
        ))
    } else if founders.len() < usize::from(own.expected) {
        Err(WaitReason(
            "too few members are reachable to bootstrap the group",
        ))
    } else if founders.len() > super::FOUNDERS_MAX {
        Err(WaitReason(
            "more than 99 members are reachable, which is too many to bootstrap a group",
        ))
    } else if !known.unreachable.is_empty() {
        Err(WaitReason("one of the configured members is unreachable"))
    } else if founders.iter().all(|hello| hello.witness) {
        Err(WaitReason(
            "all members are witnesses, and a group needs at least one other member",
        ))
    } else {
        Ok(Group::of(founders.into_iter().map(Founder::from).collect()))
    }
}

/// Decides about the groups of other members. Returns `None` if no seed has a group and no group grants leases.
fn existing_group(own: &Hello, known: &KnownPeers) -> Option<Decision> {
    let mut groups: BTreeMap<GroupId, (&Group, Vec<&Hello>)> = BTreeMap::new();
    for hello in known.others(own) {
        if let Some(group) = &hello.group
            && (known.is_seed(hello.id) || hello.may_grant())
        {
            let (_, members) = groups.entry(group.id).or_insert((group, Vec::new()));
            members.push(hello);
        }
    }

    let is_granting = |members: &[&Hello]| members.iter().any(|hello| hello.may_grant());
    let (group, members) = groups.values().max_by_key(|(group, members)| {
        let is_founder = group.has_founder(own.id);
        (is_granting(members), is_founder, members.len())
    })?;

    let group = (*group).clone();
    Some(if group.has_founder(own.id) {
        Decision::Adopt(group)
    } else if is_granting(members) {
        Decision::Join(group)
    } else if groups.len() > 1 {
        Decision::Wait(WaitReason("the other members belong to different groups"))
    } else {
        // The last members of a group that is ending must not bind their successors, which could never be admitted.
        Decision::Wait(WaitReason(
            "the existing group has no majority, so it cannot admit this member",
        ))
    })
}

// === impl Founder ===

impl From<&Hello> for Founder {
    fn from(hello: &Hello) -> Self {
        Self {
            id: hello.id,
            name: hello.name.clone(),
            witness: hello.witness,
        }
    }
}
