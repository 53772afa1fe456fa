//! The loop of the main thread: starts the program, passes on signals, reaps children, restarts and stops.

mod events;
mod job_control;
mod start;
mod stop;

use std::io::{self, PipeWriter};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{self, Pid, PidfdFlags, WaitOptions};

use crate::config::values::Restart;
use crate::config::{Config, Target, Verbosity};
use crate::program::Program;
use crate::signal::{self, Received, Signal, Signals};
use crate::terminal::Terminal;
use crate::warn;
pub(crate) use events::{Event, Events, Sender};
use stop::Stop;

/// The exit code after a failure of this process itself.
pub(crate) const OWN_FAILURE: u8 = 125;
/// How long processes that the program has left behind get to end, if no stop sets a time.
const LEFTOVER_TIME: Duration = Duration::from_secs(2);
/// How long killed processes are waited for. One that waits for a broken disk never ends.
const KILL_TIME: Duration = Duration::from_secs(1);
/// The pause before the first restart. It doubles with each further one.
const RESTART_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause. A program that has run for this time gets the shortest pause again.
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The longest pause between two checks in [`Supervisor::wait_while`].
const WAIT_PAUSE_MAX: Duration = Duration::from_millis(50);

/// The management interface, as the supervisor sees it.
pub(crate) trait Observer {
    /// The program has started or ended.
    fn set_running(&self, is_running: bool);
    /// The program is about to be restarted. Returns true if that must wait for [`Event::Start`].
    fn prepare_restart(&self) -> bool;
    /// A signal has asked for a stop. The interface saves and drains, and then sends [`Event::Stop`].
    fn request_stop(&self, signal: Signal);
    /// Whether a shutdown has begun.
    fn is_shutting_down(&self) -> bool;
    /// Shows that the loop works. Returns the longest time until the next call.
    fn beat(&self) -> Duration;
}

/// Looks after the program until it has ended for good.
pub(crate) struct Supervisor {
    config: Config,
    signals: Signals,
    events: Events,
    program: Arc<Program>,
    observer: Option<Box<dyn Observer>>,
    terminal: Option<Terminal>,
    /// Whether a shell has continued this process without the terminal.
    is_in_background: bool,
    /// The pipes for the program's standard output and error, with `--logs tee`.
    output: Option<[PipeWriter; 2]>,
    /// Becomes readable when the process of [`Target::Foreign`] ends.
    foreign: Option<OwnedFd>,
    phase: Phase,
    /// The first signal that has asked for a stop.
    stop_signal: Option<Signal>,
    stop: Option<Stop>,
    /// The last stop signal that was sent to the whole process group of the program.
    group_stop_signal: Option<Signal>,
    restart_pause: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The program waits for [`Event::Start`], or there is no program.
    Waiting,
    Running {
        pid: Pid,
        since: Instant,
    },
    /// The first process has ended, and the others were asked to end. They are killed at `until`.
    Leftovers {
        exit_code: u8,
        until: Instant,
        are_killed: bool,
    },
    Restarting {
        exit_code: u8,
        at: Instant,
    },
    /// This process ends with this code.
    Finished(u8),
}

impl Supervisor {
    pub(crate) fn new(config: Config, signals: Signals) -> io::Result<Self> {
        let mut phase = Phase::Waiting;
        let mut foreign = None;
        let mut foreign_pid = None;
        if let Target::Foreign(pid) = config.target {
            foreign = Some(process::pidfd_open(pid, PidfdFlags::empty()).map_err(|error| {
                io::Error::other(format!(
                    "cannot watch process {pid}: {error}; check --pid, and that both containers share their PID namespace"
                ))
            })?);
            foreign_pid = Some(pid);
            phase = Phase::Running {
                pid,
                since: Instant::now(),
            };
        }
        if config.resets_ignored_signals {
            signal::reset_ignored();
        }
        if config.adopts_orphans {
            process::set_child_subreaper(Some(process::getpid()))?;
        }
        if config.parent_death_signal.is_some() {
            process::set_parent_process_death_signal(config.parent_death_signal)?;
        }
        Ok(Self {
            config,
            signals,
            events: Events::new()?,
            program: Arc::new(Program::new(foreign_pid)),
            observer: None,
            terminal: None,
            is_in_background: false,
            output: None,
            foreign,
            phase,
            stop_signal: None,
            stop: None,
            group_stop_signal: None,
            restart_pause: RESTART_PAUSE,
        })
    }

    pub(crate) fn program(&self) -> &Arc<Program> {
        &self.program
    }

    pub(crate) fn sender(&self) -> Sender {
        self.events.sender()
    }

    pub(crate) fn set_output(&mut self, pipes: [PipeWriter; 2]) {
        self.output = Some(pipes);
    }

    pub(crate) fn set_observer(&mut self, observer: Box<dyn Observer>) {
        observer.set_running(matches!(self.phase, Phase::Running { .. }));
        self.observer = Some(observer);
        if let Some(pid) = self.program.pid() {
            self.report(&format!("the program runs as process {pid}"));
        }
    }

    /// The exit code, if the program could not be started.
    pub(crate) fn early_exit_code(&self) -> Option<u8> {
        match self.phase {
            Phase::Finished(exit_code) => Some(exit_code),
            _ => None,
        }
    }

    /// Runs until the program has ended for good, and returns the exit code of this process.
    pub(crate) fn run(&mut self) -> u8 {
        loop {
            // Ends come first, so that no signal goes to a program that has ended already.
            let has_children = self.reap();
            self.advance(has_children);
            if let Phase::Finished(exit_code) = self.phase {
                self.program.set_paused(false);
                self.output = None;
                self.foreign = None;
                return exit_code;
            }

            self.wait(self.phase_end());
            while let Some(received) = self.signals.next() {
                self.on_signal(received);
            }
            while let Some(event) = self.events.next() {
                self.on_event(event);
            }
        }
    }

    /// Waits after the end of the program while `is_busy` is true, and reaps children meanwhile. During a stop, waits
    /// at most for `time_in_stop`, and returns false if that was not enough.
    pub(crate) fn wait_while(
        &mut self,
        time_in_stop: Duration,
        is_busy: impl Fn() -> bool,
    ) -> bool {
        let mut deadline = None;
        let mut pause = Duration::from_micros(200);
        while is_busy() {
            let now = Instant::now();
            if self.is_stopping() && now >= *deadline.get_or_insert(now + time_in_stop) {
                return false;
            }
            self.wait(Some(now + pause));
            pause = (pause * 2).min(WAIT_PAUSE_MAX);

            while let Some(received) = self.signals.next() {
                self.on_signal(received);
            }
            // All events are about the program, which has ended.
            while self.events.next().is_some() {}
            self.reap();
        }
        true
    }

    /// When the present phase must be looked at again, even without a signal or an event.
    fn phase_end(&self) -> Option<Instant> {
        match self.phase {
            Phase::Leftovers { until, .. } => Some(until),
            Phase::Restarting { at, .. } => Some(at),
            Phase::Running { .. } => self.stop.as_ref().map(Stop::next_time),
            Phase::Waiting | Phase::Finished(_) => None,
        }
    }

    /// Sleeps until a signal or an event arrives, at the longest until `until`.
    fn wait(&mut self, until: Option<Instant>) {
        let now = Instant::now();
        let next_beat = self.observer.as_ref().map(|observer| now + observer.beat());
        let wake_up = [until, next_beat].into_iter().flatten().min();
        let timeout =
            wake_up.and_then(|time| Timespec::try_from(time.saturating_duration_since(now)).ok());

        let sources = [self.signals.as_fd(), self.events.as_fd()].into_iter();
        let sources = sources.chain(self.foreign.as_ref().map(AsFd::as_fd));
        let mut sources: Vec<PollFd<'_>> = sources
            .map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN))
            .collect();
        // After an interruption, the loop just looks at everything once more.
        let _ = poll(&mut sources, timeout.as_ref());
        if sources
            .get(2)
            .is_some_and(|foreign| !foreign.revents().is_empty())
        {
            self.report("the process has ended");
            self.phase = Phase::Finished(0);
        }
    }

    /// Collects the exit codes of all children that have ended. Returns whether children are left.
    fn reap(&mut self) -> bool {
        loop {
            let mut options = WaitOptions::NOHANG;
            options.set(WaitOptions::UNTRACED, self.follows_suspension());
            let ended = self
                .program
                .commands
                .while_none_starts(|| process::wait(options));
            let (pid, status) = match ended {
                Ok(Some(ended)) => ended,
                Ok(None) => return true,
                Err(_) => return false,
            };
            if let Some(number) = status.stopping_signal() {
                self.on_suspension(pid, number);
                continue;
            }

            let by_signal = status.terminating_signal().map(|number| 128 + number);
            let exit_code = status
                .exit_status()
                .or(by_signal)
                .and_then(|code| u8::try_from(code).ok());
            let exit_code = exit_code.unwrap_or(OWN_FAILURE);

            match self.phase {
                Phase::Running {
                    pid: program,
                    since,
                } if program == pid => self.on_end(pid, exit_code, since),
                _ if self.program.commands.ended(pid, exit_code) => {}
                _ if management::was_helper(pid) => {}
                _ => {
                    self.program.orphans_reaped.fetch_add(1, Ordering::Relaxed);
                    if self.config.verbosity >= Verbosity::Orphans {
                        warn(&format!(
                            "reaped the orphan {pid}, which ended with code {exit_code}"
                        ));
                    }
                }
            }
        }
    }

    /// The first process of the program has ended.
    fn on_end(&mut self, pid: Pid, exit_code: u8, since: Instant) {
        self.report(&format!("the program has ended with exit code {exit_code}"));
        self.set_pid(None);
        // After `bg`, the terminal belongs to the shell.
        if let Some(terminal) = self.terminal.take()
            && !self.is_in_background
        {
            terminal.give_to(nix::unistd::getpgrp());
        }
        if since.elapsed() > RESTART_PAUSE_MAX {
            self.restart_pause = RESTART_PAUSE;
        }

        let exit_code = self.config.mapped(exit_code);
        if !self.config.adopts_orphans && !process::getpid().is_init() {
            self.phase = Phase::Finished(exit_code);
            return;
        }
        let has_leftovers = self.ask_leftovers_to_end(pid);
        let has_own_name = self.config.grace.is_some();
        if has_leftovers && has_own_name && exit_code == 0 && !self.is_stopping() {
            warn(
                "the program has ended and left processes behind, which are stopped now; if it is a server that \
                 goes to the background, make it stay in the foreground",
            );
        }
        // A shell that dies of a stop signal leaves its children behind, which need their time to finish.
        let time_of_stop = self.stop.as_ref().map(Stop::deadline);
        let until = match (time_of_stop, self.stop_signal) {
            (Some(deadline), _) => deadline,
            (None, Some(_)) => Instant::now() + self.config.grace.unwrap_or(stop::GRACE_DEFAULT),
            (None, None) => Instant::now() + LEFTOVER_TIME,
        };
        self.phase = Phase::Leftovers {
            exit_code,
            until,
            are_killed: false,
        };
    }

    /// Sends the next stop signal, kills leftover processes or restarts the program, when the time for that has come.
    fn advance(&mut self, has_children: bool) {
        let now = Instant::now();
        match self.phase {
            Phase::Running { .. } => self.advance_stop(now),
            Phase::Leftovers {
                exit_code,
                until,
                are_killed,
            } => {
                // Children can also be commands of health checks, which are not waited for.
                let are_gone = !has_children || self.has_no_leftovers();
                if are_gone || (are_killed && now >= until) {
                    self.phase = self.after_end(exit_code);
                } else if now >= until {
                    warn(
                        "processes that the program has left behind did not end after SIGTERM; killing them",
                    );
                    self.kill_all();
                    self.phase = Phase::Leftovers {
                        exit_code,
                        until: now + KILL_TIME,
                        are_killed: true,
                    };
                }
            }
            Phase::Restarting { exit_code, .. } if self.is_stopping() => {
                self.phase = Phase::Finished(exit_code)
            }
            Phase::Restarting { at, .. } if now >= at => {
                self.program.restarts.fetch_add(1, Ordering::Relaxed);
                if self
                    .observer
                    .as_ref()
                    .is_some_and(|it| it.prepare_restart())
                {
                    self.phase = Phase::Waiting;
                } else {
                    self.start();
                }
            }
            Phase::Restarting { .. } | Phase::Waiting | Phase::Finished(_) => {}
        }
    }

    /// Decides between a restart and the end.
    fn after_end(&mut self, exit_code: u8) -> Phase {
        let restarts = self.program.restarts.load(Ordering::Relaxed);
        let may_restart = matches!(self.config.restart, Restart::OnFailure(max) if restarts < max);
        if exit_code == 0 || self.config.restart == Restart::Never || self.is_stopping() {
            return Phase::Finished(exit_code);
        }
        if !may_restart {
            warn(&format!(
                "the program has failed with exit code {exit_code}, and --restart allows no further start"
            ));
            return Phase::Finished(exit_code);
        }
        let pause = self.restart_pause;
        self.restart_pause = (pause * 2).min(RESTART_PAUSE_MAX);
        let time = management::duration::format(pause);
        warn(&format!(
            "the program has failed with exit code {exit_code}; starting it again in {time}"
        ));
        Phase::Restarting {
            exit_code,
            at: Instant::now() + pause,
        }
    }

    fn on_signal(
        &mut self,
        Received {
            signal,
            is_from_kernel,
        }: Received,
    ) {
        let is_resize = signal == Signal::WINCH && is_from_kernel;
        if signal == Signal::CHILD || (is_resize && self.config.ignores_resize) {
            return;
        }
        let Some(passed_on) = self.config.rewritten(signal) else {
            return;
        };
        if self.config.begins_stop(signal) && self.on_stop_signal(signal) {
            return;
        }
        let has_reached_group = !self.program.is_foreign() && self.send(passed_on);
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
                warn(&reason);
                self.abandon(OWN_FAILURE);
            }
            Event::Stop(within) => self.begin_stop(within),
            Event::Kill => self.begin_stop(Duration::ZERO),
        }
    }

    fn is_stopping(&self) -> bool {
        let is_shutting_down = self
            .observer
            .as_ref()
            .is_some_and(|it| it.is_shutting_down());
        is_shutting_down || self.stop_signal.is_some() || self.stop.is_some()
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
        // The program may have left its group.
        let has_reached_group =
            self.config.signals_group && process::kill_process_group(pid, signal).is_ok();
        if !has_reached_group && process::kill_process(pid, signal) == Err(rustix::io::Errno::PERM)
        {
            let name = signal::name(signal);
            warn(&format!(
                "the program has become another user, and cannot be sent {name}; add the capability KILL"
            ));
        }
        has_reached_group
    }

    /// Reports an ordinary event.
    fn report(&self, message: &str) {
        if self.observer.is_some() {
            tracing::info!("{message}");
        } else if self.config.verbosity == Verbosity::Everything {
            warn(message);
        }
    }
}
