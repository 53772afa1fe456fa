//! Tests of the binary and of its larger parts.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
mod api;
mod auto;
mod await_resign;
mod behaviour;
mod bound;
mod certificates;
mod clients;
mod compat;
mod config;
mod conformance;
mod debian_cron;
mod elsewhere;
mod etcd;
mod exec;
mod findings;
mod footprint;
mod group;
mod growth;
mod huge_pages;
mod kubernetes;
mod limits;
mod lost;
mod management;
mod members;
mod networks;
mod pause;
mod pods;
mod printed_setups;
mod raft;
mod readme;
mod reasons;
mod recovery;
mod released;
mod single;
mod split_brain;
mod support;
mod transfer;
#[cfg(feature = "old-binary")]
mod upgrade;
mod verdict;
mod watch;
