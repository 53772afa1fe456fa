//! Compares `leader-elector` with etcd.
//!
//! In reading order: `group` starts three members of either program, and `candidates` their
//! applications. The groups of measurements are `steady` (one application leads), `renewals`
//! (throughput and CPU time), `footprint` (memory and start), `handover` (a holder resigns or
//! crashes) and `failover` (a member freezes).

mod candidates;
mod failover;
mod footprint;
mod group;
mod handover;
mod renewals;
mod steady;

use crate::Image;

const ETCD: &str = "etcd";

pub(crate) const IMAGE: Image = Image {
    name: "leader-elector",
    peer: (ETCD, "etcd"),
    programs: &[("etcd", "--version"), ("etcdctl", "")],
    packages: &[],
    pinned: false,
    ordinary: "CPU time per minute of three members, with one leader and two waiting candidates",
    method: "Each program runs three members on loopback, with state on disk and its default Raft \
             election timeout: 450 ms for leader-elector and 1,000 ms for etcd. leader-elector \
             replicates each lease renewal and syncs it to disk; etcd keeps it only in its \
             leader's memory. \
             For the time per renewal, clients renew without a pause over HTTP, so etcd's figures \
             include its gateway to gRPC. There are 16 clients unless stated otherwise, and their \
             renewals share rounds of replication. The [other \
             results](../bench/results.md#leader-elector) have the disk writes and the failover times.",
    groups: &[
        ("steady", steady::run),
        ("renewals", renewals::run),
        ("footprint", footprint::run),
        ("handover", handover::run),
        ("failover", failover::run),
    ],
    soak: None,
};
