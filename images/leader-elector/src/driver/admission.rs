//! Keeps a member alone if it has no authentication, and the user has not accepted that with `--insecure-peers`.

use raft_leases::wire::Frame;
use tracing::warn;

use super::Driver;

/// Why such a member stays alone, and what changes that.
pub(crate) const REFUSAL: &str =
    "this member is alone and does not authenticate others, so it admits no second one";
pub(crate) const REMEDY: &str = "restart all members with the same --peer-secret-file, with certificates, or with --insecure-peers";

pub(crate) fn warn_of_missing_authentication() {
    warn!(
        "members are not authenticated: every process that reaches the peer port can join the group; set \
         --peer-secret-file to prevent this"
    );
}

impl Driver {
    /// Admits no other member, unless the group already has one.
    pub fn stay_alone(&mut self) {
        self.shared.set_stays_alone(true);
    }

    /// Lifts [`Driver::stay_alone`] in a group that has grown. It stays lifted when members leave, because replacing
    /// them or recovering the group can leave this member alone for a while.
    pub(super) fn update_admission(&mut self) {
        if self.shared.stays_alone()
            && let Some(replica) = &self.replica
            && replica.status().members.len() > 1
        {
            self.shared.set_stays_alone(false);
            warn_of_missing_authentication();
        }
    }

    /// Raft's own messages always pass, so that a member with a new disk can return to its grown group.
    pub(super) fn admits(&self, frame: &Frame) -> bool {
        !self.shared.stays_alone() || matches!(frame, Frame::Raft(_))
    }
}
