//! Members of requests that the first release refuses.
//!
//! The first release answers an unknown JSON member with a plain 400, and names it only in a text that cannot change
//! any more, and all later releases accept these members.

/// A member that a client leaves out for a queue of the first release.
#[derive(Clone, Copy)]
pub(crate) enum LaterMember {
    /// `remember` of a submitted item.
    Remember,
    /// `usage` of a report.
    Usage,
}

impl LaterMember {
    /// Whether a queue has refused a request because it does not know this member.
    pub(crate) fn has_caused(self, refusal: &str) -> bool {
        refusal.contains(match self {
            Self::Remember => "unknown field `remember`",
            Self::Usage => "`usage`",
        })
    }
}
