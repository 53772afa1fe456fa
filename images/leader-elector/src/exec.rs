//! `leader-elector exec`: runs a command only while this instance leads.
//!
//! This process requests the lease from the [`sidecar`] and renews it. For each lease it starts a [`supervisor`], which
//! starts the command. Both processes know the [`deadlines`] and adopt orphans, so each of them can terminate all
//! processes of the command when the other one is killed or frozen.

mod channel;
mod deadlines;
mod living_leader;
mod long_poll;
mod network;
pub(crate) mod probe;
mod program;
mod reports;
mod sidecar;
mod signals;
mod state_file;
pub(crate) mod supervisor;
mod term;

use std::convert::Infallible;
use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use management::{Builder, LoggedReasons, SharedArgs, blocking, logging};
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::IMAGE;
use crate::config::ExecConfig;
use network::NetworkWatch;
use program::StartFailure;
use reports::Reports;
use sidecar::{Lease, RequestError, Sidecar};
pub(crate) use signals::EarlySignal;
use signals::{Event, Signals};
use state_file::{Role, StateFile};
use term::{Outcome, Term};

/// Exit code after a lost lease: `EX_TEMPFAIL` of sysexits.h.
const LEASE_LOST: u8 = 75;
/// Exit code after a lost network, as in all images.
const NETWORK_LOST: u8 = 1;
/// Exit code if the sidecar refuses the request, as for any wrong configuration.
const REFUSED: u8 = 2;
/// Pause before the next request for a lease, after a failure or a loss.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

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

    let runtime = blocking::runtime(1)
        .context("exec cannot start its event loop; check the limit of open files")?;
    let exit_code = runtime.block_on(run(config, shared));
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

/// Runs the command once for each lease, until it exits by itself or this process must exit.
async fn run(config: &ExecConfig, shared: &SharedArgs) -> Result<u8> {
    let sidecar = Sidecar::new(config)?;
    let mut reports = Reports::default();
    if let Err(failure) = program::check(config) {
        let exit_code = report(failure);
        reports
            .send(sidecar.failure_report(None, Some(exit_code)))
            .await;
        return Ok(exit_code);
    }

    adopt_orphans()?;
    let mut signals = Signals::new().context("exec cannot listen for signals such as SIGTERM")?;
    let mut network = NetworkWatch::new(shared);
    let state = claim_state_file(config)?;
    let publish = |role| {
        if let Some(state) = &state {
            warn_if_unwritten(state.set(role));
        }
    };
    let mut state_of_newcomer = state.as_ref();
    let mut pause = Duration::ZERO;
    loop {
        let result = tokio::select! {
            result = campaign(&sidecar, pause, &mut signals, &mut network) => result?,
            never = publish_living_leader(&sidecar, state_of_newcomer.take()) => match never {},
        };
        let lease = match result {
            ControlFlow::Continue(lease) => lease,
            ControlFlow::Break(exit_code) => return Ok(exit_code),
        };

        publish(Role::Leading);
        let outcome = match Term::start(config, &lease) {
            Ok(term) => term.run(&sidecar, &lease, &mut signals, &mut network).await,
            Err(error) => Err(error),
        };
        if matches!(outcome, Ok(Outcome::Lost | Outcome::Ended(0))) {
            publish(Role::Waiting);
        }
        // The report comes first, because a sidecar that shuts down waits only for the resignation.
        match &outcome {
            Ok(Outcome::Ended(_)) => {}
            Ok(
                Outcome::Crashed(exit_code) | Outcome::NotStarted(StartFailure { exit_code, .. }),
            ) => {
                let request = sidecar.failure_report(Some(&lease), Some(*exit_code));
                reports.send(request).await;
            }
            Ok(Outcome::Lost) | Err(_) => {
                let request = sidecar.failure_report(Some(&lease), None);
                reports.send(request).await;
            }
        }
        // No process of the command is left, so the next leader need not wait for the deadline.
        sidecar.resign(&lease).await;

        match outcome? {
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

/// Lets `probe --ready` pass as soon as another instance has proved that it leads.
async fn publish_living_leader(sidecar: &Sidecar<'_>, state: Option<&StateFile>) -> Infallible {
    if let Some(state) = state {
        living_leader::wait_for(sidecar).await;
        warn_if_unwritten(state.note_living_leader());
        info!("another instance holds the lease; standing by");
    }
    std::future::pending().await
}

fn warn_if_unwritten(result: io::Result<()>) {
    if let Err(error) = result {
        warn!(%error, "writing the state file failed, so `probe` may give a wrong result");
    }
}

/// Only `probe` needs the file, so the default one is optional.
fn claim_state_file(config: &ExecConfig) -> Result<Option<StateFile>> {
    let Some(path) = &config.state_file else {
        return Ok(StateFile::claim(state_file::DEFAULT_PATH.as_ref()).ok());
    };
    let state = StateFile::claim(path).with_context(|| {
        format!(
            "--state-file {} cannot be used; name a new file in a writable directory",
            path.display()
        )
    })?;
    Ok(Some(state))
}

/// Waits for the lease. If this process must exit first, returns the exit code and leaves no lease behind.
async fn campaign(
    sidecar: &Sidecar<'_>,
    pause: Duration,
    signals: &mut Signals,
    network: &mut NetworkWatch,
) -> Result<ControlFlow<u8, Lease>> {
    let cancel = CancellationToken::new();
    let mut candidacy = pin!(wait_for_lease(sidecar, pause, &cancel));
    let exit_code = tokio::select! {
        biased;
        exit_code = wait_for_stop(signals) => exit_code,
        () = network.lost() => Ok(NETWORK_LOST),
        result = &mut candidacy => match result {
            Ok(lease) => return Ok(ControlFlow::Continue(lease)),
            Err(refusal) => {
                logging::log_fatal_error(IMAGE.name, &refusal);
                return Ok(ControlFlow::Break(REFUSED));
            }
        },
    };

    cancel.cancel();
    if let Ok(lease) = candidacy.await {
        sidecar.resign(&lease).await;
    }
    exit_code.map(ControlFlow::Break)
}

/// Waits for a signal that terminates this process while no command runs, and returns the exit code.
async fn wait_for_stop(signals: &mut Signals) -> Result<u8> {
    loop {
        // PID 1 of a container inherits all orphans.
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        if let Event::Signal(signal) = signals.next().await?
            && signal.is_stop_request
        {
            return Ok(program::exit_code_of_signal(signal.number));
        }
    }
}

/// Requests the lease after `pause`, until the sidecar grants it. Fails if the sidecar never will, or after `cancel`.
async fn wait_for_lease(
    sidecar: &Sidecar<'_>,
    mut pause: Duration,
    cancel: &CancellationToken,
) -> Result<Lease> {
    info!(sidecar = sidecar.address(), "waiting for the lease");
    let mut logged_reasons = LoggedReasons::default();
    loop {
        cancel.run_until_cancelled(sleep(pause)).await;
        pause = RETRY_PAUSE;
        match sidecar.acquire(cancel).await {
            Ok(lease) => return Ok(lease),
            Err(error) if cancel.is_cancelled() => return Err(error.into()),
            Err(RequestError::Held) => {}
            Err(RequestError::Refused(reason)) => {
                anyhow::bail!(
                    "the command is not started: the leader-elector at {} refused the request \
                     for a lease: {reason}",
                    sidecar.address()
                )
            }
            Err(error) => {
                let reason = error.to_string();
                if logged_reasons.is_new(&reason) {
                    warn!(
                        reason,
                        "failed to acquire the lease from the sidecar; retrying"
                    );
                }
            }
        }
    }
}

/// Reports why the command cannot be started, and returns the exit code.
fn report(failure: StartFailure) -> u8 {
    logging::log_fatal_error(IMAGE.name, &anyhow::Error::msg(failure.reason));
    failure.exit_code
}
