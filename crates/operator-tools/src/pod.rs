//! Shows all our processes that share a network namespace, as those of a pod do.
//!
//! `announcement` finds them, `overview` collects their levels and findings, and `view` shows the web UI of one of them
//! read-only. `memory` and `members` remember the processes that have crashed, and `roster` lists both kinds. `crashes`
//! reports a crash loop, and `launch` tells services from one-off commands.
//!
//! Every program in the pod can announce itself, so neither an announcement nor a response is trusted.

mod announcement;
pub mod crashes;
mod launch;
mod members;
pub mod memory;
pub(crate) mod overview;
mod roster;
pub(crate) mod view;

pub use announcement::announce;
pub use members::Member;
pub use roster::{EXPECTED, Roster, missing};
