//! Black-box tests of the binary.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]

mod access;
mod behaviour;
mod blobs;
mod certificates;
mod commands;
mod config_errors;
mod contract;
mod credentials;
mod default_outputs;
mod directory;
mod each_flags;
mod fleet;
mod full_disk;
mod harness;
mod huge_pages;
mod inputs;
mod interrupt;
mod lines;
mod lost_blobs;
mod make;
mod management;
mod memory;
mod modes;
mod neighbours;
mod networks;
mod notify;
mod operation;
mod page;
mod pipeline;
mod pod;
mod readme;
mod refusals;
mod released;
mod repeated_calls;
mod reruns;
mod restored_copies;
mod scale;
mod shared;
mod sheets;
mod small_disks;
mod submissions;
mod tokens;
#[cfg(feature = "old-binary")]
mod upgrade;
mod uploads;
mod verdict;
mod waiting;
mod watching;
mod whole_results;
