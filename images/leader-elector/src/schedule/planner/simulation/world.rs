//! The instances, their backend and their faults. An instance calls its planner as `exec` does.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use raft_leases::Boottime;
use testing::rng::Rng;

use crate::schedule::Schedule;
use crate::schedule::planner::{Now, Planner, Predecessor, SkipReason, Skipped, Validity};

const INSTANCES: usize = 3;
const STEPS_PER_TTL: u32 = 50;
const FAULTY_TTLS: u32 = 30;
/// The time without new faults at the end, in which a leader accounts for all earlier due times.
const CALM_TTLS: u32 = 10;
/// The true time at the start, which is a whole minute.
const START: Timestamp = Timestamp::constant(1_800_000_000, 0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Faults {
    /// One instance after the other is stopped and replaced.
    Deployments,
    /// Also kills, one at a time.
    Kills,
    /// Also stalls and outages of the backend, at any time.
    All,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) ttl: Duration,
    pub(super) kill_after: Duration,
    /// A divisor of 60.
    pub(super) period_s: u32,
    pub(super) run_time_max: Duration,
    /// Each clock is ahead by up to this time, and steps within that range.
    pub(super) clock_difference: Duration,
    pub(super) faults: Faults,
}

#[derive(Default)]
pub(super) struct Record {
    /// The due times before the calm end.
    pub(super) due_times: Vec<Timestamp>,
    pub(super) runs: Vec<Run>,
    pub(super) skipped: BTreeSet<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) due: Timestamp,
    /// When its instance took over, by that instance's clock.
    pub(super) takeover: Timestamp,
    pub(super) start: Boottime,
    pub(super) end: Boottime,
}

pub(super) struct World<'s> {
    settings: Settings,
    schedule: &'s Schedule,
    rng: Rng,
    now: Boottime,
    instances: Vec<Instance<'s>>,
    lease: Option<Lease>,
    outage_until: Boottime,
    /// When the last stop or kill is over.
    settled_at: Boottime,
    record: Record,
}

/// The lease as the backend has it.
#[derive(Clone, Copy)]
struct Lease {
    holder: usize,
    renewed_at: Boottime,
    expires_at: Boottime,
}

#[derive(Clone)]
struct Instance<'s> {
    planner: Planner<'s>,
    clock_error: Duration,
    stalled_until: Boottime,
    role: Role,
}

#[derive(Clone, Copy)]
enum Role {
    Down { until: Boottime },
    Follower(Option<Watch>),
    Leader(Leader),
}

/// A follower's wait for a renewal after a due time.
#[derive(Clone, Copy)]
struct Watch {
    since: Now,
    lease_end: Option<Boottime>,
}

#[derive(Clone, Copy)]
struct Leader {
    takeover: Timestamp,
    validity: Validity,
    next_renewal: Boottime,
    /// The index of the current run, and when it ends by itself.
    run: Option<(usize, Boottime)>,
    intent: Intent,
}

#[derive(Clone, Copy, PartialEq)]
enum Intent {
    Lead,
    Exit,
    /// The lease was lost.
    Follow,
}

impl<'s> World<'s> {
    pub(super) fn run(settings: Settings, rng: Rng) -> Record {
        let text = format!("*/{} * * * * *", settings.period_s);
        let schedule = Schedule::parse(&text, TimeZone::UTC).unwrap();
        let instance = Instance {
            planner: Planner::new(&schedule, START),
            clock_error: Duration::ZERO,
            stalled_until: Boottime::default(),
            role: Role::Follower(None),
        };
        let mut world = World {
            settings,
            schedule: &schedule,
            rng,
            now: Boottime::default(),
            instances: vec![instance; INSTANCES],
            lease: None,
            outage_until: Boottime::default(),
            settled_at: Boottime::default(),
            record: Record::default(),
        };

        for step in 0..(FAULTY_TTLS + CALM_TTLS) * STEPS_PER_TTL {
            world.step(step < FAULTY_TTLS * STEPS_PER_TTL);
        }
        let period = Duration::from_secs(settings.period_s.into());
        let times = (1..).map(|number| START + period * number);
        let calm_from = START + settings.ttl * FAULTY_TTLS;
        world.record.due_times = times.take_while(|due| *due < calm_from).collect();
        world.record
    }

    fn step(&mut self, has_faults: bool) {
        self.lease.take_if(|lease| self.now >= lease.expires_at);
        // The leader acts first, and the followers before and after a fault, so a handover takes no time.
        self.act_all();
        if has_faults {
            self.inject_fault();
        }
        self.act_all();
        self.now += self.settings.ttl / STEPS_PER_TTL;
    }

    fn act_all(&mut self) {
        let first = match self.lease {
            Some(lease) => lease.holder,
            None => self.rng.below(INSTANCES),
        };
        for index in (first..first + INSTANCES).map(|index| index % INSTANCES) {
            self.instances[index].role = match self.instances[index].role {
                Role::Down { until } if self.now >= until => self.restart(index),
                role @ Role::Down { .. } => role,
                Role::Leader(leader) => self.lead(index, leader),
                Role::Follower(watch) => self.follow(index, watch),
            };
        }
    }

    fn inject_fault(&mut self) {
        let Settings { ttl, faults, .. } = self.settings;
        let anyone = self.rng.below(INSTANCES);
        let index = match self.lease {
            Some(lease) if !self.rng.one_in(4) => lease.holder,
            _ => anyone,
        };
        let may_remove = faults == Faults::All || self.now >= self.settled_at;
        match self.rng.below(200) {
            0..4 if may_remove => self.stop(index),
            4..6 if may_remove && faults != Faults::Deployments => self.kill(index),
            6 if faults == Faults::All => {
                self.instances[index].stalled_until = self.now + self.duration_up_to(ttl * 2);
            }
            7 if faults == Faults::All => {
                self.outage_until = self.now + self.duration_up_to(ttl * 2);
            }
            8..24 => {
                let difference = self.settings.clock_difference;
                let errors = [Duration::ZERO, difference, self.duration_up_to(difference)];
                self.instances[anyone].clock_error = *self.rng.pick(&errors);
            }
            _ => {}
        }
    }

    fn stop(&mut self, index: usize) {
        match &mut self.instances[index].role {
            Role::Leader(leader) => leader.intent = Intent::Exit,
            _ => self.instances[index].role = self.exit(),
        }
    }

    fn kill(&mut self, index: usize) {
        self.instances[index].role = self.exit();
    }

    fn exit(&mut self) -> Role {
        let until = self.now + self.duration_up_to(self.settings.ttl);
        self.settled_at = until + self.settings.ttl;
        Role::Down { until }
    }

    fn restart(&mut self, index: usize) -> Role {
        let now = self.clocks(index);
        self.instances[index].planner = Planner::new(self.schedule, now.wall);
        // A new process looks at the lease at once.
        Role::Follower(Some(Watch {
            since: now,
            lease_end: None,
        }))
    }

    fn follow(&mut self, index: usize, mut watch: Option<Watch>) -> Role {
        let now = self.clocks(index);
        if now.boot < self.instances[index].stalled_until {
            return Role::Follower(watch);
        }
        let is_reachable = self.now >= self.outage_until;
        if is_reachable && self.lease.is_none() {
            return self.take_over(index, watch.and_then(|watch| watch.lease_end));
        }

        let planner = &mut self.instances[index].planner;
        if planner.time_to_next(now.wall).is_zero() {
            watch.get_or_insert(Watch {
                since: now,
                lease_end: None,
            });
        }
        if is_reachable && let Some((lease, current)) = self.lease.zip(watch.as_mut()) {
            current.lease_end = Some(lease.expires_at);
            if lease.renewed_at > current.since.boot {
                planner.note_other_leader(current.since.wall);
                watch = None;
            }
        }
        Role::Follower(watch)
    }

    fn take_over(&mut self, index: usize, previous_end: Option<Boottime>) -> Role {
        let now = self.clocks(index);
        let predecessor = Predecessor::of(previous_end, self.settings.ttl, now.boot);
        let skipped = self.instances[index]
            .planner
            .take_over(now.wall, predecessor);
        self.note_skip(skipped);
        Role::Leader(Leader {
            takeover: now.wall,
            validity: self.grant(index),
            next_renewal: now.boot + self.settings.ttl / 5,
            run: None,
            intent: Intent::Lead,
        })
    }

    fn grant(&mut self, holder: usize) -> Validity {
        let ttl = self.settings.ttl;
        let end = self.now + ttl * 9 / 10;
        // A sidecar that stops frees a lease at the holder's deadline.
        let expires_at = *self.rng.pick(&[end, self.now + ttl]);
        self.lease = Some(Lease {
            holder,
            renewed_at: self.now,
            expires_at,
        });
        Validity { end, ttl }
    }

    fn lead(&mut self, index: usize, mut leader: Leader) -> Role {
        let Settings {
            ttl, kill_after, ..
        } = self.settings;
        let now = self.clocks(index);
        let kill_at = leader.validity.end - ttl / 20;
        // The supervisor ends a run even while `exec` is stalled. The command ignores `SIGTERM`.
        leader.run.take_if(|(_, end)| now.boot >= kill_at.min(*end));
        if let Some((run, _)) = leader.run {
            self.record.runs[run].end = now.boot;
        }
        if now.boot < self.instances[index].stalled_until {
            return Role::Leader(leader);
        }

        let is_held =
            self.now >= self.outage_until && self.lease.is_some_and(|it| it.holder == index);
        if now.boot >= kill_at - kill_after && leader.intent == Intent::Lead {
            leader.intent = Intent::Follow;
        }
        if is_held && now.boot >= leader.next_renewal {
            leader.validity = self.grant(index);
            leader.next_renewal = now.boot + ttl / 5;
        }

        let validity = Some(leader.validity);
        let planner = &mut self.instances[index].planner;
        if leader.run.is_some() {
            let skipped = planner.skip(now, validity, SkipReason::Running);
            self.note_skip(skipped);
        } else if leader.intent == Intent::Lead {
            let decision = planner.decide(now, validity);
            self.note_skip(decision.skipped);
            leader.run = decision.start.map(|due| self.start(due, leader.takeover));
        } else {
            let may_resign = now.boot >= planner.resign_at();
            let skipped = planner.skip(now, validity, SkipReason::Stopping);
            self.note_skip(skipped);
            if may_resign {
                self.lease.take_if(|_| is_held);
                return match leader.intent {
                    Intent::Exit => self.exit(),
                    _ => Role::Follower(None),
                };
            }
        }
        Role::Leader(leader)
    }

    fn start(&mut self, due: Timestamp, takeover: Timestamp) -> (usize, Boottime) {
        self.record.runs.push(Run {
            due,
            takeover,
            start: self.now,
            end: self.now,
        });
        let end = self.now + self.duration_up_to(self.settings.run_time_max);
        (self.record.runs.len() - 1, end)
    }

    fn note_skip(&mut self, skipped: Option<Skipped>) {
        let Some(skipped) = skipped else { return };
        let period = Duration::from_secs(self.settings.period_s.into());
        let numbers = 0..u32::try_from(skipped.count).unwrap();
        let times = numbers.map(|number| skipped.first + period * number);
        self.record.skipped.extend(times);
    }

    fn clocks(&self, index: usize) -> Now {
        Now {
            wall: START + self.now.0 + self.instances[index].clock_error,
            boot: self.now,
        }
    }

    fn duration_up_to(&mut self, limit: Duration) -> Duration {
        limit * u32::try_from(self.rng.below(101)).unwrap() / 100
    }
}
