//! Starts the management interface, which an image does before anything else.
//!
//! Probes and stop requests can arrive while an image is still resolving names or opening a store. So the image starts
//! management first, and then registers its checks, metrics and hooks through its [`Handle`]. The interface runs on one
//! thread called `management`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http_server::listener;
use lifecycle::{Signal, signals, termination};
use operator_tools::{pod, published};
use resource_limits::blocking;
use settings::{ConfigError, Effective, Image, Location, Source};
use telemetry::Metric;
use telemetry::logging::{self, Logging};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::command_line::SharedArgs;
use parts::Parts;
use thread::{ManagementThread, Sockets};

mod bind;
mod handle;
mod parts;
mod reload;
mod thread;
mod wrapper;

pub use handle::Handle;

/// Size of the ring buffer that keeps the last log lines.
const LOG_RING_BYTES: usize = 1024 * 1024;
/// A heartbeat older than this makes `/livez` fail.
const LIVE_STALL: Duration = Duration::from_secs(10);

/// Limit of the threads that render large responses and run the blocking calls that an image makes on this runtime.
const BLOCKING_THREADS_MAX: usize = 4;

/// Stands for any image where the documentation of shared flags and metrics is generated.
pub const PLACEHOLDER_IMAGE: Image = Image {
    name: "IMAGE",
    version: "",
    pattern: "",
    about: "",
    probe_port: 0,
    admin_port: 0,
};

/// Why management could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration cannot work; exit code 2.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A listener could not be bound.
    #[error("--{flag}: cannot listen on {at}")]
    Bind {
        /// The flag that sets the address: `probe-addr`, `admin-addr` or `admin-socket`.
        flag: &'static str,
        /// Address or path.
        at: String,
        /// The error from the operating system.
        source: std::io::Error,
    },
    /// The log file could not be opened.
    #[error("cannot open the log file {}", path.display())]
    LogFile {
        /// The file.
        path: PathBuf,
        /// The error from the operating system.
        source: std::io::Error,
    },
    /// The management thread, its runtime or a signal handler could not be created.
    #[error("cannot start the management thread")]
    Thread(#[source] std::io::Error),
}

/// Configures and starts the management interface of an image.
pub struct Builder {
    image: Image,
    shared: SharedArgs,
    logs: Logging,
    effective: Effective,
    live_stall: Duration,
    /// A channel that replaces the signals of the process in tests.
    signals: Option<mpsc::UnboundedReceiver<Signal>>,
    role: Role,
    if_port_is_taken: IfPortIsTaken,
}

/// The reaction if another process has the probe port or the admin port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IfPortIsTaken {
    Fail,
    /// A free port replaces a default. Probes would reach the other process at a port that the user has named.
    ReplaceDefault,
    Replace,
}

/// How much of the process belongs to the management interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// Management controls the log, the signals and the exit of the process.
    Image,
    /// Management controls the log and the exit of the process. Signals and limits are left as the wrapped program
    /// needs them.
    Wrapper,
    /// Management controls nothing global, because several interfaces run in one test.
    Detached,
}

// === impl Builder ===

impl Builder {
    /// Creates a builder, installs the global logger and logs the warnings about the configuration.
    ///
    /// # Errors
    /// Returns [`StartError::Config`] if the log filter is invalid, which [`crate::load`] has already checked, and
    /// [`StartError::Thread`] if logging cannot be started.
    pub fn new(image: Image, shared: &SharedArgs) -> Result<Self, StartError> {
        signals::hold();
        let builder = Self::build(image, shared, Role::Image)?;
        builder.install_log();
        Ok(builder)
    }

    fn install_log(&self) {
        self.logs.install();
        let path_warnings = settings::take_path_warnings();
        for warning in self.shared.warnings.iter().chain(&path_warnings) {
            tracing::warn!(target: "management", warning, "check the configuration");
        }
    }

    /// Creates a builder for tests that run several images in one process. It installs no global logger (see
    /// [`Builder::dispatch`]) and no signal handlers, and it never exits the process.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Builder::new`].
    pub fn detached(image: Image, shared: &SharedArgs) -> Result<Self, StartError> {
        Self::build(image, shared, Role::Detached)
    }

    fn build(image: Image, shared: &SharedArgs, role: Role) -> Result<Self, StartError> {
        let location = || Location::Flag("log".to_owned());
        let filter = logging::parse_filter(&shared.log)
            .map_err(|error| ConfigError::message(location(), error.to_string()))?;
        let log_options = logging::Options {
            level: &shared.log,
            format: shared.log_format,
            no_color: shared.no_color,
            ring_bytes: LOG_RING_BYTES,
            has_foreign_lines: role == Role::Wrapper,
        };
        Ok(Self {
            image,
            shared: shared.clone(),
            logs: Logging::new(&log_options, filter).map_err(StartError::Thread)?,
            effective: Effective::default(),
            live_stall: settings::for_tests::fixed_time("LIVE_STALL", LIVE_STALL),
            signals: None,
            role,
            if_port_is_taken: IfPortIsTaken::Fail,
        })
    }

    /// Returns the logger, for use with `tracing::dispatcher::with_default`.
    #[must_use]
    pub fn dispatch(&self) -> tracing::Dispatch {
        self.logs.dispatch()
    }

    /// Sets the configuration that `/mgmt/v1/config` shows.
    #[must_use]
    pub fn effective(mut self, effective: Effective) -> Self {
        self.effective = effective;
        self
    }

    /// Logs to a file instead of standard error. SIGHUP reopens the file.
    ///
    /// # Errors
    /// Returns [`StartError::LogFile`] if the file cannot be opened.
    pub fn log_file(self, path: &Path) -> Result<Self, StartError> {
        let failed = |source| StartError::LogFile {
            path: path.to_owned(),
            source,
        };
        self.logs.to_file(path).map_err(failed)?;
        Ok(self)
    }

    /// Sets how old a heartbeat may be before `/livez` fails. The default is 10 s.
    #[must_use]
    pub fn live_stall(mut self, stall: Duration) -> Self {
        self.live_stall = stall;
        self
    }

    /// Falls back to a free port, with a warning, if the default probe port or admin port is in use. This is for an
    /// image that replaces a tool without such ports, because a pod may run several copies of that tool. A port that
    /// the user has named is never replaced.
    #[must_use]
    pub fn any_port_if_taken(mut self) -> Self {
        self.if_port_is_taken = IfPortIsTaken::ReplaceDefault;
        self
    }

    /// Falls back to a free port also if a configured port is in use. This is for a command that shares its
    /// configuration with the running process of its container, and so has no ports of its own.
    #[must_use]
    pub fn beside_running_process(mut self) -> Self {
        self.if_port_is_taken = IfPortIsTaken::Replace;
        self
    }

    /// Whether a free port may replace the port of this flag.
    fn may_replace_port(&self, flag: &str) -> bool {
        let value = self.effective.get(flag);
        match self.if_port_is_taken {
            IfPortIsTaken::Fail => false,
            IfPortIsTaken::ReplaceDefault => value.is_none_or(|it| it.source == Source::Default),
            IfPortIsTaken::Replace => true,
        }
    }

    /// Reads signals from a channel instead of the operating system, for tests.
    #[must_use]
    pub fn signals(mut self, signals: mpsc::UnboundedReceiver<Signal>) -> Self {
        self.signals = Some(signals);
        self
    }

    /// Binds the listeners, installs signal handlers and starts the management thread. The process is not ready until
    /// [`Handle::set_ready`] is called. A stop request shuts the process down even before [`Handle::run`] is called.
    ///
    /// # Errors
    /// Fails if an address cannot be bound, if the admin address is not loopback and there is no token file, if the
    /// token file cannot be used, or if the thread cannot be started.
    pub fn start(self) -> Result<Handle, StartError> {
        let role = self.role;
        if role != Role::Wrapper {
            listener::raise_descriptor_limit();
        }
        let is_beside_running_process = self.if_port_is_taken == IfPortIsTaken::Replace;
        if role != Role::Detached && !is_beside_running_process {
            termination::claim();
        }
        self.shared.check(self.effective.location("admin-addr"))?;
        let tokens = self.shared.admin_tokens(&self.effective)?;
        let listen = |flag, address| bind::tcp(flag, address, self.may_replace_port(flag));
        let probe = listen("probe-addr", self.shared.probe_addr)?;
        let admin = listen("admin-addr", self.shared.admin_addr)?;
        let socket = self
            .shared
            .admin_socket
            .as_deref()
            .map(bind::unix)
            .transpose()?;
        let probe_addr = probe.local_addr().map_err(StartError::Thread)?;
        let admin_addr = admin.local_addr().map_err(StartError::Thread)?;
        let token_file = self.shared.token_files().next();
        let admin_interface = published::Admin {
            address: admin_addr,
            socket: self.shared.admin_socket.clone(),
            token_file: token_file.map(|(_, _, path)| path.clone()),
        };
        let published = published::publish(&self.image, probe_addr, admin_interface);

        let (runtime, started) =
            blocking::runtime_with_start(BLOCKING_THREADS_MAX).map_err(StartError::Thread)?;
        let is_detached = role == Role::Detached;
        let started = Instant::from_std(started);
        let parts = Arc::new(Parts::new(&self, probe_addr, admin_addr, tokens, started));

        let entered = runtime.enter();
        let signals = if self.signals.is_some() || is_detached {
            self.signals
        } else {
            Some(signals::listen(&parts.api.tasks).map_err(StartError::Thread)?)
        };
        let sockets = Sockets::register(probe, admin, socket).map_err(StartError::Thread)?;
        drop(entered);
        let thread = ManagementThread {
            sockets,
            started,
            signals,
            watch_interval: self.shared.watch_interval,
            exits_on_network_loss: self.shared.exit_on_network_loss,
            is_detached,
        };

        if role != Role::Wrapper {
            signals::release();
        }
        // Log before the thread starts, so that this line comes before all of the thread's lines.
        tracing::info!(
            target: "management",
            image = parts.api.process.image.name,
            version = parts.api.process.image.version,
            probe = %probe_addr,
            admin = %admin_addr,
            "the management interface is listening"
        );
        let announcement = pod::announce(parts.api.process.image.name, admin_addr);
        if let Err(error) = &announcement {
            tracing::warn!(target: "management", %error, "announcing this process failed; `ctl pod` will not show it");
        }
        let admin_flag = self.effective.get("admin-addr");
        let newcomer = pod::memory::Newcomer {
            image: parts.api.process.image.name,
            admin: admin_addr,
            has_named_port: self.shared.admin_addr.port() != 0
                && admin_flag.is_some_and(|it| it.source != Source::Default),
            settings: &self.effective,
            in_kubernetes: self.shared.kubernetes,
        };
        if !is_detached && let Some(memory) = pod::memory::Memory::join(&newcomer) {
            parts
                .api
                .tasks
                .spawn_on(memory.serve(started), runtime.handle());
        }
        let thread_parts = Arc::clone(&parts);
        let runtime_handle = runtime.handle().clone();
        blocking::spawn_thread("management", move || {
            // The `healthcheck` subcommand can find the probe address as long as this file stays open.
            let _published = published;
            let _announcement = announcement;
            let serve = || runtime.block_on(thread.run(&thread_parts));
            if is_detached {
                tracing::dispatcher::with_default(&thread_parts.logs.dispatch(), serve);
            } else {
                serve();
            }
        })
        .map_err(StartError::Thread)?;
        blocking::add_second_thread(&runtime_handle);
        let handle = Handle {
            parts,
            runtime: runtime_handle,
        };
        handle.add_status(pod::crashes::describe);
        if let Some(dir) = &self.shared.save_dir {
            handle.add_data_dir("the saved state", dir);
        }
        Ok(handle)
    }
}

/// Lists the metrics that every image exposes in addition to its own, as a newly started process declares them.
///
/// # Panics
/// Panics if logging cannot be started.
#[must_use]
pub fn metrics() -> Vec<Metric> {
    let image = PLACEHOLDER_IMAGE;
    let builder =
        Builder::detached(image, &SharedArgs::defaults(&image)).expect("the defaults are valid");
    let unused = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let parts = Parts::new(&builder, unused, unused, None, Instant::now());
    operator_tools::shared_metrics(&parts.api).declared()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_only_counters_end_with_total() {
        let all = metrics();
        for (index, metric) in all.iter().enumerate() {
            assert!(all[..index].iter().all(|other| other.name != metric.name));
            assert_eq!(
                metric.kind == "counter",
                metric.name.ends_with("_total"),
                "{}",
                metric.name
            );
        }
    }
}
