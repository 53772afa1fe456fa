//! Measures the memory of a member, idle and under load, and the time from its start until it is
//! ready in a running group.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::group::{Group, MEMBERS};
use super::renewals;
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::machine::pause;
use crate::{Bench, Program, Report, until};

/// How many groups of each program are measured.
const ROUNDS: usize = 3;
/// Time for a group to become idle before its memory is read.
const SETTLE: Duration = Duration::from_secs(3);
/// How many times a member of each group is started again.
const STARTS: usize = 4;
/// Time limit from the start of a member until it is ready.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Measures both programs.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "Memory is the maximum over the members. Under load, 16 connections renew leases at the \
         Raft leader. For a restart, a follower is killed and restarted with its state.",
    );
    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut bench.both(), |program, _, figures| {
        measure(bench, program, figures)
    })?;

    for (name, label, unit) in [
        ("idle", "Resident memory of an idle member", "MB"),
        ("loaded", "Resident memory of a member under load", "MB"),
        ("start", "Time until a restarted member is ready", "ms"),
    ] {
        report.record(Case::cost(label, unit), &results, name);
    }
    Ok(())
}

/// Measures a new group of one program.
fn measure(bench: &Bench, program: &Program, figures: &mut Figures) -> Result<()> {
    let mut group = Group::start(bench, program)?;
    pause(SETTLE);
    figures.add_memory("idle", group.memory_max()?);

    renewals::load_leader(bench, &group)?;
    figures.add_memory("loaded", group.memory_max()?);

    for round in 1..=bench.scaled(STARTS) {
        let follower = (group.leader()? + 1 + round % (MEMBERS - 1)) % MEMBERS;
        let start = Instant::now();
        group.restart(follower);
        until("a started member to be ready", READY_WITHIN, || {
            Ok(group.ready(follower).then_some(()))
        })?;
        figures.add("start", start.elapsed().as_secs_f64() * 1e3);
        group.settle()?;
    }
    Ok(())
}
