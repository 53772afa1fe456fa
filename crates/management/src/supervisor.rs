//! Runs the management thread, which serves HTTP, samples heartbeats, receives signals and drives the lifecycle.

use std::io;
use std::net;
use std::os::unix;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use axum::Router;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::core::Core;
use crate::health::{lock, moment};
use crate::lifecycle::{ExitReason, Request, Step};
use crate::listener::{Slots, accept_all};
use crate::server::{Peer, serve};
use crate::signals::{self, Signal};
use crate::{api, logging, network_loss};

/// The most connections that each management listener keeps open.
const CONNECTIONS_MAX: usize = 128;
/// How long a connection to the probe listener may stay open. The admin listener has no such limit, because clients
/// follow the log there.
const PROBE_LIFE_MAX: Duration = Duration::from_mins(1);
/// The minimum time that `main` gets to return after it has received the exit reason.
const LAST_RESORT: Duration = Duration::from_secs(1);
/// The pause before an immediate exit, so that the client that requested it still gets its answer.
const LAST_ANSWER: Duration = Duration::from_millis(50);

/// The bound sockets of the management interface.
pub(crate) struct Listeners {
    pub(crate) probe: net::TcpListener,
    pub(crate) admin: net::TcpListener,
    pub(crate) socket: Option<unix::net::UnixListener>,
}

/// The sockets and the signal channel of the management thread, registered with its runtime.
pub(crate) struct Setup {
    probe: TcpListener,
    admin: TcpListener,
    socket: Option<UnixListener>,
    signals: Option<mpsc::UnboundedReceiver<Signal>>,
    detached: bool,
}

// === impl Setup ===

impl Setup {
    /// Registers the sockets and signal handlers. The caller must have entered the management runtime.
    pub(crate) fn new(
        core: &Arc<Core>,
        listeners: Listeners,
        signals: Option<mpsc::UnboundedReceiver<Signal>>,
        detached: bool,
    ) -> io::Result<Self> {
        let signals = match (signals, detached) {
            (Some(signals), _) => Some(signals),
            (None, false) => Some(signals::listen(&core.tasks)?),
            (None, true) => None,
        };
        Ok(Self {
            probe: TcpListener::from_std(listeners.probe)?,
            admin: TcpListener::from_std(listeners.admin)?,
            socket: listeners.socket.map(UnixListener::from_std).transpose()?,
            signals,
            detached,
        })
    }
}

/// Runs the management interface until the process ends.
pub(crate) async fn run(core: Arc<Core>, setup: Setup) {
    let Setup {
        probe,
        admin,
        socket,
        signals,
        detached,
    } = setup;
    let admin_api = api::admin(&core);
    let slots = |name, leaves| {
        let slots = Arc::new(Slots::new(CONNECTIONS_MAX, leaves));
        lock(&core.own_listeners).push((name, Arc::clone(slots.requests())));
        slots
    };
    tcp(
        &core,
        "probe",
        probe,
        slots("probe", None),
        api::probe(&core),
        Some(PROBE_LIFE_MAX),
    );
    tcp(
        &core,
        "admin",
        admin,
        slots("admin", Some(2)),
        admin_api.clone(),
        None,
    );
    if let Some(socket) = socket {
        unix_socket(&core, socket, slots("admin socket", Some(2)), admin_api);
    }
    let sample_core = Arc::clone(&core);
    core.tasks.spawn(async move { sample(&sample_core).await });
    let network_core = Arc::clone(&core);
    core.tasks
        .spawn(async move { network_loss::watch(&network_core).await });
    let logs = core.logs.clone();
    core.tasks.spawn(async move { logs.expire().await });
    if let Some(signals) = signals {
        let core = Arc::clone(&core);
        core.clone()
            .tasks
            .spawn(async move { receive(&core, signals).await });
    }
    let reason = drive(&core).await;
    core.finish(&reason);
    if detached {
        // Keep serving, so that a test can still read the probes after the shutdown.
        return std::future::pending().await;
    }
    // Do not wait for `main` after an abort, or if it has not set a drain and so is probably still starting.
    if reason == ExitReason::Aborted || lock(&core.drain).is_none() {
        tokio::time::sleep(LAST_ANSWER).await;
    } else {
        tokio::time::sleep(time_for_main(&core)).await;
        tracing::error!(
            target: "management",
            "the program did not exit in time after its shutdown; it is ended now"
        );
    }
    let chosen = lock(&core.exit_code).filter(|_| reason != ExitReason::Aborted);
    end(chosen.unwrap_or(reason.code()));
}

fn tcp(
    core: &Arc<Core>,
    name: &'static str,
    socket: TcpListener,
    slots: Arc<Slots>,
    router: Router,
    life_max: Option<Duration>,
) {
    let tasks = core.tasks.clone();
    core.tasks.spawn(async move {
        let serve = |(stream, peer), slot| {
            serve(
                stream,
                slot,
                Some(Peer::Tcp(peer)),
                router.clone(),
                life_max,
            )
        };
        let accept = |context: &mut Context<'_>| socket.poll_accept(context);
        accept_all(name, accept, &slots, &tasks, b"", serve).await;
    });
}

fn unix_socket(core: &Arc<Core>, socket: UnixListener, slots: Arc<Slots>, router: Router) {
    let tasks = core.tasks.clone();
    core.tasks.spawn(async move {
        let serve = |(stream, _), slot| serve(stream, slot, Some(Peer::Unix), router.clone(), None);
        let accept = |context: &mut Context<'_>| socket.poll_accept(context);
        accept_all("admin socket", accept, &slots, &tasks, b"", serve).await;
    });
}

/// Carries out the steps of the lifecycle state machine until it gives an exit reason.
async fn drive(core: &Arc<Core>) -> ExitReason {
    let mut has_begun_stop = false;
    loop {
        let mut load = core.load();
        let in_flight = load.in_flight;
        if !core.with_machine(|machine, _| machine.accepting()) {
            // Management's own requests count only once work is refused. Probes arrive all the time, and must not
            // prolong the time in which work is accepted.
            load.in_flight += core.own_in_flight();
        }
        let step = core.with_machine(|machine, now| machine.next(now, load));
        // Read the drain after the step. If the image sets it at the same time, either this loop or `Core::set_drain`
        // then tells it to stop accepting.
        let drain = lock(&core.drain).clone();
        if let (Step::Wait(_), false, Some(drain)) = (&step, has_begun_stop, &drain)
            && let Some(within) = core.with_machine(|machine, now| machine.time_to_stop(now))
        {
            has_begun_stop = true;
            drain.begin_stop(within);
        }
        match step {
            Step::Wait(None) => core.changed.notified().await,
            Step::Wait(Some(until)) => {
                let left = until.saturating_sub(core.now());
                tokio::select! {
                    () = core.changed.notified() => {}
                    () = tokio::time::sleep(left) => {}
                }
            }
            Step::StopAccepting => {
                tracing::info!(target: "management", in_flight, "new work is refused");
                drain.iter().for_each(|drain| drain.stop_accepting());
            }
            Step::Undrain => {
                let result = drain.as_ref().map_or(Ok(()), |drain| drain.undrain());
                core.with_machine(|machine, now| machine.undrained(now, result.is_ok()));
                let error = result.err();
                let previous_error = std::mem::replace(&mut *lock(&core.in_the_way), error.clone());
                match error {
                    None => tracing::info!(target: "management", "new work is accepted again"),
                    // The same error is logged once, not at each retry.
                    Some(_) if error == previous_error => {}
                    Some(error) => {
                        tracing::warn!(
                            target: "management",
                            error,
                            "accepting new work again failed; trying until it succeeds"
                        );
                    }
                }
            }
            Step::Pause => {
                tracing::info!(target: "management", "paused: no new work is started");
                drain.iter().for_each(|drain| drain.pause());
            }
            Step::Resume => {
                tracing::info!(target: "management", "the pause has ended");
                drain.iter().for_each(|drain| drain.resume());
            }
            Step::Save => save(core),
            Step::GiveUpSave => tracing::error!(
                target: "management",
                "the time is over and the state is not saved yet; the state that was saved before stays"
            ),
            Step::Close { in_flight } => {
                match in_flight {
                    0 => tracing::info!(target: "management", in_flight, "all work is finished"),
                    _ => abandon(core, in_flight),
                }
                drain.iter().for_each(|drain| drain.close());
            }
            Step::Finish(reason) => {
                tracing::info!(target: "management", %reason, "the process ends");
                return reason;
            }
        }
    }
}

/// Saves the state in a task, and tells the lifecycle when that has ended.
fn save(core: &Arc<Core>) {
    let task_core = Arc::clone(core);
    core.tasks.spawn(async move {
        // A failure is logged, and the shutdown goes on.
        let _ = task_core.saved_state.save().await;
        task_core.with_machine(|machine, _| machine.saved());
        task_core.changed.notify_one();
    });
}

/// How long `main` may take to return after the shutdown.
fn time_for_main(core: &Core) -> Duration {
    core.with_machine(|machine, now| {
        let margin = machine.plan().margin().max(LAST_RESORT);
        match machine.preempted_until() {
            Some(deadline) => margin.min(deadline.saturating_sub(now + LAST_ANSWER)),
            None => margin,
        }
    })
}

/// Logs the work that is abandoned because the grace period is over.
fn abandon(core: &Core, in_flight: u64) {
    tracing::warn!(target: "management", in_flight, "the grace is over: unfinished work is given up");
    for (listener, requests) in core.open_requests() {
        tracing::warn!(
            target: "management",
            listener,
            requests,
            "the grace is over: requests are cut off before their answers were sent completely"
        );
    }
}

/// Samples the heartbeats at intervals, and checks whether a watched thread has ended.
async fn sample(core: &Core) {
    loop {
        moment(core.started, core.heartbeats.interval()).await;
        core.heartbeats.sample(Instant::now());
        let watched = std::mem::take(&mut *lock(&core.watched));
        let alive: Vec<_> = watched
            .into_iter()
            .filter_map(|mut thread| thread.alive(core).then_some(thread))
            .collect();
        lock(&core.watched).extend(alive);
    }
}

async fn receive(core: &Core, mut signals: mpsc::UnboundedReceiver<Signal>) {
    while let Some(signal) = signals.recv().await {
        tracing::info!(target: "management", ?signal, "signal received");
        if matches!(signal, Signal::Term | Signal::Int) {
            // `Request::StopSignal` is allowed in every state, so there is no error to handle.
            let _ = core.request(Request::StopSignal);
        } else if let Some(action) = core.action(signal) {
            action();
        } else {
            by_default(core, signal);
        }
    }
}

fn by_default(core: &Core, signal: Signal) {
    match signal {
        Signal::Hup => {
            if let Err(error) = core.logs.reopen() {
                tracing::warn!(target: "management", %error, "{}", logging::REOPEN_FAILED);
            }
        }
        Signal::Ttin | Signal::Ttou => {
            let step = if signal == Signal::Ttin { 1 } else { -1 };
            if let Err(error) = core.logs.step_level(step) {
                tracing::warn!(target: "management", %error, "changing the log level failed");
            }
        }
        _ => {}
    }
}

/// Flushes the log and exits the process without waiting for `main` to return.
#[expect(clippy::exit, reason = "the grace was promised to the orchestrator")]
fn end(exit_code: u8) -> ! {
    logging::flush();
    std::process::exit(i32::from(exit_code));
}
