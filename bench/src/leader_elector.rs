//! Compares `leader-elector` with etcd.
//!
//! In reading order: `group` starts three members of either program. The groups of measurements are
//! `renewals` (throughput and CPU time), `footprint` (memory and start), `handover` (a holder
//! resigns or crashes) and `failover` (a member freezes).

mod failover;
mod footprint;
mod group;
mod handover;
mod renewals;

use crate::Image;

const ETCD: &str = "etcd";

pub(crate) const IMAGE: Image = Image {
    name: "leader-elector",
    peer: (ETCD, "etcd"),
    programs: &[("etcd", "--version")],
    packages: &[],
    pinned: false,
    ordinary: "CPU time per renewal: one lease per request",
    method: "Clients send their renewals to the Raft leader over HTTP, so etcd's figures include \
             its gateway to gRPC. \
             Each program runs three members on loopback, with state on disk and its default Raft \
             election timeout: 450 ms for leader-elector and 1,000 ms for etcd. leader-elector \
             replicates each lease renewal; etcd keeps it only in its leader's memory. \
             Concurrent renewals share a round of replication, so the result depends on the number \
             of clients, which is 16 unless stated otherwise. After a \
             failure, an application also waits for the old lease to expire; the [other \
             results](../bench/results.md#leader-elector) have these times.",
    groups: &[
        ("renewals", renewals::run),
        ("footprint", footprint::run),
        ("handover", handover::run),
        ("failover", failover::run),
    ],
    soak: None,
};
