//! Carries out the steps of the lifecycle: calls the hooks of the image, saves its state and exits the process.

use std::sync::Arc;
use std::time::Duration;

use telemetry::logging;
use tokio_util::task::TaskTracker;

use crate::control::Lifecycle;
use crate::saved_state::StateStore;
use crate::sequence::{ExitReason, State, Step};
use crate::termination::{self, Topic};

/// The minimum time that `main` gets to return after it has received the exit reason.
const EXIT_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// How long an image may wait for its threads and commands after the shutdown sequence has ended. This is a little
/// less than the time after which the process exits without waiting for `main`.
pub const CLEANUP_TIME: Duration = EXIT_TIMEOUT_MIN.saturating_sub(Duration::from_millis(100));
/// The pause before an immediate exit, so that the client that requested it still gets its response.
const EXIT_DELAY: Duration = Duration::from_millis(50);

/// Termination messages for a process that is killed during its shutdown.
const SAVE_UNFINISHED: &str =
    "the process exited while saving its state; changes since the previous save are lost";
const SAVED_ONLY_FIRST: &str = "the process saved its state at the start of its shutdown, but exited before its \
                                final save; any changes in between are lost";

/// Runs the lifecycle until the process must exit, and sends the reason to all callers of [`Lifecycle::wait`].
pub async fn run(
    lifecycle: &Arc<Lifecycle>,
    store: &Arc<StateStore>,
    tasks: &TaskTracker,
) -> ExitReason {
    let reason = drive(lifecycle, store, tasks).await;
    lifecycle.finish(&reason);
    reason
}

/// Gives `main` some time to return after [`run`] has ended, and then exits the process.
pub async fn exit_after_main(lifecycle: &Lifecycle, reason: &ExitReason) {
    let is_aborted = *reason == ExitReason::Aborted;
    // Do not wait for `main` after an abort, or if it has not set a drain and so is probably still starting.
    if is_aborted || lifecycle.drain().is_none() {
        tokio::time::sleep(EXIT_DELAY).await;
    } else {
        tokio::time::sleep(time_for_main(lifecycle)).await;
        tracing::error!(
            target: "management",
            "the process did not exit in time after its shutdown; forcing exit"
        );
    }
    let chosen = lifecycle.exit_code().filter(|_| !is_aborted);
    exit(chosen.unwrap_or(reason.code()));
}

/// Saves the state of a process that is about to exit, and keeps the termination message up to date meanwhile. Returns
/// whether the save has succeeded; the reason of a failure is logged.
pub async fn save_before_exit(lifecycle: &Lifecycle, store: &StateStore) -> bool {
    let (is_after_drain, is_followed) = lifecycle.with_machine(|machine, _| {
        (
            machine.state() == State::Saving,
            machine.saves_after_drain(),
        )
    });
    let set_loss = |text: Option<&str>| termination::set(lifecycle.image, Topic::State, text);
    // In Kubernetes, the save before the drain has left a more exact message.
    if !(is_after_drain && lifecycle.in_kubernetes) {
        set_loss(Some(SAVE_UNFINISHED));
    }

    let result = store.save().await;
    match &result {
        Ok(()) => set_loss(is_followed.then_some(SAVED_ONLY_FIRST)),
        Err(problem) => set_loss(Some(problem.detail())),
    }
    result.is_ok()
}

/// Carries out the steps of the lifecycle state machine until it gives an exit reason.
async fn drive(
    lifecycle: &Arc<Lifecycle>,
    store: &Arc<StateStore>,
    tasks: &TaskTracker,
) -> ExitReason {
    let mut has_begun_stop = false;
    loop {
        let mut load = lifecycle.load();
        let in_flight = load.in_flight;
        if !lifecycle.is_accepting() {
            // Management's own requests count only once work is refused. Probes arrive all the time, and must not
            // prolong the time in which work is accepted.
            load.in_flight += lifecycle.own_in_flight();
        }
        let outlasts_grace = lifecycle.outlasts_grace();
        let step = lifecycle.with_machine(|machine, now| {
            if outlasts_grace {
                machine.postpone(now);
            }
            machine.next(now, load)
        });
        // Read the drain after the step. If the image sets it at the same time, either this loop or
        // `Lifecycle::set_drain` then calls `stop_accepting`.
        let drain = lifecycle.drain();
        if let (Step::Wait(_), false, Some(drain)) = (&step, has_begun_stop, &drain)
            && let Some(within) = lifecycle.with_machine(|machine, now| machine.time_to_stop(now))
        {
            has_begun_stop = true;
            drain.begin_stop(within);
        }
        if let Some(drain) = &drain
            && lifecycle.is_ending()
        {
            lifecycle.report_loss(drain.loss().as_deref());
        }
        match step {
            Step::Wait(None) => lifecycle.changed.notified().await,
            Step::Wait(Some(until)) => {
                let left = until.saturating_sub(lifecycle.now());
                tokio::select! {
                    () = lifecycle.changed.notified() => {}
                    () = tokio::time::sleep(left) => {}
                }
            }
            Step::StopAccepting => {
                let effect = drain
                    .as_ref()
                    .and_then(|drain| drain.drain_effect())
                    .unwrap_or("new work is refused");
                tracing::info!(target: "management", in_flight, "{effect}");
                drain.iter().for_each(|drain| drain.stop_accepting());
            }
            Step::Undrain => {
                let result = drain.as_ref().map_or(Ok(()), |drain| drain.undrain());
                lifecycle.with_machine(|machine, now| machine.undrained(now, result.is_ok()));
                let error = result.err().map(|error| format!("{error:#}"));
                let previous_error =
                    std::mem::replace(&mut *lifecycle.undrain_error.lock(), error.clone());
                match error {
                    None => tracing::info!(target: "management", "new work is accepted again"),
                    // The same error is logged once, not at each retry.
                    Some(_) if error == previous_error => {}
                    Some(error) => {
                        tracing::warn!(
                            target: "management",
                            error,
                            "accepting new work again failed; retrying"
                        );
                    }
                }
            }
            Step::Pause => {
                let effect = drain.as_ref().and_then(|drain| drain.pause_effect());
                tracing::info!(target: "management", effect, "paused: no new work is started");
                drain.iter().for_each(|drain| drain.pause());
            }
            Step::Resume => {
                tracing::info!(target: "management", "the pause has ended");
                drain.iter().for_each(|drain| drain.resume());
            }
            Step::Save => save(lifecycle, store, tasks),
            Step::SaveTimedOut => tracing::error!(
                target: "management",
                "timed out saving the state; the previously saved state is kept"
            ),
            Step::Close { in_flight } => {
                match in_flight {
                    0 => tracing::info!(target: "management", in_flight, "all work is finished"),
                    _ => abandon(lifecycle, in_flight),
                }
                drain.iter().for_each(|drain| drain.close());
            }
            Step::Finish(reason) => {
                tracing::info!(target: "management", %reason, "the process is exiting");
                return reason;
            }
        }
    }
}

/// Saves the state in a task, and notifies the lifecycle when the save has finished.
fn save(lifecycle: &Arc<Lifecycle>, store: &Arc<StateStore>, tasks: &TaskTracker) {
    let lifecycle = Arc::clone(lifecycle);
    let store = Arc::clone(store);
    tasks.spawn(async move {
        // A failure is logged, and the shutdown continues.
        save_before_exit(&lifecycle, &store).await;
        lifecycle.with_machine(|machine, _| machine.saved());
        lifecycle.changed.notify_one();
    });
}

/// How long `main` may take to return after the shutdown.
fn time_for_main(lifecycle: &Lifecycle) -> Duration {
    lifecycle.with_machine(|machine, now| {
        let margin = machine.plan().margin().max(EXIT_TIMEOUT_MIN);
        match machine.preempted_until() {
            Some(deadline) => margin.min(deadline.saturating_sub(now + EXIT_DELAY)),
            None => margin,
        }
    })
}

/// Logs the work that is abandoned because the grace period is over.
fn abandon(lifecycle: &Lifecycle, in_flight: u64) {
    tracing::warn!(target: "management", in_flight, "grace period expired: abandoning unfinished work");
    for (listener, requests) in lifecycle.open_requests() {
        tracing::warn!(
            target: "management",
            listener,
            requests,
            "grace period expired: closing connections with incomplete responses"
        );
    }
}

/// Flushes the log and exits the process without waiting for `main` to return.
#[expect(clippy::exit, reason = "the process must exit within its grace period")]
fn exit(exit_code: u8) -> ! {
    logging::flush();
    std::process::exit(i32::from(exit_code));
}
