//! The handlers of Redis commands. [`dispatch`] chooses the handler of a request.

pub(crate) mod admission;
pub(crate) mod blocking;
pub(crate) mod busy_slots;
pub(crate) mod command_discovery;
pub(crate) mod continuity;
pub(crate) mod dispatch;
pub(crate) mod keyless;
pub(crate) mod local;
pub(crate) mod multi_key;
pub(crate) mod redirects;
mod replica_reads;
pub(crate) mod resend;
pub(crate) mod scan;
pub(crate) mod split_transaction;
pub(crate) mod subscriptions;
pub(crate) mod transaction;
pub(crate) mod watch;
