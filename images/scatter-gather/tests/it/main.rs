//! What the image does, seen from outside.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]

mod behaviour;
mod config_errors;
mod contract;
mod degraded;
mod harness;
mod hosts;
mod ipv6;
mod keep;
mod load;
mod management;
mod memory;
mod mergers;
mod merging;
mod mounted;
mod networks;
mod operation;
mod outcomes;
mod peers;
mod policies;
mod readme;
mod real_shards;
mod responses;
mod rollout;
mod shape;
mod short_form;
mod sql;
mod status;
mod tls;
mod urls;
mod verdict;
