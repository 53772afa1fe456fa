//! The other members, as one member knows them from its connections and its peer list.

use std::collections::{BTreeMap, BTreeSet};

use super::Hello;
use crate::MemberId;

/// The connected members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownPeers {
    /// The hellos of the members, by id.
    pub hellos: BTreeMap<MemberId, Hello>,
    /// Ids of the connected members that the peer list has by address or by name. May include this member.
    pub listed: BTreeSet<MemberId>,
    /// Whether the peer list gets every member, sooner or later. A template or a file may name only some.
    pub lists_everyone: bool,
    /// The known addresses at which no member is reachable.
    pub unreachable: Vec<String>,
    /// For each of those addresses that DNS still knows: the member that was last reached there, if any.
    pub silent: Vec<Option<MemberId>>,
    /// Number of addresses at which the last attempt to connect failed in the authentication.
    pub refusing: usize,
}

impl KnownPeers {
    /// Whether no group can be bootstrapped without this member.
    #[must_use]
    pub fn is_seed(&self, id: MemberId) -> bool {
        self.lists_everyone || self.listed.contains(&id)
    }

    /// The connected members of the group of `own`, including `own`.
    pub fn group_members<'a>(&'a self, own: &'a Hello) -> impl Iterator<Item = &'a Hello> {
        self.others(own)
            .filter(|hello| hello.group_id() == own.group_id())
            .chain([own])
    }

    /// The connected members of other groups.
    pub fn rivals<'a>(&'a self, own: &'a Hello) -> impl Iterator<Item = &'a Hello> {
        self.others(own).filter(|hello| hello.is_rival_of(own))
    }

    pub(super) fn others<'a>(&'a self, own: &'a Hello) -> impl Iterator<Item = &'a Hello> {
        self.hellos.values().filter(|hello| hello.id != own.id)
    }
}
