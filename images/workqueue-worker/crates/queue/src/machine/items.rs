//! Items and leases: moves each item through its states, and lets one worker at a time finish it.
//!
//! # Invariants
//!
//! - An item is in exactly one state. Only [`state`] changes it, together with the index and the counts of its stage.
//! - An item has a lease exactly while its state is `Leased`. Renewals are kept in memory only, so all leases begin
//!   again after a restart.
//! - Each lease of an id has a higher `epoch` than the one before, even if the item was removed in between. Heartbeats
//!   and reports count only with the current epoch, so a worker that has lost its lease cannot finish the item.
//! - The outputs of an item and the items that follow from them are saved in one transaction.
//! - The id of a follower depends only on the route that its file took, so a repeated delivery adds no item.
//!
//! An item passes [`flow`], [`schedule`], [`claim`], [`heartbeat`] and [`report`], in this order.

mod cancel;
pub(super) mod causes;
pub(super) mod claim;
pub(super) mod fleet;
mod flow;
mod followers;
mod heartbeat;
pub(super) mod leases;
mod report;
pub(super) mod routing;
mod schedule;
mod select;
mod state;
