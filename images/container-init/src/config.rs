//! Reads the settings from the command line, environment variables and the configuration file.

mod args;
pub(crate) mod combinations;
pub(crate) mod emulation;
#[cfg(test)]
mod generated;
mod outline;
mod subcommands;
pub(crate) mod values;

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::{Args as _, Command};
use management::settings::{ProcessEnvironment, yaml_settings_file};
use management::{ConfigError, Invocation, LoadError, Loaded, Location, SharedArgs};
use rustix::process::Pid;

use crate::IMAGE;
use crate::ctl::CtlCommand;
use crate::signal::Signal;
use crate::spawn::Isolation;
pub(crate) use args::{Args, Logs, Switch};
use emulation::Tool;
pub(crate) use subcommands::{CheckArgs, OwnCommand};
use values::{Restart, StopStep};

/// Programs that take SIGWINCH as a request to stop, and so must not learn of a new size of the terminal.
const STOPPED_BY_RESIZE: [&str; 6] = [
    "apache2",
    "apache2-foreground",
    "apache2ctl",
    "apachectl",
    "httpd",
    "httpd-foreground",
];

/// How the supervisor runs the program.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) target: Target,
    /// The tool under whose name this process was started.
    pub(crate) tool: Option<Tool>,
    pub(crate) isolation: Isolation,
    /// Whether signals go to the whole process group of the program.
    pub(crate) signals_group: bool,
    /// Signals that are replaced by another one, or by none.
    pub(crate) rewrites: Vec<(Signal, Option<Signal>)>,
    /// Whether a new size of the terminal is kept from the program.
    pub(crate) ignores_resize: bool,
    /// Whether this process must receive Ctrl-C itself: to run the hooks and `--stop`, and so that `--restart` does not
    /// mistake the exit of the program for a crash.
    pub(crate) handles_interrupt: bool,
    pub(crate) job_control: JobControl,
    /// Whether the program gets the default effect of signals that were ignored when this process started.
    pub(crate) resets_ignored_signals: bool,
    /// The time for a stop. `None` means that SIGTERM and SIGINT are only passed on, as other init programs do.
    pub(crate) grace: Option<Grace>,
    /// The usual values of an image's STOPSIGNAL that begin a stop too, so that the hooks run.
    other_stop_signals: Vec<Signal>,
    /// How long a stop waits before its first signal, if there is no management interface to do that.
    pub(crate) pre_drain: Duration,
    /// The signals of a stop. If it is empty, the signal that requested the stop is sent.
    pub(crate) stop: Vec<StopStep>,
    pub(crate) exit_map: Vec<(u8, u8)>,
    /// The exit code if the program cannot be started, in place of 126 and 127.
    pub(crate) not_started_code: Option<u8>,
    pub(crate) restart: Restart,
    /// Whether orphans become children of this process even if it is not PID 1.
    pub(crate) adopts_orphans: bool,
    /// The signal that this process gets when its parent exits.
    pub(crate) parent_death_signal: Option<Signal>,
    pub(crate) verbosity: Verbosity,
}

/// The value of `--grace`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grace {
    pub(crate) time: Duration,
    is_set: bool,
}

/// The program that the supervisor starts or watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A program to start, with its arguments.
    Command(Vec<OsString>),
    /// A process that runs already.
    External(Pid),
    /// A program that another container starts and restarts, with the value of `--process`.
    Followed(Option<String>),
    /// No program: orphans are reaped until SIGTERM or SIGINT arrives.
    Nothing,
}

/// How this process takes part in the job control of a shell, as after Ctrl-Z.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobControl {
    /// Only the program is suspended.
    None,
    /// This process suspends itself after it has passed on SIGTSTP, SIGTTIN or SIGTTOU.
    FollowsSignals,
    /// This process suspends itself when the program on its terminal is suspended.
    FollowsProgram,
}

/// Which ordinary events are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verbosity {
    Quiet,
    /// Each orphan that is reaped.
    Orphans,
    /// Also the start and the exit of the program, and each signal.
    Everything,
}

/// The command line with all flags and subcommands.
pub(crate) fn command() -> Command {
    management::command::<Args>(&IMAGE)
        .override_usage("container-init [OPTIONS] -- PROGRAM [ARGUMENT]...\n       container-init [OPTIONS] <COMMAND>")
        // `mut_subcommand` would move `check` to the end of the list.
        .mut_subcommands(|subcommand| {
            if subcommand.get_name() == "check" {
                CheckArgs::augment_args(subcommand)
            } else {
                subcommand
            }
        })
}

/// Reads flags, environment variables and the configuration file.
pub(crate) fn load() -> Result<Invocation<Args>, LoadError> {
    let argv = std::env::args_os();
    management::load_with_ctl::<Args, CtlCommand>(
        &IMAGE,
        command(),
        argv,
        &ProcessEnvironment,
        yaml_settings_file,
    )
}

/// The configuration for the command line `--interface off -- PROGRAM…`, if no variable sets anything else. Reading the
/// full command line takes more time and memory than all other work of such a process.
pub(crate) fn without_interface() -> Option<Config> {
    let mut flags: Vec<OsString> = std::env::args_os().skip(1).collect();
    let dashes = flags.iter().position(|word| word == "--")?;
    let program = flags.split_off(dashes + 1);
    let is_off = flags == ["--interface", "off", "--"] || flags == ["--interface=off", "--"];
    if !is_off || program.is_empty() {
        return None;
    }

    let prefix = IMAGE.variable("");
    let has_variables =
        std::env::vars_os().any(|(name, _)| name.as_encoded_bytes().starts_with(prefix.as_bytes()));
    (!has_variables).then(|| Config {
        grace: Some(Grace::of(&SharedArgs::defaults(&IMAGE))),
        job_control: JobControl::FollowsProgram,
        ..Config::plain(Target::Command(program))
    })
}

impl Grace {
    fn of(shared: &SharedArgs) -> Self {
        Self {
            time: shared.grace,
            is_set: shared.is_grace_set,
        }
    }

    /// The time from a stop signal until the program is killed. By default, the container engine kills it.
    pub(crate) fn after_signal(self) -> Option<Duration> {
        self.is_set.then_some(self.time)
    }
}

impl Target {
    /// Whether another process starts the program, as with `sidecar`.
    pub(crate) fn is_external(&self) -> bool {
        matches!(self, Self::External(_) | Self::Followed(_))
    }
}

impl Config {
    /// The settings of an init program that only passes on signals and reaps orphans.
    pub(crate) fn plain(target: Target) -> Self {
        Self {
            ignores_resize: is_stopped_by_resize(&target),
            target,
            tool: None,
            isolation: Isolation::Group,
            signals_group: false,
            rewrites: Vec::new(),
            handles_interrupt: false,
            job_control: JobControl::None,
            resets_ignored_signals: false,
            grace: None,
            other_stop_signals: Vec::new(),
            pre_drain: Duration::ZERO,
            stop: Vec::new(),
            exit_map: Vec::new(),
            not_started_code: None,
            restart: Restart::Never,
            adopts_orphans: true,
            parent_death_signal: None,
            verbosity: Verbosity::Quiet,
        }
    }

    /// Checks the flags against each other.
    pub(crate) fn load(loaded: &Loaded<Args>, target: Target) -> Result<Self, ConfigError> {
        let args = &loaded.args;
        combinations::check(loaded, &target)?;
        if target == Target::Command(Vec::new()) {
            let message = "missing argument PROGRAM: what to run, as in `container-init -- redis-server --port 6379`";
            return Err(ConfigError::message(Location::Start, message));
        }

        let plain = Self::plain(target);
        Ok(Self {
            signals_group: args.group,
            job_control: JobControl::FollowsProgram,
            handles_interrupt: args.saves()
                || args.drain.is_some()
                || args.stop.is_some()
                || args.restart != Restart::Never,
            rewrites: args.rewrite.clone(),
            ignores_resize: plain.ignores_resize || args.ignore_resize || stops_with_winch(args),
            grace: Some(Grace::of(&loaded.shared)),
            other_stop_signals: other_stop_signals(args, &plain.target),
            pre_drain: named_pre_drain(&loaded.shared),
            stop: args.stop.clone().map_or_default(|it| it.0),
            exit_map: args.exit_map.clone(),
            restart: args.restart,
            ..plain
        })
    }

    /// The signal that the program gets in place of this one, if any. The last rule for a signal counts.
    pub(crate) fn rewritten(&self, signal: Signal) -> Option<Signal> {
        self.rewrites
            .iter()
            .rfind(|(from, _)| *from == signal)
            .map_or(Some(signal), |(_, to)| *to)
    }

    /// Whether a signal begins a stop. The first signal of `--stop` does, because an image's STOPSIGNAL may be that
    /// one.
    pub(crate) fn begins_stop(&self, signal: Signal) -> bool {
        let first_step = self.stop.first().map(|step| step.signal);
        [Signal::TERM, Signal::INT].contains(&signal)
            || first_step == Some(signal)
            || self.other_stop_signals.contains(&signal)
    }

    /// The exit code of this process for an exit code of the program.
    pub(crate) fn mapped(&self, exit_code: u8) -> u8 {
        self.exit_map
            .iter()
            .rfind(|(from, _)| *from == exit_code)
            .map_or(exit_code, |(_, to)| *to)
    }

    /// Whether the signals of the terminal must come to this process first, because some are changed or dropped.
    pub(crate) fn keeps_terminal(&self) -> bool {
        // dumb-init hands the terminal to the program even if it rewrites such a signal.
        if self.tool.is_some() {
            return false;
        }
        let is_rewritten = |signal| self.rewritten(signal) != Some(signal);
        self.ignores_resize
            || self.handles_interrupt
            || [Signal::WINCH, Signal::INT, Signal::QUIT]
                .into_iter()
                .any(is_rewritten)
    }
}

/// The value of `--pre-drain`, without the default for Kubernetes.
fn named_pre_drain(shared: &SharedArgs) -> Duration {
    match shared.pre_drain {
        Some(_) => Duration::from_secs_f64(shared.plan().pre_drain_s),
        None => Duration::ZERO,
    }
}

/// The signals that would otherwise end the program without its hooks, as SIGQUIT ends nginx and PHP-FPM.
fn other_stop_signals(args: &Args, target: &Target) -> Vec<Signal> {
    if target.is_external() || !(args.saves() || args.drain.is_some()) {
        return Vec::new();
    }
    let has_other_use = |signal: &Signal| {
        args.dump_signal == Some(*signal) || args.rewrite.iter().any(|(from, _)| from == signal)
    };
    let winch = is_stopped_by_resize(target).then_some(Signal::WINCH);
    [Signal::QUIT]
        .into_iter()
        .chain(winch)
        .filter(|signal| !has_other_use(signal))
        .collect()
}

/// Whether the flags show that the program takes SIGWINCH as a request to stop.
fn stops_with_winch(args: &Args) -> bool {
    let mut steps = args.stop.iter().flat_map(|steps| &steps.0);
    steps.any(|step| step.signal == Signal::WINCH)
        || args.rewrite.contains(&(Signal::TERM, Some(Signal::WINCH)))
}

fn is_stopped_by_resize(target: &Target) -> bool {
    let Target::Command(words) = target else {
        return false;
    };
    // The second word counts too, because images put a script such as `docker-php-entrypoint` in front.
    words
        .iter()
        .take(2)
        .filter_map(|word| Path::new(word).file_name())
        .any(|name| STOPPED_BY_RESIZE.iter().any(|known| name == *known))
}
