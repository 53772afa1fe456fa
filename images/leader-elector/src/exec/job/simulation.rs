//! Instances that share a lock and its record, through failed runs, kills, reboots and edits of the job.
//!
//! An instance calls its planner, the record and its watch for a rival as `exec` does. The checks use only what has
//! really happened.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use raft_leases::Boottime;
use testing::rng::{Rng, seeds};

use super::record::{LastRun, Record, RunState};
use super::rival::{Change, RivalWatch};
use crate::agent::JobIdentity;
use crate::exec::arbiter::LeaderJob;
use crate::schedule::Schedule;
use crate::schedule::planner::{Now, Planner, Predecessor, SkipReason, Skipped};

const PERIOD: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);
/// A whole minute.
const START: Timestamp = Timestamp::constant(1_800_000_000, 0);
const FAULTY_STEPS: u32 = 600;
const CALM_STEPS: u32 = 30;

struct Instance<'s> {
    /// The version of the command.
    edit: u32,
    planner: Planner<'s>,
    watch: RivalWatch<'s>,
    is_blocked: bool,
    /// Whether a due time has passed under another job, and its own has not led since.
    was_shut_out: bool,
    last_run: Option<LastRun>,
    has_failed: bool,
}

struct World<'s> {
    schedule: &'s Schedule,
    rng: Rng,
    now: Timestamp,
    instances: [Option<Instance<'s>>; 3],
    leader: Option<usize>,
    /// The due time of the current run.
    run: Option<Timestamp>,
    file: Option<Vec<u8>>,
    latest_edit: u32,
    /// Whether the last run that has ended or was cut off has failed.
    has_last_run_failed: bool,
    /// The due times that a leader has started or logged.
    decided: BTreeSet<Timestamp>,
    blocked_runs: u32,
}

impl<'s> World<'s> {
    fn step(&mut self, has_faults: bool) {
        self.now += SECOND;
        if has_faults {
            self.inject_fault();
        }
        for index in 0..self.instances.len() {
            let is_outdated = self.instances[index]
                .as_ref()
                .is_some_and(|it| it.edit != self.latest_edit);
            if is_outdated && (!has_faults || self.rng.one_in(20)) {
                self.kill(index);
            }
            if self.instances[index].is_none() && (!has_faults || self.rng.one_in(25)) {
                self.start(index);
            }
        }
        let first = self.rng.below(3);
        let next = (first..first + 3)
            .map(|it| it % 3)
            .find(|it| self.instances[*it].is_some());
        match (self.leader, next) {
            (Some(leader), _) => self.lead(leader),
            (None, Some(next)) => self.take_over(next),
            (None, None) => return,
        }
        self.follow_and_check();
    }

    fn inject_fault(&mut self) {
        let anyone = self.rng.below(3);
        match self.rng.below(60) {
            0 | 1 => self.kill(self.leader.unwrap_or(anyone)),
            2 => self.kill(anyone),
            3 => (0..3).for_each(|index| self.kill(index)),
            4 => self.latest_edit += 1,
            _ => {}
        }
    }

    fn start(&mut self, index: usize) {
        self.instances[index] = Some(Instance {
            edit: self.latest_edit,
            planner: Planner::new(self.schedule, self.now - SECOND / 2),
            watch: RivalWatch::new(self.schedule, self.now - SECOND / 2),
            is_blocked: false,
            was_shut_out: false,
            last_run: None,
            has_failed: false,
        });
    }

    fn kill(&mut self, index: usize) {
        self.instances[index] = None;
        if self.leader.take_if(|leader| *leader == index).is_some() {
            self.has_last_run_failed |= self.run.take().is_some();
        }
    }

    fn take_over(&mut self, index: usize) {
        self.leader = Some(index);
        let earlier = self
            .file
            .as_deref()
            .map(|bytes| Record::parse(bytes).unwrap());
        let instance = self.instances[index].as_mut().unwrap();
        instance.planner.take_over(self.now, Predecessor::Resigned);
        instance.is_blocked = false;
        instance.last_run = earlier
            .as_ref()
            .and_then(|it| it.last_run)
            .map(LastRun::ended);
        instance.has_failed = instance.last_run.is_some_and(LastRun::has_failed);

        let first = earlier.and_then(|record| record.next_due());
        let missed = first.and_then(|first| instance.planner.missed_since(first));
        self.decide(missed);
        self.save(index);
    }

    fn lead(&mut self, index: usize) {
        let instance = self.instances[index].as_mut().unwrap();
        if let Some(due) = self.run {
            let skipped = instance.planner.skip_until(self.now, SkipReason::Running);
            if self.rng.one_in(4) {
                let has_failed = self.rng.one_in(3);
                let failure = RunState::Failed { exit_code: Some(1) };
                let state = if has_failed {
                    failure
                } else {
                    RunState::Succeeded
                };
                instance.last_run = Some(LastRun::new(due, state));
                instance.has_failed = has_failed;
                self.has_last_run_failed = has_failed;
                self.run = None;
            }
            self.decide(skipped);
        } else {
            let now = Now {
                wall: self.now,
                boot: Boottime::default(),
            };
            self.run = instance.planner.decide(now, None).start;
            if let Some(due) = self.run {
                instance.last_run = Some(LastRun::new(due, RunState::Started));
                assert!(
                    self.decided.insert(due),
                    "{due} starts although it was decided"
                );
            }
        }
        self.save(index);
    }

    fn decide(&mut self, skipped: Option<Skipped>) {
        let Some(skipped) = skipped else { return };
        for number in 0..u32::try_from(skipped.count).unwrap() {
            let due = skipped.first + PERIOD * number;
            assert!(
                self.decided.insert(due),
                "{due} is logged although it was decided"
            );
        }
    }

    fn save(&mut self, index: usize) {
        let instance = self.instances[index].as_ref().unwrap();
        let job = JobIdentity::new(self.schedule, &[instance.edit.to_string().into()]);
        let record = Record::new(job, instance.planner.next_due(), instance.last_run);
        self.file = Some(serde_json::to_vec(&record).unwrap());
    }

    fn follow_and_check(&mut self) {
        let leader = self.instances[self.leader.unwrap()].as_ref().unwrap();
        assert_eq!(
            leader.has_failed, self.has_last_run_failed,
            "at {}",
            self.now
        );
        let leading_edit = leader.edit;
        let is_due = self.now.as_second() % 10 == 0;

        for (index, instance) in self.instances.iter_mut().enumerate() {
            let Some(follower) = instance.as_mut().filter(|_| Some(index) != self.leader) else {
                continue;
            };
            let is_own = follower.edit == leading_edit;
            if follower
                .watch
                .time_to_look(self.now)
                .is_none_or(|it| it.is_zero())
            {
                let job = if is_own {
                    LeaderJob::Own
                } else {
                    LeaderJob::Other
                };
                if let Some(change) = follower.watch.look(self.now, job) {
                    follower.is_blocked = change != Change::Freed;
                    self.blocked_runs += u32::from(follower.is_blocked);
                }
            }
            follower.was_shut_out = !is_own && (follower.was_shut_out || is_due);
            assert_eq!(
                follower.is_blocked, follower.was_shut_out,
                "at {}",
                self.now
            );
        }
    }
}

#[test]
fn failures_outlast_restarts_edits_leave_none_and_each_time_is_started_or_logged_once() {
    let schedule = Schedule::parse("*/10 * * * * *", TimeZone::UTC).unwrap();
    let mut blocked_runs = 0;
    for seed in seeds(200) {
        println!("TEST_SEED={seed}");
        let mut world = World {
            schedule: &schedule,
            rng: Rng::new(seed),
            now: START,
            instances: [None, None, None],
            leader: None,
            run: None,
            file: None,
            latest_edit: 0,
            has_last_run_failed: false,
            decided: BTreeSet::new(),
            blocked_runs: 0,
        };
        world.step(false);
        (0..FAULTY_STEPS + CALM_STEPS).for_each(|step| world.step(step < FAULTY_STEPS));

        let times = (1..).map(|number| START + PERIOD * number);
        let due_times = times.take_while(|due| *due <= world.now);
        assert_eq!(world.decided, due_times.collect());
        assert!(world.instances.iter().flatten().all(|it| !it.is_blocked));
        blocked_runs += world.blocked_runs;
    }
    assert!(blocked_runs > 0);
}
