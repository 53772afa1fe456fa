//! What the image does, seen from outside.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]

mod answers;
mod contract;
mod harness;
mod load;
mod management;
mod mergers;
mod merging;
mod offered;
mod operation;
mod peers;
mod policies;
mod readme;
mod tls;
mod urls;
