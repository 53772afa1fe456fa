//! Measures the CPU time and the disk writes of a group while one application leads and two wait.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::IMAGE;
use super::candidates::{self, Candidate, TTL};
use super::group::Group;
use crate::comparison::Case;
use crate::figures::{Figures, Subject};
use crate::machine::pause;
use crate::table::Table;
use crate::{Bench, Report, until, usage};

/// Number of rounds, in each of which both groups are measured.
const ROUNDS: usize = 3;
/// Length of a round, in seconds.
const ROUND_SECONDS: usize = 60;
/// Time limit until a candidate leads.
const ELECTED_WITHIN: Duration = Duration::from_secs(30);
/// Time for the groups to finish their start, and to write its records to the disk.
const SETTLE: Duration = Duration::from_secs(10);

/// A group with its applications.
struct Election {
    candidates: Vec<Candidate>,
    group: Group,
}

/// What the members of a group have used since their start.
struct Totals {
    at: Instant,
    cpu: Duration,
    bytes_written: u64,
}

/// Measures both groups at the same time.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "With one leader and two waiting candidates, both groups run at the same time, and leases \
         last {} s. The applications of leader-elector call `/becomeLeader` and \
         `/renewLeadership` like the clients of the manual. Those of etcd are `etcdctl lock`, which \
         uses gRPC. Figures are sums over the three members, without the applications. Disk writes \
         are `write_bytes` of `/proc/PID/io`, and exclude the file system's journal.",
        TTL.as_secs()
    ));

    let mut elections = Vec::new();
    for group in Group::start_each(bench, &bench.programs)? {
        elections.push(Election::start(bench, group)?);
    }
    pause(SETTLE);

    let mut results: Vec<Figures> = bench
        .programs
        .iter()
        .map(|it| Figures::of(it.name))
        .collect();
    for _ in 0..bench.scaled(ROUNDS) {
        let at_start: Vec<Totals> = elections
            .iter()
            .map(Election::totals)
            .collect::<Result<_>>()?;
        pause(Duration::from_secs(bench.scaled(ROUND_SECONDS) as u64));
        for (index, election) in elections.iter_mut().enumerate() {
            election
                .totals()?
                .add_since(&at_start[index], &mut results[index]);
            election.ensure_one_leader()?;
        }
    }

    report.record(Case::cost(IMAGE.ordinary, "ms"), &results, "cpu");
    // A program may write nothing, so these figures have no ratio.
    let mut table = Table::new(&["program", "disk writes per minute"]);
    for figures in &results {
        table.row([
            figures.program.to_owned(),
            figures.rounds("disk").summary("kB"),
        ]);
    }
    report.add_table(
        "Disk writes with one leader and two waiting candidates",
        table,
    );
    Ok(())
}

impl Election {
    fn start(bench: &Bench, group: Group) -> Result<Self> {
        let mut candidates = candidates::start(bench, &group)?;
        until("a candidate to lead", ELECTED_WITHIN, || {
            Ok((candidates::leaders(&mut candidates)? > 0).then_some(()))
        })
        .with_context(|| group.log_tail())?;
        Ok(Self { candidates, group })
    }

    fn ensure_one_leader(&mut self) -> Result<()> {
        let leaders =
            candidates::leaders(&mut self.candidates).with_context(|| self.group.log_tail())?;
        ensure!(
            leaders == 1,
            "{leaders} candidates of {} lead, but exactly one must; {}",
            self.group.name(),
            self.group.log_tail()
        );
        Ok(())
    }

    fn totals(&self) -> Result<Totals> {
        Ok(Totals {
            at: Instant::now(),
            // Threads may exit during a round, and their time must count.
            cpu: self
                .group
                .pids()
                .map(usage::cpu_since_start)
                .sum::<Result<_>>()?,
            bytes_written: self
                .group
                .pids()
                .map(usage::bytes_written_to_disk)
                .sum::<Result<_>>()?,
        })
    }
}

impl Totals {
    /// Adds the use per minute since `earlier` to the figures.
    fn add_since(&self, earlier: &Self, figures: &mut Figures) {
        let minutes = (self.at - earlier.at).div_duration_f64(Duration::from_mins(1));
        let milliseconds = self.cpu.saturating_sub(earlier.cpu).as_secs_f64() * 1e3;
        let kilobytes = (self.bytes_written - earlier.bytes_written) as f64 / 1e3;
        figures.add("cpu", milliseconds / minutes);
        figures.add("disk", kilobytes / minutes);
    }
}
