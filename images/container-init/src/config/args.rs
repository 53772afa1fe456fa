//! Flags that only this image has.

use std::ffi::OsString;
use std::time::Duration;

use clap::ValueEnum;
use management::duration;

use super::values::{self, Restart, StopSteps};
use crate::hook::Hook;
use crate::probe::Probe;
use crate::signal::{self, Signal};

/// One value of `--wait-for`. Without this name, clap would take the inner list for the values of one flag.
type Checks = Vec<Probe>;

/// Flags that only this image has.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Run no program and open no port: only wait for SIGTERM or SIGINT. Such a container holds a network that others
    /// join, as a pod does
    #[arg(long)]
    pub(crate) idle: bool,
    /// For `sidecar`: name of the program's process, such as nginx. The sidecar waits for it, also after a restart.
    /// Default: the first process of the pod's only application container
    #[arg(long, value_name = "NAME")]
    pub(crate) process: Option<String>,
    /// Signals that stop the program, each with the time until the next one, such as TERM:10s,INT:5s,KILL. Default: the
    /// signal that was received. At the end of --grace, all processes are killed
    #[arg(long, value_name = "STEPS", value_parser = values::stop_steps)]
    pub(crate) stop: Option<StopSteps>,
    /// Pass on signal A as signal B, such as TERM=QUIT. With B = 0, the signal is dropped. Can be repeated
    #[arg(long, value_name = "A=B", value_delimiter = ',', value_parser = values::rewrite)]
    pub(crate) rewrite: Vec<(Signal, Option<Signal>)>,
    /// Send signals to the whole process group of the program, not only to its first process
    #[arg(long)]
    pub(crate) group: bool,
    /// Do not tell the program of a new size of the terminal. Always on for Apache, which would stop
    #[arg(long)]
    pub(crate) ignore_resize: bool,
    /// Exit with code B if the program ends with code A, such as 143=0. Can be repeated
    #[arg(long, value_name = "A=B", value_delimiter = ',', value_parser = values::exit_map)]
    pub(crate) exit_map: Vec<(u8, u8)>,
    /// Whether a program that fails is started again: never, on-failure, or on-failure:N for at most N times
    #[arg(long, value_name = "POLICY", default_value = "never", value_parser = values::restart)]
    pub(crate) restart: Restart,
    /// Start the program only when this check passes, such as `tcp://db:5432`. Can be repeated, or have several checks
    /// with commas between them
    // No value has this delimiter. It keeps the variable from being split at a comma inside a command.
    #[arg(long, value_name = "CHECK", value_delimiter = '\0', value_parser = Probe::parse_list)]
    pub(crate) wait_for: Vec<Checks>,
    /// Exit with code 125 if a check of --wait-for has not passed after this time
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    pub(crate) wait_timeout: Duration,
    /// Check that says when the program has started: `http://…`, `tcp://HOST:PORT`, `exec:COMMAND` or `file:PATH:AGE`.
    /// The other checks begin after it has passed
    #[arg(long, value_name = "CHECK", value_parser = Probe::parse)]
    pub(crate) startup: Option<Probe>,
    /// Check for /livez, which fails after three failures in a row. Written like --startup
    #[arg(long, value_name = "CHECK", value_parser = Probe::parse)]
    pub(crate) live: Option<Probe>,
    /// Check for /readyz. Written like --startup
    #[arg(long, value_name = "CHECK", value_parser = Probe::parse)]
    pub(crate) ready: Option<Probe>,
    /// Time between two runs of a check
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = values::positive_duration)]
    pub(crate) check_every: Duration,
    /// A check fails if it takes longer than this
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = values::positive_duration)]
    pub(crate) check_timeout: Duration,
    /// Hook that makes the program take no new work, at a drain and before a stop: `exec:COMMAND`, or a URL for a POST
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) drain: Option<Hook>,
    /// Hook that makes the program take work again after a drain
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) undrain: Option<Hook>,
    /// Hook that saves the state of the program before a stop. With --save-dir, its output is kept as the state
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) save: Option<Hook>,
    /// Hook that saves the files of the program after a stop, or after the program has ended with code 0. With
    /// --save-dir, its output is kept as the state
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) save_after_exit: Option<Hook>,
    /// Hook that gets the saved state as its input. A command runs before the program starts, and a URL is called
    /// as soon as the program answers
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) restore: Option<Hook>,
    /// A hook fails if it takes longer than this
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = values::positive_duration)]
    pub(crate) hook_timeout: Duration,
    /// Whether the program writes directly to the output of the container (inherit), or through pipes, so that
    /// `ctl logs` shows its lines too (tee)
    #[arg(
        long,
        value_name = "MODE",
        default_value = "inherit",
        ignore_case = true
    )]
    pub(crate) logs: Logs,
    /// URL of the program's own metrics for Prometheus. They are added to /metrics
    #[arg(long, value_name = "URL", value_parser = values::http_url)]
    pub(crate) metrics_from: Option<String>,
    /// Signal that makes the program print its stacks, for `ctl threads --dump`: QUIT for a JVM. Turns on --logs tee
    #[arg(long, value_name = "SIGNAL", value_parser = signal::parse)]
    pub(crate) dump_signal: Option<Signal>,
    /// Whether the management interface is served. Without it, no port is opened
    #[arg(long, value_name = "SWITCH", default_value = "on", ignore_case = true)]
    pub(crate) interface: Switch,
    /// The program to run, and its arguments
    #[arg(value_name = "PROGRAM", trailing_var_arg = true)]
    pub(crate) program: Vec<OsString>,
}

impl Args {
    /// Whether a hook saves the state of the program.
    pub(crate) fn saves(&self) -> bool {
        self.save.is_some() || self.save_after_exit.is_some()
    }

    /// How much of the last `time` of a stop the program gets. The rest is for `--save-after-exit`.
    pub(crate) fn time_for_program(&self, time: Duration) -> Duration {
        match self.save_after_exit {
            Some(_) => time - time / 5,
            None => time,
        }
    }
}

/// Where the output of the program goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Logs {
    Inherit,
    Tee,
}

/// A flag that is on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    #[value(alias = "true")]
    On,
    #[value(alias = "false")]
    Off,
}
