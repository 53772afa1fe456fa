//! Tests container-init from outside, with the built binary.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on should stop there"
)]
mod after_exit;
mod behaviour;
mod differences;
mod exit_codes;
mod flags;
mod forward_udp;
mod health;
mod hooks;
mod inits;
mod large_state;
mod limits;
mod logs;
mod logs_dir;
mod management;
mod metrics;
mod networks;
mod orphans;
mod other_users;
mod pause;
mod pod;
mod pod_crashes;
mod pod_overview;
mod readme;
mod recipes;
mod released;
mod replaced;
mod required_state;
mod restart;
mod send_signal;
mod servers;
mod sidecar;
mod signals;
mod state;
mod stop;
mod stop_by_engine;
mod terminal;
mod threads;
mod verdict;
mod wrapped;
