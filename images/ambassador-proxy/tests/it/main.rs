//! Tests the built binary. Where it must behave as nutcracker, the real nutcracker runs beside it.

#![expect(
    clippy::print_stdout,
    reason = "seeds are shown with the failure of a test"
)]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod applications;
mod behaviour;
mod beside;
mod cli;
mod clients;
mod cluster;
mod commands;
mod config;
mod config_errors;
mod discovery;
mod dns;
mod ejection;
mod failing;
mod failover;
mod fault;
mod freeze;
mod keys;
mod limits;
mod login;
mod management;
mod memcached;
mod memory;
mod networks;
mod own_connections;
mod passthrough;
mod pause;
mod placement;
mod readme;
mod refusals;
mod reload;
mod replacement;
mod replicas;
mod sentinel;
mod sentinel_shards;
mod short_form;
mod shutdown;
mod support;
mod tls;
mod twemproxy;
mod verdict;
