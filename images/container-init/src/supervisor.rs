//! The loop of the main thread: starts the program, passes on signals, reaps children, restarts and stops.

mod emulation;
mod end;
mod events;
mod external;
mod follow;
mod job_control;
mod network;
mod start;
mod stop;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use retry_policy::{Backoff, RetryPolicy};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{self, Pid, WaitOptions};

use crate::config::values::Restart;
use crate::config::{Config, Grace, Target, Verbosity};
use crate::output::Streams;
use crate::program::{Parent, Program};
use crate::signal::{self, Received, Signal, Signals};
use crate::terminal::Terminal;
use crate::warn;
use end::Exit;
pub(crate) use events::{Event, Events, Sender};
use external::External;
use follow::Follow;
use network::NetworkWatch;
use stop::Stop;

/// The exit code after a failure of this process itself.
pub(crate) const OWN_FAILURE: u8 = 125;
/// How long killed processes are waited for. One that waits for a broken disk never exits.
const KILL_TIME: Duration = Duration::from_secs(1);
/// Pauses before restarts. A program that has run for as long as the longest pause gets the first one again.
const RESTARTS: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(100),
    pause_max: Duration::from_secs(10),
};
/// Pauses between the checks of something that cannot wake the loop.
const POLLING: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_micros(200),
    pause_max: Duration::from_millis(50),
};

/// The management interface, as the supervisor sees it.
pub(crate) trait Observer {
    /// The program has started or exited.
    fn set_running(&self, is_running: bool);
    /// The first process of the program has exited with this exit code.
    fn exited(&self, exit_code: u8);
    /// The program has exited outside a stop, soon after this signal was passed on to it.
    fn exited_after_signal(&self, signal: Signal, has_succeeded: bool);
    /// The program of a sidecar has exited with an unknown code, and the sidecar waits for its next start.
    fn followed_program_exited(&self);
    /// A sidecar has not found its program.
    fn explain_missing_program(&self, reason: &str);
    /// The program is about to be restarted. Returns true if that must wait for [`Event::Start`].
    fn prepare_restart(&self) -> bool;
    /// A signal has requested a stop. The interface saves and drains, and then sends [`Event::Stop`].
    fn request_stop(&self, signal: Signal);
    /// Whether a shutdown has begun.
    fn is_shutting_down(&self) -> bool;
    /// Shows that the loop works. Returns the longest time until the next call.
    fn beat(&self) -> Duration;
}

/// Supervises the program until it has exited for good.
pub(crate) struct Supervisor {
    config: Config,
    signals: Signals,
    events: Events,
    program: Arc<Program>,
    observer: Option<Box<dyn Observer>>,
    terminal: Option<Terminal>,
    /// Whether a shell has continued this process without the terminal.
    is_in_background: bool,
    /// The standard streams of the program, with `--logs tee`.
    streams: Streams,
    /// The program of a sidecar.
    external: Option<External>,
    /// The search of [`Target::Followed`].
    follow: Option<Follow>,
    network: Option<NetworkWatch>,
    phase: Phase,
    last_exit: Option<Exit>,
    /// The first signal that has requested a stop.
    stop_signal: Option<Signal>,
    stop: Option<Stop>,
    /// The last stop signal that was sent to the whole process group of the program.
    group_stop_signal: Option<Signal>,
    /// The last signal that was passed on to the running program, as it was received, and when.
    last_forwarded: Option<(Signal, Instant)>,
    restart_backoff: Backoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The program waits for [`Event::Start`], or was not found yet, or there is no program.
    Waiting,
    Running {
        pid: Pid,
        since: Instant,
    },
    /// The first process has exited, and the others were signalled to exit. They are killed at `until`, or else by the
    /// container engine.
    Leftovers {
        exit_code: u8,
        until: Option<Instant>,
    },
    Restarting {
        exit_code: u8,
        at: Instant,
    },
    /// This process exits with this code.
    Finished(u8),
}

impl Supervisor {
    pub(crate) fn new(mut config: Config, signals: Signals) -> io::Result<Self> {
        let mut phase = Phase::Waiting;
        let mut external = None;
        let parent = if config.target.is_external() {
            Parent::External
        } else {
            Parent::ThisProcess
        };
        let program = Program::new(parent);
        if let Target::External(pid) = config.target {
            external = Some(External::watch(pid)?);
            program.set_pid(Some(pid));
            phase = Phase::Running {
                pid,
                since: Instant::now(),
            };
        }
        let follow = match &config.target {
            Target::Followed(name) => Some(Follow::new(name.clone())),
            _ => None,
        };
        if config.resets_ignored_signals {
            signal::reset_ignored();
        }
        // PID 1 gets all orphans anyway.
        if config.adopts_orphans && !process::getpid().is_init() {
            config.adopts_orphans = start::adopt_orphans(&config);
        }
        if config.parent_death_signal.is_some()
            && let Err(error) = process::set_parent_process_death_signal(config.parent_death_signal)
        {
            warn(&format!(
                "-p has no effect, because the kernel refuses PR_SET_PDEATHSIG: {error}"
            ));
        }
        Ok(Self {
            config,
            signals,
            events: Events::new(),
            program: Arc::new(program),
            observer: None,
            terminal: None,
            is_in_background: false,
            streams: Streams::default(),
            network: None,
            external,
            follow,
            phase,
            last_exit: None,
            stop_signal: None,
            stop: None,
            group_stop_signal: None,
            last_forwarded: None,
            restart_backoff: RESTARTS.backoff(),
        })
    }

    pub(crate) fn program(&self) -> &Arc<Program> {
        &self.program
    }

    pub(crate) fn sender(&self) -> Sender {
        self.events.sender()
    }

    pub(crate) fn set_streams(&mut self, streams: Streams) {
        self.streams = streams;
    }

    pub(crate) fn set_observer(&mut self, observer: Box<dyn Observer>) {
        observer.set_running(matches!(self.phase, Phase::Running { .. }));
        self.observer = Some(observer);
        if let Some(pid) = self.program.pid() {
            self.report(&format!("the program runs as process {pid}"));
        }
    }

    /// Whether the management interface was started and still works.
    pub(crate) fn has_interface(&self) -> bool {
        self.observer.is_some()
    }

    /// Whether this process is about to exit, for example because the program could not be started.
    pub(crate) fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Finished(_))
    }

    /// Runs until the program has exited for good, and returns the exit code of this process.
    pub(crate) fn run(&mut self) -> u8 {
        loop {
            // Children are reaped first, so that no signal goes to a program that has exited already.
            let has_children = self.reap();
            self.advance(has_children);
            self.advance_search(Instant::now());
            self.advance_network_watch(Instant::now());
            if let Phase::Finished(exit_code) = self.phase {
                self.program.set_paused(false);
                self.streams = Streams::default();
                self.external = None;
                return exit_code;
            }

            let next_search = self.follow.as_ref().and_then(|follow| follow.next_search);
            let next_network_check = self.network.as_ref().map(|watch| watch.next_check);
            let times = [self.phase_end(), next_search, next_network_check];
            self.wait(times.into_iter().flatten().min());
            while let Some(received) = self.signals.next() {
                self.on_signal(received);
            }
            while let Some(event) = self.events.next() {
                self.on_event(event);
            }
        }
    }

    /// Waits after the exit of the program while `is_busy` is true, and reaps children meanwhile. During a stop, waits
    /// at most for `time_in_stop`, and returns false if that was not enough.
    pub(crate) fn wait_while(
        &mut self,
        time_in_stop: Duration,
        is_busy: impl Fn() -> bool,
    ) -> bool {
        let mut deadline = None;
        let mut backoff = POLLING.backoff();
        while is_busy() {
            let now = Instant::now();
            if self.is_stopping() && now >= *deadline.get_or_insert(now + time_in_stop) {
                return false;
            }
            self.wait(Some(now + backoff.next_pause()));

            while let Some(received) = self.signals.next() {
                self.on_signal(received);
            }
            // All events are about the program, which has exited.
            while self.events.next().is_some() {}
            self.reap();
        }
        true
    }

    /// When the present phase must be looked at again, even without a signal or an event.
    fn phase_end(&self) -> Option<Instant> {
        match self.phase {
            Phase::Leftovers { until, .. } => until,
            Phase::Restarting { at, .. } => Some(at),
            Phase::Running { .. } => self.stop.as_ref().and_then(Stop::next_time),
            Phase::Waiting | Phase::Finished(_) => None,
        }
    }

    /// Sleeps until a signal or an event arrives, at the longest until `until`.
    fn wait(&mut self, until: Option<Instant>) {
        let now = Instant::now();
        let next_beat = self.observer.as_ref().map(|observer| now + observer.beat());
        let mut descriptors = vec![self.signals.descriptor(), self.events.descriptor()];
        descriptors.extend(self.external.as_ref().map(External::descriptor));
        let lacks_descriptor = descriptors.iter().any(Option::is_none);
        let next_check = lacks_descriptor.then(|| now + POLLING.pause_max);

        let timeout = [until, next_beat, next_check]
            .into_iter()
            .flatten()
            .min()
            .and_then(|time| Timespec::try_from(time.saturating_duration_since(now)).ok());
        let mut sources: Vec<PollFd<'_>> = descriptors
            .into_iter()
            .flatten()
            .map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN))
            .collect();
        // After an interruption, the loop just looks at everything once more.
        let _ = poll(&mut sources, timeout.as_ref());

        if self.external.as_ref().is_some_and(External::has_exited) {
            self.on_external_exit();
        }
    }

    /// Collects the exit codes of all children that have exited. Returns whether children are left.
    fn reap(&mut self) -> bool {
        loop {
            let mut options = WaitOptions::NOHANG;
            options.set(WaitOptions::UNTRACED, self.follows_suspension());
            let commands = &self.program.commands;
            let (child, status) = match commands.while_none_starts(|| process::wait(options)) {
                Ok(Some(ended)) => ended,
                Ok(None) => return true,
                Err(_) => return false,
            };
            if let Some(number) = status.stopping_signal() {
                self.on_suspension(child, number);
                continue;
            }

            let by_signal = status.terminating_signal().map(|number| 128 + number);
            let code = status.exit_status().or(by_signal);
            let exit_code = code
                .and_then(|code| u8::try_from(code).ok())
                .unwrap_or(OWN_FAILURE);

            match self.phase {
                Phase::Running { pid, since } if pid == child => {
                    self.on_exit(pid, exit_code, since)
                }
                _ if self.program.commands.exited(child, exit_code) => {}
                _ if management::was_helper(child) || crate::log_file::is_helper(child) => {}
                _ => {
                    self.program.orphans_reaped.fetch_add(1, Ordering::Relaxed);
                    if self.config.verbosity >= Verbosity::Orphans {
                        warn(&format!(
                            "reaped the orphan {child}, which exited with code {exit_code}"
                        ));
                    }
                }
            }
        }
    }

    /// Sends the next stop signal, kills leftover processes or restarts the program, when the time for that has come.
    fn advance(&mut self, has_children: bool) {
        let now = Instant::now();
        match self.phase {
            Phase::Running { .. } => self.advance_stop(now),
            Phase::Leftovers { exit_code, until } => {
                // Children can also be commands of health checks, which are not waited for.
                let are_gone = !has_children || self.has_no_leftovers();
                let is_overdue = until.is_some_and(|until| now >= until);
                if are_gone || (self.has_killed_leftovers() && is_overdue) {
                    self.phase = self.after_exit(exit_code);
                } else if is_overdue {
                    warn(
                        "processes left behind by the program did not exit after SIGTERM; killing them",
                    );
                    self.kill_all();
                    if let Some(end) = &mut self.last_exit {
                        end.has_killed_leftovers = true;
                    }
                    let until = Some(now + KILL_TIME);
                    self.phase = Phase::Leftovers { exit_code, until };
                }
            }
            Phase::Restarting { exit_code, .. } if self.is_stopping() => {
                self.phase = Phase::Finished(exit_code)
            }
            Phase::Restarting { at, .. } if now >= at => {
                self.program.restarts.fetch_add(1, Ordering::Relaxed);
                let observer = self.observer.as_deref();
                if observer.is_some_and(Observer::prepare_restart) {
                    self.phase = Phase::Waiting;
                } else {
                    self.start();
                }
            }
            Phase::Restarting { .. } | Phase::Waiting | Phase::Finished(_) => {}
        }
    }

    fn on_signal(&mut self, received: Received) {
        let signal = received.signal;
        let is_resize = signal == Signal::WINCH && received.is_from_kernel;
        if is_resize {
            self.streams.copy_size();
        }
        if signal == Signal::CHILD || (is_resize && self.config.ignores_resize) {
            return;
        }
        let Some(passed_on) = self.config.rewritten(signal) else {
            self.follow_signal(signal);
            return;
        };
        if self.config.begins_stop(signal) && self.on_stop_signal(signal) {
            return;
        }
        let is_forwarded = !self.program.is_external() && self.program.pid().is_some();
        if is_forwarded && !is_resize && signal != Signal::CONT {
            self.last_forwarded = Some((signal, Instant::now()));
        }
        let has_reached_group = !self.program.is_external() && self.send(passed_on);
        if has_reached_group && self.config.begins_stop(signal) {
            self.group_stop_signal = Some(passed_on);
        }
        self.follow_signal(signal);
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Start if self.phase == Phase::Waiting && !self.is_stopping() => self.start(),
            Event::Start => {}
            Event::Fail(reason) => {
                crate::error(&reason);
                self.abandon(OWN_FAILURE);
            }
            Event::Stop(within) => self.begin_stop(within),
            Event::Kill => self.begin_stop(Some(Duration::ZERO)),
            Event::InterfaceFailed => self.continue_without_interface(),
        }
    }

    /// Without the interface, this loop carries out a stop by itself.
    fn continue_without_interface(&mut self) {
        crate::error(
            "the management interface failed; the program keeps running without health checks, hooks and restarts",
        );
        self.observer = None;
        self.program.set_paused(false);
        // A restarted program would not get its saved state.
        self.config.restart = Restart::Never;

        match self.phase {
            Phase::Waiting => self.phase = Phase::Finished(OWN_FAILURE),
            Phase::Restarting { exit_code, .. } => self.phase = Phase::Finished(exit_code),
            _ if self.stop_signal.is_some() => {
                self.begin_stop(self.config.grace.and_then(Grace::after_signal));
            }
            _ => {}
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        let is_shutting_down = self
            .observer
            .as_deref()
            .is_some_and(Observer::is_shutting_down);
        is_shutting_down || self.stop_signal.is_some() || self.stop.is_some()
    }

    /// Records that the program was started or found.
    fn set_running(&mut self, pid: Pid, since: Instant) {
        self.phase = Phase::Running { pid, since };
        self.report(&format!("the program runs as process {pid}"));
        self.set_pid(Some(pid));
    }

    fn set_pid(&self, pid: Option<Pid>) {
        self.program.set_pid(pid);
        if let Some(observer) = &self.observer {
            observer.set_running(pid.is_some());
        }
    }

    /// Sends a signal to the program, if it runs. Returns whether its whole process group has got the signal.
    fn send(&self, signal: Signal) -> bool {
        let Phase::Running { pid, .. } = self.phase else {
            return false;
        };
        if self.config.verbosity == Verbosity::Everything {
            warn(&format!("sending {} to the program", signal::name(signal)));
        }
        let has_reached_group = self.config.signals_group && self.send_to_group(pid, signal);
        if !has_reached_group && process::kill_process(pid, signal) == Err(rustix::io::Errno::PERM)
        {
            let name = signal::name(signal);
            warn(&format!(
                "the program switched to another user and cannot be sent {name}; add the capability KILL"
            ));
        }
        has_reached_group
    }

    /// Sends a signal to the process group of the program. Returns whether that has included the first process.
    fn send_to_group(&self, first: Pid, signal: Signal) -> bool {
        if !self.program.is_external() {
            // The program may have left its group.
            return process::kill_process_group(first, signal).is_ok();
        }

        // The program of a sidecar need not lead its group, and the number 1 as a group would mean all processes.
        let members = self.program.other_group_members();
        members.iter().for_each(|member| member.signal(signal));
        false
    }

    /// Reports an ordinary event.
    fn report(&self, message: &str) {
        if tracing::dispatcher::has_been_set() {
            tracing::info!("{message}");
        } else if self.config.verbosity == Verbosity::Everything {
            warn(message);
        }
    }
}
