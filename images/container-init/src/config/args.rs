//! Flags that only this image has.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use management::duration;
use management::settings::listen_address;

use super::values::{self, Restart, StopSteps};
use crate::forward::ForwardRule;
use crate::hook::Hook;
use crate::probe::{self, Probe};
use crate::signal::{self, Signal};

/// One value of `--wait-for`. Without this name, clap would take the inner list for the values of one flag.
type Checks = Vec<Probe>;

/// Flags that only this image has.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Run no program; only wait for SIGTERM or SIGINT, like a pod's pause container
    #[arg(long)]
    pub(crate) idle: bool,
    /// With --idle: serve the pod's overview at this address, such as :9600, and log a link with a token
    #[arg(long, value_name = "ADDR", value_parser = listen_address::parse)]
    pub(crate) pod_page: Option<SocketAddr>,
    /// For `sidecar`: process name to attach to, such as nginx. Default: the main process of the pod's only application
    /// container
    #[arg(long, value_name = "NAME")]
    pub(crate) process: Option<String>,
    /// Stop signals, each with a timeout, such as TERM:10s,INT:5s,KILL. Default: the signal received
    #[arg(long, value_name = "STEPS", value_parser = values::stop_steps)]
    pub(crate) stop: Option<StopSteps>,
    /// Forward signal A as B, such as TERM=QUIT; A=0 drops it. Repeatable
    #[arg(long, value_name = "A=B", value_delimiter = ',', value_parser = values::rewrite)]
    pub(crate) rewrite: Vec<(Signal, Option<Signal>)>,
    /// Send signals to the program's whole process group
    #[arg(long)]
    pub(crate) group: bool,
    /// Do not forward terminal resizes (SIGWINCH). Always on for Apache, and with --stop WINCH
    #[arg(long)]
    pub(crate) ignore_resize: bool,
    /// Exit with code B if the program exits with A, such as 143=0. Repeatable
    #[arg(long, value_name = "A=B", value_delimiter = ',', value_parser = values::exit_map)]
    pub(crate) exit_map: Vec<(u8, u8)>,
    /// Restart policy: never, on-failure, or on-failure:N for at most N restarts
    #[arg(long, value_name = "POLICY", default_value = "never", value_parser = values::restart)]
    pub(crate) restart: Restart,
    /// Delay the program until this check passes, such as `tcp://db:5432`. Repeatable or comma-separated
    // No value has this delimiter. It keeps the variable from being split at a comma inside a command.
    #[arg(long, value_name = "CHECK", value_delimiter = '\0', value_parser = Probe::parse_list)]
    pub(crate) wait_for: Vec<Checks>,
    /// Exit with code 125 if --wait-for has not passed within this time
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    pub(crate) wait_timeout: Duration,
    /// Startup check: `http://…`, `tcp://HOST:PORT`, `exec:COMMAND` or `file:PATH:AGE`. Other checks wait until it
    /// passes
    #[arg(long, value_name = "CHECK", value_parser = Probe::parse)]
    pub(crate) startup: Option<Probe>,
    /// Liveness check; /livez fails after three consecutive failures. Same syntax as --startup
    #[arg(long, value_name = "CHECK", value_parser = Probe::parse)]
    pub(crate) live: Option<Probe>,
    /// Readiness check for /readyz. Same syntax as --startup
    #[arg(long, value_name = "CHECK", value_parser = Probe::parse)]
    pub(crate) ready: Option<Probe>,
    /// Interval between checks
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = values::positive_duration)]
    pub(crate) check_every: Duration,
    /// Timeout for each check
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = values::positive_duration)]
    pub(crate) check_timeout: Duration,
    /// Hook that makes the program stop accepting work, on drain and shutdown: `exec:COMMAND`, or a URL to POST to
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) drain: Option<Hook>,
    /// Hook that makes the program accept work again after a drain
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) undrain: Option<Hook>,
    /// Hook that saves the program's state before shutdown. With --save-dir, its output is stored
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) save: Option<Hook>,
    /// Hook that saves the program's files after a graceful shutdown or exit code 0. With --save-dir, its output is
    /// stored
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) save_after_exit: Option<Hook>,
    /// Hook that receives the saved state. A command runs before the program starts; a URL is called once the program
    /// responds
    #[arg(long, value_name = "HOOK", value_parser = Hook::parse)]
    pub(crate) restore: Option<Hook>,
    /// Run a --restore command once --startup has passed, not before the program starts
    #[arg(long)]
    pub(crate) restore_after_startup: bool,
    /// Timeout for each hook, except the restore at a start
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = values::positive_duration)]
    pub(crate) hook_timeout: Duration,
    /// Where the program's output goes: inherit (container log only) or tee (also `ctl logs`)
    #[arg(
        long,
        value_name = "MODE",
        default_value = "inherit",
        ignore_case = true
    )]
    pub(crate) logs: Logs,
    /// Also write the program's output to rotated files in this directory, which replicas can share
    #[arg(long, value_name = "DIR")]
    pub(crate) logs_dir: Option<PathBuf>,
    /// Forward a UDP port of localhost to a name that is resolved again, such as 8125=metrics:9125. Repeatable
    #[arg(long, value_name = "PORT=HOST:PORT", value_delimiter = ',', value_parser = ForwardRule::parse)]
    pub(crate) forward_udp: Vec<ForwardRule>,
    /// URL of the program's Prometheus metrics, to merge into /metrics
    #[arg(long, value_name = "URL", value_parser = probe::http_url)]
    pub(crate) metrics_from: Option<String>,
    /// Signal that triggers a thread dump for `ctl threads --dump`, such as QUIT for a JVM. Implies --logs tee
    #[arg(long, value_name = "SIGNAL", value_parser = signal::parse)]
    pub(crate) dump_signal: Option<Signal>,
    /// Whether to serve the management interface; off opens no ports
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

    /// Whether `--restore` runs before the program is started. A sidecar cannot keep this order.
    pub(crate) fn restores_first(&self) -> bool {
        matches!(self.restore, Some(Hook::Command(_))) && !self.restore_after_startup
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
