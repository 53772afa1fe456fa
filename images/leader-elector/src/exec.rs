//! `leader-elector exec`: runs a command only while this instance leads.
//!
//! This process gets its [`leadership`] from the [`arbiter`]: a lease of the [`sidecar`], or a [`lock`]. It then starts
//! a [`supervisor`], which starts the command: at once, or at each due time of a [`job`]. Both processes know the
//! [`deadlines`] and adopt orphans, so each of them can terminate all processes of the command when the other one is
//! killed or frozen.

mod arbiter;
mod channel;
mod deadlines;
mod duty;
mod job;
mod leadership;
mod living_leader;
mod lock;
mod long_poll;
mod marks;
mod network;
mod ping;
pub(crate) mod probe;
mod program;
mod reports;
mod sidecar;
mod signals;
mod state_file;
pub(crate) mod supervisor;
mod term;

use std::ops::ControlFlow;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use management::{Builder, LoggedReasons, SharedArgs, blocking, logging};
use reqwest::RequestBuilder;
use rustix::process::{getpid, set_child_subreaper};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::IMAGE;
use crate::config::ExecConfig;
use arbiter::{Arbiter, RETRY_PAUSE};
use duty::Duty;
use job::Job;
use leadership::Leadership;
use living_leader::LeaderWatch;
use network::NetworkWatch;
use ping::Pinger;
use program::StartFailure;
use reports::Reports;
use sidecar::{Lease, Sidecar};
pub(crate) use signals::EarlySignal;
use signals::Signals;
use state_file::{PublishedState, Role};
use term::{Outcome, Term};

/// Exit code after a lost lease: `EX_TEMPFAIL` of sysexits.h.
const LEASE_LOST: u8 = 75;
/// Exit code after a lost network, as in all images.
const NETWORK_LOST: u8 = 1;
/// Exit code if the sidecar refuses the request, or the lock or the ping URL is unusable, as for any wrong configuration.
const REFUSED: u8 = 2;

/// Runs the subcommand, and returns the exit code of this process.
pub(crate) fn main(
    config: &ExecConfig,
    shared: &SharedArgs,
    early_signal: &EarlySignal,
) -> Result<ExitCode> {
    // Threads inherit the blocked signals, so this comes before the thread of the log.
    signals::block().context("exec cannot block the signals that it handles itself")?;
    if let Some(exit_code) = early_signal.exit_code() {
        return Ok(exit_code.into());
    }
    // The builder installs the log. It is never started, because `exec` opens no port.
    let _builder = Builder::new(IMAGE, shared)?;

    let pinger = match config.ping.as_ref().map(Pinger::start).transpose() {
        Ok(pinger) => pinger,
        Err(error) => {
            logging::log_fatal_error(IMAGE.name, &error);
            return Ok(REFUSED.into());
        }
    };
    let runtime = blocking::runtime(1)
        .context("exec cannot start its event loop; check the limit of open files")?;
    let exit_code = runtime.block_on(run(config, shared, pinger.as_ref()));
    if let Some(pinger) = pinger {
        runtime.block_on(pinger.finish());
    }
    // A DNS lookup that hangs must not delay the exit.
    runtime.shutdown_background();
    exit_code.map(ExitCode::from)
}

/// Makes sure that this process can find all processes of a command.
fn adopt_orphans() -> Result<()> {
    ensure!(
        processes::is_own_namespace(),
        "exec needs /proc to find the processes of its command; mount /proc for this PID namespace"
    );
    set_child_subreaper(Some(getpid())).context(
        "exec needs prctl(PR_SET_CHILD_SUBREAPER) to find the daemons that its command starts",
    )
}

/// Leads again and again, until the command exits by itself or this process must exit.
async fn run(config: &ExecConfig, shared: &SharedArgs, pinger: Option<&Pinger>) -> Result<u8> {
    let arbiter = Arbiter::new(config)?;
    let sidecar = arbiter.sidecar();
    let mut reports = Reports::default();
    if let Err(failure) = program::check(config) {
        let exit_code = report(failure);
        if let Some(sidecar) = sidecar {
            let request = sidecar.failure_report(None, Some(exit_code));
            reports.send([request]).await;
        }
        return Ok(exit_code);
    }

    adopt_orphans()?;
    let mut signals = Signals::new().context("exec cannot listen for signals such as SIGTERM")?;
    let mut network = NetworkWatch::new(shared);
    let state = publish_state(config)?;
    let schedule = config.schedule.as_ref();
    let mut job = schedule.map(|schedule| Job::new(config, schedule, &state, pinger));
    let mut state_of_newcomer = Some(&state);
    let mut pause = Duration::ZERO;
    loop {
        let result = tokio::select! {
            biased;
            result = campaign(config, &arbiter, pause, &mut signals, &mut network) => result?,
            never = stand_by(&arbiter, job.as_mut(), state_of_newcomer.take()) => never,
        };
        let leadership = match result {
            ControlFlow::Continue(leadership) => leadership,
            ControlFlow::Break(exit_code) => return Ok(exit_code),
        };

        state.set_role(Role::Leading);
        let work = async {
            let mut duty = Duty {
                leadership: &leadership,
                signals: &mut signals,
                network: &mut network,
            };
            match &mut job {
                Some(job) => job.lead(&mut duty, sidecar).await,
                None => run_command(config, &mut duty).await,
            }
        };
        let outcome = tokio::select! {
            outcome = work => outcome,
            never = leadership.keep() => never,
        };
        if matches!(outcome, Ok(Outcome::Lost | Outcome::Ended(0))) {
            state.set_role(Role::Waiting);
        }

        // The reports come first, because a sidecar that shuts down waits only for the resignation.
        if let Some((sidecar, lease)) = sidecar.zip(leadership.lease()) {
            let job_report = job.as_ref().and_then(|job| job.report(sidecar));
            let failure_report = failure_report(sidecar, lease, &outcome);
            reports
                .send(job_report.into_iter().chain(failure_report))
                .await;
        }
        // No process of the command is left, so the next leader need not wait for the deadline.
        if job.as_ref().is_none_or(Job::may_resign) {
            leadership.release().await;
        }

        match outcome? {
            Outcome::Ended(exit_code) if job.is_some() => return Ok(exit_code),
            Outcome::Ended(exit_code) | Outcome::Crashed(exit_code) => {
                info!(exit_code, "the command exited");
                return Ok(exit_code);
            }
            Outcome::NotStarted(failure) => return Ok(report(failure)),
            Outcome::Lost if network.is_lost() => return Ok(NETWORK_LOST),
            Outcome::Lost if config.exit_on_loss => {
                warn!(
                    "the command was stopped and its lease has ended; exiting because of --exit-on-loss"
                );
                return Ok(LEASE_LOST);
            }
            Outcome::Lost => {
                warn!("the command was stopped and its lease has ended; waiting to lead again")
            }
        }
        pause = RETRY_PAUSE;
    }
}

/// Runs a command without a schedule.
async fn run_command(config: &ExecConfig, duty: &mut Duty<'_, '_>) -> Result<Outcome> {
    let term = Term::start(config, duty.leadership)?;
    let lease = duty.leadership.lease();
    info!(
        election = lease.map(|lease| lease.election.as_str()),
        token = lease.map(|lease| lease.token.0),
        "this instance leads; starting the command"
    );
    term.run(duty).await
}

/// The report of a crash or of a lost lease, if the outcome is one of them.
fn failure_report(
    sidecar: &Sidecar<'_>,
    lease: &Lease,
    outcome: &Result<Outcome>,
) -> Option<RequestBuilder> {
    let exit_code = match outcome {
        Ok(Outcome::Ended(_)) => return None,
        Ok(Outcome::Crashed(exit_code) | Outcome::NotStarted(StartFailure { exit_code, .. })) => {
            Some(*exit_code)
        }
        Ok(Outcome::Lost) | Err(_) => None,
    };
    Some(sidecar.failure_report(Some(lease), exit_code))
}

/// Watches the other instance that leads. A new process is ready as soon as that instance has proved to be alive.
async fn stand_by(
    arbiter: &Arbiter<'_>,
    job: Option<&mut Job<'_>>,
    state_of_newcomer: Option<&PublishedState>,
) -> ! {
    let sidecar = arbiter.sidecar();
    if let (None, Some(state)) = (sidecar, state_of_newcomer) {
        // The kernel releases the lock of an instance that has died.
        state.note_living_leader();
    }
    match (sidecar, job, state_of_newcomer) {
        (_, Some(job), state) => job.stand_by(arbiter, state).await,
        (Some(sidecar), None, Some(state)) => {
            LeaderWatch::default().wait_for_renewal(sidecar).await;
            living_leader::announce(state);
            living_leader::compare_jobs(sidecar, &mut LoggedReasons::default()).await;
        }
        (_, None, _) => {}
    }
    std::future::pending().await
}

fn publish_state(config: &ExecConfig) -> Result<PublishedState> {
    let Some(path) = &config.state_file else {
        return Ok(PublishedState::in_default_file());
    };
    PublishedState::in_file(path).with_context(|| {
        format!(
            "--state-file {} cannot be used; name a new file in a writable directory",
            path.display()
        )
    })
}

/// Waits for leadership. If this process must exit first, returns the exit code and leaves no lease behind.
async fn campaign<'a>(
    config: &ExecConfig,
    arbiter: &'a Arbiter<'_>,
    pause: Duration,
    signals: &mut Signals,
    network: &mut NetworkWatch,
) -> Result<ControlFlow<u8, Leadership<'a>>> {
    let cancel = CancellationToken::new();
    let mut candidacy = pin!(arbiter.acquire(pause, config.kill_after, &cancel));
    let exit_code = tokio::select! {
        biased;
        exit_code = signals.next_stop() => exit_code,
        () = network.lost() => Ok(NETWORK_LOST),
        result = &mut candidacy => match result {
            Ok(leadership) => return Ok(ControlFlow::Continue(leadership)),
            Err(refusal) => {
                logging::log_fatal_error(IMAGE.name, &refusal);
                return Ok(ControlFlow::Break(REFUSED));
            }
        },
    };

    cancel.cancel();
    if let Ok(leadership) = candidacy.await {
        leadership.release().await;
    }
    Ok(ControlFlow::Break(exit_code?))
}

/// Reports why the command cannot be started, and returns the exit code.
fn report(failure: StartFailure) -> u8 {
    logging::log_fatal_error(IMAGE.name, &anyhow::Error::msg(failure.reason));
    failure.exit_code
}
