//! Versions and reruns: makes a repeated call equal a run from scratch, with as few commands as possible.
//!
//! An *input* is a file, object or row. Each *version* of it is a submitted item with its own id. That item and all
//! its followers are a *family*.
//!
//! # Invariants
//!
//! - The version that was submitted last is the current one, even if the queue knew its id before ([`current`]).
//! - A finished item runs again only if a request names it or its input. An edit of the pipeline or an overwritten
//!   output only makes the result stale, and [`known`] reports that.
//! - A result is reused only if its command, its `deps` and its input files are the same, its published files were not
//!   overwritten, and no call has invalidated it ([`reuse`], [`versions`]).
//! - Before an item restarts, all that was made from its results is withdrawn ([`withdraw`]). Published files stay
//!   on the disk, and [`obsolete`] lists those that the rerun has not written again.
//! - A `reduce` cannot fire while a request is replaying its inputs ([`replay`]).
//! - A later call overtakes each submission that has one of its inputs, even if that item has expired
//!   ([`expired_sources`]).
//! - An input that is remembered beyond its items is reported as stale in the same cases as before ([`expired_inputs`]).
//! - Losing the [`cache`] costs time, but changes no result.

mod adoption;
pub(super) mod cache;
mod current;
pub(super) mod expired_inputs;
pub(super) mod expired_sources;
pub(super) mod inheritance;
pub(super) mod known;
pub(super) mod obsolete;
pub(super) mod old_versions;
mod replay;
pub(super) mod requeue;
mod reroute;
mod reuse;
pub(super) mod submitting;
pub(super) mod superseded;
pub(super) mod versions;
mod withdraw;
