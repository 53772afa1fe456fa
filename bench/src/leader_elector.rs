//! Compares `leader-elector` with etcd.
//!
//! In reading order: `group` starts three members of either program. The groups of measurements are
//! `footprint` (memory, size, start), `renewals` (throughput and CPU), `handover` (a holder resigns
//! or crashes), `failover` (a member stops) and `crowd` (many elections and watchers).

mod crowd;
mod failover;
mod footprint;
mod group;
mod handover;
mod renewals;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "leader-elector",
    binary: "leader-elector",
    peers: "etcd",
    peer: "etcd",
    programs: &[("etcd", "--version")],
    pinned: false,
    method: "each program runs three members on loopback, with their state on the same disk and \
             with default timing (etcd: heartbeat 100 ms, election 1000 ms; leader-elector: see \
             its README); members and load generator share all cores; every reply is checked",
    groups: &[
        ("footprint", footprint::run),
        ("renewals", renewals::run),
        ("handover", handover::run),
        ("failover", failover::run),
        ("crowd", crowd::run),
    ],
    soak: None,
};
