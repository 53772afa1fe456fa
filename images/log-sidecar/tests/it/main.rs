//! Black-box tests of the log-sidecar binary.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]
#![expect(
    clippy::print_stdout,
    reason = "a log is shown if the test fails for it"
)]

mod behaviour;
mod config_errors;
mod harness;
mod layouts;

mod batches;
mod commands;
mod compressed;
mod crashes;
mod defaults;
mod described;
mod descriptors;
mod environment;
mod fuse;
mod in_place;
mod lifecycle;
mod management;
mod networks;
mod old_archive;
mod outages;
mod pods;
mod pruning;
mod reading;
mod readme;
mod refusals;
mod released;
mod reports;
mod rollers;
mod rotation;
mod searching;
mod selection;
mod short_form;
mod starvation;
mod stores;
mod untimed;
mod verdict;
mod windows;
