//! Starts the management interface, which reports the health, the metrics and the state of the program.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use management::settings::EffectiveValue;
use management::{Builder, Effective, ExitReason, Handle, Heartbeat, Loaded, Signal, Wrapped};
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use super::dump::{self, Dumper};
use super::health::Health;
use super::state::State;
use super::work::Work;
use crate::IMAGE;
use crate::config::Args;
use crate::hook::Hook;
use crate::metrics::{self, Metrics};
use crate::output::Tee;
use crate::probe::{Caller, Probe};
use crate::program::Program;
use crate::signal;
use crate::supervisor::{Event, Observer, Sender, Supervisor};

/// The exit code of a program that was killed with SIGKILL.
const KILLED: u8 = 137;
const NO_STATE: &str =
    "container-init does not know the state of the program; set --save and --restore";

/// The running management interface.
pub(super) struct Interface {
    handle: Handle,
    work: Arc<Work>,
    state: Option<Arc<State>>,
    /// Whether a command restores the state before the program starts.
    is_restored_first: bool,
}

/// Passes on what the supervisor sees.
struct Link {
    handle: Handle,
    heartbeat: Heartbeat,
    running: watch::Sender<bool>,
    stop_requests: mpsc::UnboundedSender<Signal>,
    state: Option<Arc<State>>,
    /// Whether a command restores the state before the program starts.
    is_restored_first: bool,
    events: Sender,
}

impl Interface {
    pub(super) fn start(
        loaded: Loaded<Args>,
        supervisor: &mut Supervisor,
        tee: Option<&Arc<Tee>>,
    ) -> Result<Self> {
        let Loaded {
            args,
            shared,
            mut effective,
            ..
        } = loaded;
        hide_secrets(&mut effective, &args);
        let (stop_requests, signals) = mpsc::unbounded_channel();
        let handle = Builder::wrapper(IMAGE, &shared, signals)?
            .effective(effective)
            .start()?;

        let program = Arc::clone(supervisor.program());
        let caller = Caller {
            program: Arc::clone(&program),
        };
        if args.save.is_none() {
            handle.without_saved_state(NO_STATE);
        }
        let state = State::new(&handle, &caller, &args, &shared, supervisor.sender());
        let has_drain = args.drain.is_some() || shared.plan().pre_drain_s > 0.0;
        let work = Arc::new(Work::new(
            &handle,
            caller.clone(),
            &args,
            supervisor.sender(),
            state.clone().filter(|_| has_drain),
        ));
        handle.set_drain(Arc::<Work>::clone(&work));
        if !program.is_foreign() {
            // If the time for a shutdown is over before the real code is known, the program is killed.
            handle.set_exit_code(KILLED);
        }
        kill_on_abort(&handle, supervisor.sender(), Arc::clone(&program));

        let metrics = Arc::new(Metrics::new(
            Arc::clone(&program),
            args.metrics_from.clone(),
            handle.runtime().clone(),
        ));
        handle.set_wrapped(Arc::<Metrics>::clone(&metrics) as Arc<dyn Wrapped>);
        handle.set_metrics(move |families| metrics::read(&metrics, families));
        handle.set_charts(metrics::CHARTS);
        if let Some(tee) = tee {
            tee.publish_to(handle.clone())?;
        }
        let way = args.dump_signal.zip(tee.cloned());
        handle.add_admin_calls(dump::CALLS, Dumper { program, way });

        let is_restored_first =
            matches!(args.restore, Some(Hook::Command(_))) && !caller.program.is_foreign();
        let restored_later = state.clone().filter(|_| !is_restored_first);

        let (running, starts) = watch::channel(false);
        Health::start(
            &handle,
            caller,
            &args,
            starts,
            restored_later,
            Arc::clone(&work),
        );
        let heartbeat = handle.heartbeat("main");
        supervisor.set_observer(Box::new(Link {
            handle: handle.clone(),
            heartbeat,
            running,
            stop_requests,
            state: state.clone(),
            is_restored_first,
            events: supervisor.sender(),
        }));
        Ok(Self {
            handle,
            work,
            state,
            is_restored_first,
        })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }

    pub(super) fn state_to_restore_first(&self) -> Option<Arc<State>> {
        self.state.clone().filter(|_| self.is_restored_first)
    }

    /// Whether the hook `--save` is running, and a shutdown has not given it up.
    pub(super) fn is_saving(&self) -> bool {
        let is_running = |state: &Arc<State>| state.is_saving.load(Ordering::SeqCst);
        self.state.as_ref().is_some_and(is_running) && !has_ended(self.handle.state())
    }

    /// Lets the interface finish its answers, after the program has ended with `exit_code`. Returns the exit code of
    /// this process.
    pub(super) fn finish(self, exit_code: u8) -> u8 {
        self.handle.finish_now();
        match self.handle.run(self.work) {
            // The management thread may end the process first, and the code must be the same then.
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

/// A forced shutdown ends this process at once, and must not leave the program behind.
fn kill_on_abort(handle: &Handle, events: Sender, program: Arc<Program>) {
    let mut states = handle.states();
    handle.runtime().spawn(async move {
        if states.wait_for(|state| has_ended(*state)).await.is_err() {
            return;
        }
        events.send(Event::Kill);

        // The management thread ends the process without waiting for the supervisor. It cannot do so during this task.
        program.commands.kill_all();
        if program.is_foreign() {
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
    let words: Vec<_> = args
        .program
        .iter()
        .map(|word| word.to_string_lossy())
        .collect();
    let program = management::secret::hide_in_words(words.iter().map(AsRef::as_ref));
    effective.insert(
        "program",
        EffectiveValue::new(program.into(), management::settings::Source::Flag),
    );
}

impl Observer for Link {
    fn set_running(&self, is_running: bool) {
        if !is_running && let Some(state) = &self.state {
            state.is_restored.store(false, Ordering::Relaxed);
        }
        self.running.send_replace(is_running);
    }

    fn prepare_restart(&self) -> bool {
        let Some(state) = self.state.clone().filter(|_| self.is_restored_first) else {
            return false;
        };
        let events = self.events.clone();
        self.handle.runtime().spawn_blocking(move || {
            state.restore_at_start();
            events.send(Event::Start);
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
        self.handle.is_shutting_down()
    }

    fn beat(&self) -> Duration {
        self.heartbeat.beat();
        Heartbeat::PAUSE_MAX
    }
}
