//! Starts the management interface, which reports the health, the metrics and the state of the program.

use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use management::settings::EffectiveValue;
use management::{
    Builder, Effective, ExitReason, Handle, Heartbeat, Loaded, Signal, StartError, Wrapped,
};
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use super::context::Context;
use super::dump::{self, Dumper};
use super::health::Health;
use super::marks::Marks;
use super::relays::Relays;
use super::state::State;
use super::status::{KILLED, ProgramStatus};
use super::work::Work;
use super::{panics, prepare, send_signal};
use crate::IMAGE;
use crate::config::Args;
use crate::hook::Hook;
use crate::metrics::{self, Metrics};
use crate::probe::Probe;
use crate::signal;
use crate::supervisor::{Event, OWN_FAILURE, Observer, Sender, Supervisor};

const NO_STATE: &str =
    "container-init does not know the state of the program; set --save and --restore";

/// The exit codes that look like a clean stop: success, and termination by SIGINT or SIGTERM.
const CLEAN_CODES: [u8; 3] = [0, 130, 143];

/// The running management interface.
pub(super) struct Interface {
    context: Arc<Context>,
    work: Arc<Work>,
    state: Option<Arc<State>>,
}

/// Reports the events of the supervisor to the management interface.
struct InterfaceObserver {
    context: Arc<Context>,
    heartbeat: Heartbeat,
    running: watch::Sender<bool>,
    status: Arc<ProgramStatus>,
    stop_requests: mpsc::UnboundedSender<Signal>,
    state: Option<Arc<State>>,
    /// The state, if a command restores it before the program starts.
    restored_first: Option<Arc<State>>,
    /// The marks of a sidecar's program, which are removed when it exits.
    marks: Cell<Marks>,
}

impl Interface {
    pub(super) fn start(
        loaded: &Loaded<Args>,
        supervisor: &mut Supervisor,
        relays: &Relays,
    ) -> Result<Self, StartError> {
        let Loaded { args, shared, .. } = loaded;
        let mut effective = loaded.effective.clone();
        hide_secrets(&mut effective, args);
        let (stop_requests, signals) = mpsc::unbounded_channel();
        let builder = Builder::wrapper(IMAGE, shared, signals)?;
        outlive_panics(supervisor.sender());
        let handle = builder.effective(effective).start()?;

        let program = Arc::clone(supervisor.program());
        let context = Arc::new(Context {
            handle: handle.clone(),
            program: Arc::clone(&program),
            args: args.clone(),
            shared: shared.clone(),
            events: supervisor.sender(),
        });
        let is_command = |hook: &Option<Hook>| matches!(hook, Some(Hook::Command(_)));
        if is_command(&args.save) || is_command(&args.drain) {
            program.commands.reserve_for_hooks(handle.runtime());
        }
        if !args.saves() {
            handle.without_saved_state(NO_STATE);
        }
        let state = State::new(&context);
        let work = Arc::new(Work::new(&context, state.clone()));
        handle.set_drain(Arc::<Work>::clone(&work));
        if !program.is_external() {
            // If the time for a shutdown is over before the real code is known, the program is killed.
            handle.set_exit_code(KILLED);
        }
        if supervisor.follows_program() {
            // Kubernetes starts the application only after the startup probe of this sidecar has passed.
            handle.set_started();
        }
        kill_on_abort(Arc::clone(&context));

        let metrics = Arc::new(Metrics::new(
            Arc::clone(&program),
            args.metrics_from.clone(),
            handle.runtime().clone(),
        ));
        handle.set_wrapped(Arc::<Metrics>::clone(&metrics) as Arc<dyn Wrapped>);
        if args.metrics_from.is_some() {
            let metrics = Arc::clone(&metrics);
            handle.add_status(move |facts| metrics.describe(facts));
        }
        let measured_state = state.clone();
        let log_file = relays.log_file.clone();
        let datagrams = relays.forwarder.as_ref().map(|it| Arc::clone(&it.counters));
        handle.set_metrics(move |families| {
            metrics::read(&metrics, families);
            let has_failed = measured_state
                .as_deref()
                .is_some_and(State::has_failed_save);
            metrics::add_last_save(has_failed, families);
            if let Some(log_file) = &log_file {
                metrics::add_lost_lines(log_file.lost_lines(), families);
            }
            if let Some(datagrams) = &datagrams {
                metrics::add_datagrams(datagrams, families);
            }
        });
        handle.set_charts(metrics::CHARTS);
        let status = Arc::new(ProgramStatus::new(Arc::clone(&program), &args.program));
        let shown_status = Arc::clone(&status);
        handle.add_status(move |facts| shown_status.describe(facts));
        if let Some(state) = state.clone() {
            handle.add_status(move |facts| state.describe(facts));
        }
        relays.report_to(&handle);
        let dumper = Dumper {
            program: Arc::clone(&program),
            signal_and_output: args.dump_signal.zip(relays.tee.clone()),
        };
        handle.add_admin_calls(send_signal::CALLS, Arc::clone(&context));
        handle.add_admin_calls(dump::CALLS, dumper);

        let is_restored_first = args.restores_first() && !program.is_external();
        let restored_first = state.clone().filter(|_| is_restored_first);
        let restored_later = state.clone().filter(|_| !is_restored_first);

        let (running, starts) = watch::channel(false);
        Health::start(&context, starts, restored_later, Arc::clone(&work));
        supervisor.set_observer(Box::new(InterfaceObserver {
            context: Arc::clone(&context),
            heartbeat: handle.heartbeat("main"),
            running,
            status,
            stop_requests,
            state: state.clone(),
            restored_first,
            marks: Cell::default(),
        }));
        Ok(Self {
            context,
            work,
            state,
        })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.context.handle
    }

    /// The state, unless another process starts the program.
    pub(super) fn state_of_child(&self) -> Option<Arc<State>> {
        let is_child = !self.context.program.is_external();
        self.state.clone().filter(|_| is_child)
    }

    /// Saves the state after the program has exited with `exit_code`. Returns the exit code of this process.
    pub(super) fn finish_saving(&self, supervisor: &mut Supervisor, mut exit_code: u8) -> u8 {
        let is_due = |state: &Arc<State>| {
            supervisor
                .has_exited_cleanly()
                .is_some_and(|it| state.prepare_save_after_exit(it))
        };
        if self.state.as_ref().is_some_and(is_due) {
            // Code 0 must not hide that the last state is lost.
            let code_if_lost = if exit_code == 0 {
                OWN_FAILURE
            } else {
                exit_code
            };
            self.context.handle.set_exit_code(code_if_lost);
            if !self.save_and_wait(supervisor) {
                exit_code = code_if_lost;
            }
        }

        self.context.handle.set_exit_code(exit_code);
        // The hook --save may still be uploading, or may itself have terminated the program.
        supervisor.wait_while(self.context.shared.grace, || self.is_saving());

        // Without a file or a termination message, only the exit code can report a failed save when the log is gone.
        let is_unrecorded = self
            .state
            .as_deref()
            .is_some_and(State::record_last_failure);
        if is_unrecorded
            && !self.context.shared.kubernetes
            && self.context.handle.is_shutting_down()
            && CLEAN_CODES.contains(&exit_code)
        {
            exit_code = OWN_FAILURE;
            self.context.handle.set_exit_code(exit_code);
        }
        exit_code
    }

    /// Returns whether the state was saved in time.
    fn save_and_wait(&self, supervisor: &mut Supervisor) -> bool {
        let is_saved = Arc::new(OnceLock::new());
        let result = Arc::clone(&is_saved);
        let handle = self.context.handle.clone();
        let save = async move { result.set(handle.save_state().await) };
        self.context.handle.runtime().spawn(save);

        let is_running = || is_saved.get().is_none() && !has_ended(self.handle().state());
        supervisor.wait_while(self.context.shared.grace, is_running);
        if is_saved.get().is_none() {
            tracing::error!(
                "the --save-after-exit hook timed out; keeping the previous state; set a longer --grace"
            );
        }
        is_saved.get() == Some(&true)
    }

    /// Whether a hook is saving the state, and a shutdown has not abandoned it.
    fn is_saving(&self) -> bool {
        self.state.as_deref().is_some_and(State::is_saving) && !has_ended(self.handle().state())
    }

    /// Lets the interface finish its responses, after the program has exited with `exit_code`. Returns the exit code of
    /// this process.
    pub(super) fn finish(self, exit_code: u8) -> u8 {
        self.context.handle.finish_now();
        match self.context.handle.run(self.work) {
            // The management thread may exit the process first, and the code must be the same then.
            reason @ ExitReason::Aborted => reason.code(),
            _ => exit_code,
        }
    }
}

fn has_ended(state: management::State) -> bool {
    matches!(
        state,
        management::State::Stopped | management::State::Failed
    )
}

/// Lets the program keep running after a panic in another thread.
fn outlive_panics(events: Sender) {
    panics::contain(move |thread| match thread {
        "management" => events.send(Event::InterfaceFailed),
        prepare::THREAD => events.send(Event::Fail(
            "failed to prepare the program's start".to_owned(),
        )),
        // Only one request or one check gets no response.
        _ => {}
    });
}

/// A forced shutdown terminates this process at once, and must not leave the program behind.
fn kill_on_abort(context: Arc<Context>) {
    let handle = context.handle.clone();
    let mut states = handle.states();
    handle.runtime().spawn(async move {
        if states.wait_for(|state| has_ended(*state)).await.is_err() {
            return;
        }
        context.events.send(Event::Kill);

        // The management thread exits the process without waiting for the supervisor. It cannot do so during this task.
        let program = &context.program;
        program.commands.kill_all();
        if program.is_external() {
            program.set_paused(false);
        } else if program.is_unfinished.load(Ordering::Relaxed) {
            program.kill_processes();
        }
    });
}

/// Replaces commands in the configuration by copies without their secrets, and adds the program.
fn hide_secrets(effective: &mut Effective, args: &Args) {
    // A URL may have quotes in its password, so a value is not always a command line.
    let text = |text: &str| {
        let checks = Probe::parse_list(text).unwrap_or_default();
        let shown: Vec<String> = checks.iter().map(Probe::to_string).collect();
        json!(shown.join(","))
    };
    for flag in [
        "wait-for",
        "startup",
        "live",
        "ready",
        "drain",
        "undrain",
        "save",
        "save-after-exit",
        "restore",
        "metrics-from",
    ] {
        let Some(mut entry) = effective.get(flag).cloned() else {
            continue;
        };
        entry.value = match &entry.value {
            Value::String(one) => text(one),
            Value::Array(all) => all.iter().filter_map(Value::as_str).map(text).collect(),
            _ => continue,
        };
        effective.insert(flag, entry);
    }
    let words: Vec<_> = args.program.iter().map(|it| it.to_string_lossy()).collect();
    let program = management::secret::hide_in_words(words.iter().map(AsRef::as_ref));
    effective.insert(
        "program",
        EffectiveValue::new(program.into(), management::settings::Source::Flag),
    );
}

impl Observer for InterfaceObserver {
    fn set_running(&self, is_running: bool) {
        self.marks.replace(self.context.marks()).remove_all();
        if is_running {
            self.status.started();
        } else if let Some(state) = &self.state {
            state.program_has_exited();
        }
        self.running.send_replace(is_running);
    }

    fn exited(&self, exit_code: u8) {
        self.status.exited(exit_code);
    }

    fn exited_after_signal(&self, signal: signal::Signal, has_succeeded: bool) {
        let args = &self.context.args;
        let hooks = [
            ("--drain", args.drain.is_some()),
            ("--save", args.save.is_some()),
            (
                "--save-after-exit",
                args.save_after_exit.is_some() && !has_succeeded,
            ),
        ];
        let skipped: Vec<&str> = hooks
            .into_iter()
            .filter_map(|(flag, is_skipped)| is_skipped.then_some(flag))
            .collect();
        if skipped.is_empty() {
            return;
        }
        let name = signal::name(signal);
        tracing::warn!(
            skipped = skipped.join(", "),
            remedy = format!("if {name} is the image's STOPSIGNAL, set --stop {name}"),
            "the program exited after a forwarded signal, without its shutdown hooks"
        );
    }

    fn followed_program_exited(&self) {
        // Kubernetes deploys by replacing the whole pod. Elsewhere, the exit may belong to a restart by the user.
        if self.context.shared.kubernetes {
            management::pod::crashes::record();
        }
    }

    fn explain_missing_program(&self, reason: &str) {
        self.context.handle.explain_not_ready(reason.to_owned());
    }

    fn prepare_restart(&self) -> bool {
        let Some(state) = self.restored_first.clone() else {
            return false;
        };
        let events = self.context.events.clone();
        self.context.handle.runtime().spawn_blocking(move || {
            if state.restore_at_start() {
                events.send(Event::Start);
            }
        });
        true
    }

    fn request_stop(&self, signal: signal::Signal) {
        let request = match signal {
            signal::Signal::INT => Signal::Int,
            _ => Signal::Term,
        };
        // The management thread ends only with the process.
        let _ = self.stop_requests.send(request);
    }

    fn is_shutting_down(&self) -> bool {
        self.context.handle.is_shutting_down()
    }

    fn beat(&self) -> Duration {
        self.heartbeat.beat();
        Heartbeat::PAUSE_MAX
    }
}
