//! Measures what a member needs: memory idle and under load, and the time
//! from its start until it is ready in a running group.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::group::{Group, MEMBERS};
use super::renewals;
use crate::figures::Figures;
use crate::machine::pause;
use crate::report::{Report, Section};
use crate::{Bench, Program, until};

/// Time for a group to become idle before its memory is read.
const SETTLE: Duration = Duration::from_secs(3);
/// How many times a member is started.
const STARTS: usize = 10;
/// Time limit from the start of a member until it is ready.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Memory and processor time of one member of a group.
struct Footprint {
    /// Idle memory in megabytes.
    idle: f64,
    /// Memory under load in megabytes.
    loaded: f64,
    /// Median time in seconds from the start of a member until it is ready.
    start: f64,
}

/// Measures both programs.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let [image, peer] = &bench.programs;
    let columns = ["", image.name, peer.name, "limit"];
    let mut section = Section::new("Footprint of a member", &columns);
    section.note(
        "Resident memory is that of the member that uses most, in millions of bytes. Under load, \
         16 connections renew leases at the group's leader.",
    );
    section.note(
        "Start to ready is the time from starting one of three members, which already has its \
         state, until it reports that it is ready.",
    );

    let image = measure(bench, image)?;
    let peer = measure(bench, peer)?;
    for (label, figures, limit, unit) in [
        (
            "resident memory, idle, MB",
            [image.idle, peer.idle],
            15.0,
            " MB",
        ),
        (
            "resident memory under load, MB",
            [image.loaded, peer.loaded],
            15.0,
            " MB",
        ),
        (
            "start to ready, median, s",
            [image.start, peer.start],
            1.0,
            " s",
        ),
    ] {
        report.limited(&mut section, label, &figures, Some(limit), unit);
    }

    report.add(section);
    Ok(())
}

/// Measures a group of one program.
fn measure(bench: &Bench, program: &Program) -> Result<Footprint> {
    let mut group = Group::start(bench, program)?;
    pause(SETTLE);
    let idle = group.resident_max()?;

    let mut figures = Figures::default();
    renewals::load_leader(bench, &group, &mut figures)?;
    let loaded = group.resident_max()?;

    for round in 1..=bench.scaled(STARTS) {
        let follower = (group.leader()? + 1 + round % (MEMBERS - 1)) % MEMBERS;
        let start = Instant::now();
        group.restart(follower)?;
        until("a started member to be ready", READY_WITHIN, || {
            Ok(group.ready(follower).then_some(()))
        })?;
        figures.add("start", start.elapsed().as_secs_f64());
        group.settle()?;
    }

    Ok(Footprint {
        idle,
        loaded,
        start: figures.median("start"),
    })
}
