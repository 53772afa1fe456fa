//! The state of requests that are in progress. These types know neither clients nor connections.

pub(crate) mod continuity;
pub(crate) mod cursor;
pub(crate) mod fragments;
pub(crate) mod ownership;
pub(crate) mod passthrough;
pub(crate) mod redirects;
pub(crate) mod replay_buffer;
pub(crate) mod replica_reads;
pub(crate) mod request;
pub(crate) mod scanner;
pub(crate) mod split;
pub(crate) mod subscriber;
pub(crate) mod transaction;
