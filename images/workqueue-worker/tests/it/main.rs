//! What the image does, seen from outside.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]

mod blobs;
mod certificates;
mod commands;
mod contract;
mod folder;
mod full_disk;
mod harness;
mod management;
mod memory;
mod modes;
mod notify;
mod offered;
mod operation;
mod page;
mod pipeline;
mod readme;
mod released;
mod scale;
mod shared;
mod submissions;
mod uploads;
mod waiting;
