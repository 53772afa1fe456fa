//! Leader election for unmodified applications. A sidecar runs beside each instance, the sidecars elect one of them,
//! and the application queries its sidecar over HTTP on localhost.
//!
//! The leader is the holder of a lease, which has a session, a fencing token and a time to live.
//! Leases are rows of a replicated table. The leader of the Raft group is something else: it knows
//! nothing about the application, and two members may believe to be the Raft leader for a moment.
//!
//! Reading order:
//!
//! - [`config`]: the settings
//! - the crate `raft_leases`: the replicated table, and a member of the group that replicates it
//! - [`driver`]: the thread that gives a member its clock and its disk
//! - `transport`: the connections between members
//! - [`backend`]: the places where leases can be stored
//! - [`agent`]: the leases of this sidecar and their deadlines
//! - [`campaign`]: automatic mode
//! - `leader_label`: the label on the leader's pod
//! - [`api`]: the HTTP API
//! - `exec`: a client of the API that runs a command while it leads
//! - [`schedule`]: when `exec --schedule` starts its command
//! - [`app`]: starts all of them

#![expect(
    missing_docs,
    reason = "what is public is so for the tests of this image"
)]

pub mod app;
pub mod config;

pub mod driver;

mod discovery;
mod names;
mod transport;

pub mod backend;
mod view;

pub mod agent;
pub mod campaign;
mod leader_label;

pub mod api;
mod ctl;
mod exec;
pub mod schedule;

mod metrics;

use management::Image;

/// The constants of this image.
pub const IMAGE: Image = Image {
    name: "leader-elector",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "leader-election",
    about: "Leader election sidecar that serves leases and fencing tokens over HTTP on localhost",
    probe_port: 9611,
    admin_port: 9612,
};
