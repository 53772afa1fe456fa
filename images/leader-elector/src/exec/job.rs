//! `exec --schedule`: carries out the decisions of the [`Planner`], as a follower and as the leader.

mod follower;
mod history;
mod record;
mod record_file;
mod results;
mod rival;
#[cfg(test)]
mod simulation;
mod timer;

use std::ops::ControlFlow;
use std::time::Duration;

use anyhow::Result;
use jiff::Timestamp;
use processes::exit_code::KILLED;
use raft_leases::Boottime;
use reqwest::RequestBuilder;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::arbiter::Arbiter;
use super::duty::Duty;
use super::leadership::Leadership;
use super::living_leader::LeaderWatch;
use super::ping::Pinger;
use super::program::StartFailure;
use super::sidecar::Sidecar;
use super::signals::{Signals, Stop};
use super::state_file::PublishedState;
use super::term::{Outcome, Term};
use crate::agent::JobIdentity;
use crate::config::ExecConfig;
use crate::schedule::Schedule;
use crate::schedule::planner::{Now, Planner, Predecessor, SkipReason, Skipped, Validity};
use follower::{follow, watch_for_rival};
use history::{History, Run, RunFailure};
use results::Results;
use timer::{SLEEP_MAX, sleep_until_due};

/// The report is repeated this often, in case the sidecar has restarted.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const REPORT_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The scheduled job of this instance.
pub(super) struct Job<'c> {
    config: &'c ExecConfig,
    schedule: &'c Schedule,
    planner: Planner<'c>,
    results: Results<'c>,
    leader_watch: LeaderWatch,
}

/// How a run has ended.
enum Ending {
    Outcome(Outcome),
    /// The command has got a request to stop, so even the exit code 0 does not show that it has done its work.
    CutOff(Outcome),
    /// The command has succeeded, but its background jobs were still running at the next due time.
    BackgroundTerminated,
}

impl<'c> Job<'c> {
    pub(super) fn new(
        config: &'c ExecConfig,
        schedule: &'c Schedule,
        state: &'c PublishedState,
        pinger: Option<&'c Pinger>,
    ) -> Self {
        let identity = JobIdentity::new(schedule, &config.command);
        let job = Self {
            config,
            schedule,
            planner: Planner::new(schedule, Timestamp::now()),
            results: Results::new(History::new(schedule), state, pinger, identity),
            leader_watch: LeaderWatch::default(),
        };
        info!(%schedule, next = job.next_due(), "scheduled the job");
        job
    }

    /// A former leader goes on reporting, because the restart of its sidecar may be what has ended its last run.
    pub(super) async fn stand_by(
        &mut self,
        arbiter: &Arbiter<'_>,
        state_of_newcomer: Option<&PublishedState>,
    ) -> ! {
        let results = &self.results;
        let following = async {
            match arbiter.sidecar() {
                Some(sidecar) => {
                    let (planner, watch) = (&mut self.planner, &mut self.leader_watch);
                    follow(sidecar, planner, watch, results, state_of_newcomer).await
                }
                None => std::future::pending::<!>().await,
            }
        };
        tokio::select! {
            never = keep_reporting(results.history.subscribe(), arbiter.sidecar()) => never,
            never = watch_for_rival(arbiter, self.schedule, results) => never,
            never = following => never,
        }
    }

    /// Runs the command at each due time, until leadership is lost or this process must exit.
    pub(super) async fn lead(
        &mut self,
        duty: &mut Duty<'_, '_>,
        sidecar: Option<&Sidecar<'_>>,
    ) -> Result<Outcome> {
        self.take_over(duty.leadership);
        let reporting = keep_reporting(self.results.history.subscribe(), sidecar);
        let working = async {
            let outcome = self.run_due_times(duty).await?;
            self.hold(outcome, duty.leadership, duty.signals).await
        };
        tokio::select! {
            biased;
            outcome = working => outcome,
            never = reporting => never,
        }
    }

    /// Whether the next leader's clock has had time to pass the last due time.
    pub(super) fn may_resign(&self) -> bool {
        Boottime::now() >= self.planner.resign_at()
    }

    /// The request that reports all results so far.
    pub(super) fn report(&self, sidecar: &Sidecar<'_>) -> Option<RequestBuilder> {
        report_request(&self.results.history.borrow(), sidecar)
    }

    fn take_over(&mut self, leadership: &Leadership<'_>) {
        let lease = leadership.lease();
        let now = now();
        let previous_end = self.leader_watch.take_lease_end();
        let predecessor = match lease {
            Some(lease) => {
                self.results.history.send_modify(|it| it.note_lease(lease));
                Predecessor::of(previous_end, lease.ttl, now.boot)
            }
            // The kernel hands a lock over as soon as its holder has exited.
            None => Predecessor::Resigned,
        };

        let skipped = self.planner.take_over(now.wall, predecessor);
        self.results.note_freed();
        if let Some(lock) = leadership.lock() {
            self.results.inherit(lock, &self.planner);
        }
        info!(
            election = lease.map(|lease| lease.election.as_str()),
            token = lease.map(|lease| lease.token.0),
            next = self.next_due(),
            "this instance leads; waiting for the next due time"
        );
        self.note_skip(skipped);
    }

    async fn run_due_times(&mut self, duty: &mut Duty<'_, '_>) -> Result<Outcome> {
        loop {
            let due = match self.wait_for_start(duty).await? {
                ControlFlow::Continue(due) => due,
                ControlFlow::Break(outcome) => return Ok(outcome),
            };
            let outcome = self.run(due, duty).await?;
            match outcome {
                Outcome::Lost if duty.signals.stop() == Stop::NotRequested => return Ok(outcome),
                _ if duty.signals.stop() == Stop::NotRequested => {}
                Outcome::Ended(code) | Outcome::Crashed(code) => return Ok(Outcome::Ended(code)),
                Outcome::NotStarted(failure) => return Ok(Outcome::Ended(failure.exit_code)),
                Outcome::Lost => return Ok(Outcome::Ended(KILLED)),
            }
        }
    }

    /// Waits until a run must start, and returns its due time.
    async fn wait_for_start(
        &mut self,
        duty: &mut Duty<'_, '_>,
    ) -> Result<ControlFlow<Outcome, Timestamp>> {
        let Duty {
            leadership,
            signals,
            network,
        } = duty;
        let mut renewals = leadership.deadlines();
        let mut pause = Duration::ZERO;
        let reason = loop {
            tokio::select! {
                biased;
                exit_code = signals.next_stop() => {
                    return Ok(ControlFlow::Break(Outcome::Ended(exit_code?)));
                }
                reason = leadership.lost() => break reason,
                () = network.lost() => break "the network is lost",
                _ = renewals.changed() => {}
                () = sleep(pause) => {}
            }

            let now = now();
            let time_left = renewals.borrow().terminate_at().since(now.boot);
            if time_left.is_zero() {
                break "the lease was not renewed in time";
            }
            let decision = self.planner.decide(now, validity(leadership));
            self.note_skip(decision.skipped);
            if let Some(due) = decision.start {
                return Ok(ControlFlow::Continue(due));
            }

            pause = time_left.min(SLEEP_MAX);
            // A due time that has come, but has not started, waits for a renewal.
            let time_to_next = self.planner.time_to_next(now.wall);
            if !time_to_next.is_zero() {
                pause = pause.min(time_to_next);
            }
        };
        warn!(reason, "stopping the schedule");
        Ok(ControlFlow::Break(Outcome::Lost))
    }

    /// Runs the command once, and notes its result.
    async fn run(&mut self, due: Timestamp, duty: &mut Duty<'_, '_>) -> Result<Outcome> {
        info!(
            due = self.results.history.borrow().time(Some(due)),
            "starting the job"
        );
        self.results.note_start(due, &self.planner);
        let started = Boottime::now();
        let ending = match Term::start(self.config, duty.leadership) {
            Ok(term) => self.finish(term, duty).await?,
            // The container may have run out of processes or memory for a moment.
            Err(error) => Ending::Outcome(Outcome::NotStarted(StartFailure::of_supervisor(&error))),
        };
        let (outcome, result) = match ending {
            Ending::Outcome(outcome) => {
                let result = result_of(&outcome);
                (outcome, result)
            }
            Ending::CutOff(outcome) => {
                let result = result_of(&outcome).and(Err(RunFailure::Interrupted));
                (outcome, result)
            }
            Ending::BackgroundTerminated => {
                (Outcome::Crashed(KILLED), Err(RunFailure::BackgroundJobs))
            }
        };
        let run = Run {
            due,
            duration: Boottime::now().since(started),
            result,
        };
        self.results.note_run(&run, &self.planner);
        Ok(outcome)
    }

    /// Waits until all processes of a run have exited. Its background jobs have until the next due time.
    async fn finish(&mut self, mut term: Term, duty: &mut Duty<'_, '_>) -> Result<Ending> {
        let leadership = duty.leadership;
        tokio::select! {
            biased;
            result = term.run_until(Term::is_in_background, duty) => result?,
            never = self.keep_skipping(leadership, SkipReason::Running) => never,
        }
        self.skip(leadership, SkipReason::Running);

        let mut is_overdue = false;
        tokio::select! {
            biased;
            result = term.run_until(Term::is_finished, duty) => result?,
            () = sleep_until_due(&mut self.planner) => {
                is_overdue = true;
                term.stop("its background jobs have not finished before the next due time");
            }
        }
        let is_cut_off = term.has_stop_request();
        Ok(match term.run(duty).await? {
            Outcome::Lost if is_overdue => Ending::BackgroundTerminated,
            outcome if is_cut_off => Ending::CutOff(outcome),
            outcome => Ending::Outcome(outcome),
        })
    }

    /// Waits until this instance may resign, or until a second request to stop. A first one changes the outcome.
    async fn hold(
        &mut self,
        mut outcome: Outcome,
        leadership: &Leadership<'_>,
        signals: &mut Signals,
    ) -> Result<Outcome> {
        if !self.may_resign() && signals.stop() != Stop::Repeated {
            info!(
                "keeping the lease for a moment, so that the next leader does not repeat the last run"
            );
        }
        while !self.may_resign() && signals.stop() != Stop::Repeated {
            let time_left = self.planner.resign_at().since(Boottime::now());
            tokio::select! {
                () = sleep(time_left) => {}
                exit_code = signals.next_stop() => outcome = Outcome::Ended(exit_code?),
                never = self.keep_skipping(leadership, SkipReason::Stopping) => never,
            }
        }
        self.skip(leadership, SkipReason::Stopping);
        Ok(outcome)
    }

    async fn keep_skipping(&mut self, leadership: &Leadership<'_>, reason: SkipReason) -> ! {
        loop {
            sleep_until_due(&mut self.planner).await;
            if reason == SkipReason::Running {
                self.results.state.note_overdue_run();
            }
            self.skip(leadership, reason);
            // After the end of the lease, a due time stays undecided.
            if self.planner.time_to_next(Timestamp::now()).is_zero() {
                sleep(SLEEP_MAX).await;
            }
        }
    }

    fn skip(&mut self, leadership: &Leadership<'_>, reason: SkipReason) {
        let skipped = self.planner.skip(now(), validity(leadership), reason);
        self.note_skip(skipped);
    }

    fn note_skip(&mut self, skipped: Option<Skipped>) {
        self.results.note_skip(skipped, &self.planner);
    }

    fn next_due(&self) -> String {
        self.results.history.borrow().time(self.planner.next_due())
    }
}

fn result_of(outcome: &Outcome) -> Result<(), RunFailure> {
    match outcome {
        Outcome::Ended(0) => Ok(()),
        Outcome::Ended(code) | Outcome::Crashed(code) => Err(RunFailure::ExitCode(*code)),
        Outcome::NotStarted(failure) => Err(RunFailure::NotStarted(failure.clone())),
        Outcome::Lost => Err(RunFailure::Interrupted),
    }
}

fn now() -> Now {
    Now {
        wall: Timestamp::now(),
        boot: Boottime::now(),
    }
}

fn validity(leadership: &Leadership<'_>) -> Option<Validity> {
    leadership.lease().map(|lease| Validity {
        end: lease.end(),
        ttl: lease.ttl,
    })
}

/// Sends the history to the sidecar whenever it changes. Any response counts, because a refusal would be repeated.
async fn keep_reporting(
    mut history: watch::Receiver<History<'_>>,
    sidecar: Option<&Sidecar<'_>>,
) -> ! {
    loop {
        let request = sidecar.and_then(|it| report_request(&history.borrow_and_update(), it));
        let Some(request) = request else {
            let _ = history.changed().await;
            continue;
        };
        let pause = match request.send().await {
            Ok(_) => REPORT_INTERVAL,
            Err(_) => REPORT_RETRY_PAUSE,
        };
        let _ = timeout(pause, history.changed()).await;
    }
}

fn report_request(history: &History<'_>, sidecar: &Sidecar<'_>) -> Option<RequestBuilder> {
    let report = history.report(&sidecar.metadata().exec_container)?;
    Some(sidecar.job_report(&report))
}
