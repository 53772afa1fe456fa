//! Leases with fencing tokens in a group of members, replicated by Raft.
//!
//! The group keeps a table of elections with their leases and waiting candidates. Every member
//! computes the same table from the log ([`election`]). The type of a member is
//! [`replica::Replica`]. It uses no clock, network or disk, so a simulation can move many members
//! through every kind of failure.
//!
//! Reading order: [`election`], [`replica`], `membership`, [`pods`], [`bootstrap`] and [`recovery`] (who belongs to
//! the group), [`store`] (the state that must survive a crash), [`wire`] and [`codec`] (the encoding of
//! messages and stored data). Threads, sockets and clocks belong to the caller.

pub mod election;
pub mod replica;
mod status;

pub mod bootstrap;
pub mod generation;
mod membership;
pub mod pods;
pub mod recovery;

pub mod store;

pub mod codec;
pub mod wire;

#[cfg(any(test, feature = "simulation"))]
pub mod fuzzing;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;

mod clock;
mod ids;

pub use clock::{AtomicBoottime, Boottime, token_base};
pub use ids::{ElectionDigest, FencingToken, MemberId};
