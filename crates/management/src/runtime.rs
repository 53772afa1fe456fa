//! Starts the management interface, which an image does before anything else.
//!
//! Probes and stop requests can arrive while an image is still resolving names or opening a store. So the image starts
//! management first, and then registers its checks, metrics and hooks through its [`Handle`]. The interface runs on one
//! thread called `management`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use prometheus::Registry;
use tokio::runtime;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::api::LOG_STREAMS_MAX;
use crate::core::{Core, Requests};
use crate::health::{Heartbeats, Outcomes};
use crate::inspect::Inspector;
use crate::lifecycle::{Machine, State};
use crate::logging::{self, Logging};
use crate::reload::{self, Reloads};
use crate::replicate::Replicator;
use crate::saved_state::Keeper;
use crate::settings::{ConfigError, Effective, Location, SharedArgs};
use crate::signals::{self, Signal};
use crate::supervisor::{self, Listeners};
use crate::token::Tokens;
use crate::{Image, NamedMutex, Pages, listener, published};

mod bind;
mod handle;
mod wrapper;

pub use handle::Handle;
pub use wrapper::Wrapped;

/// Size of the ring buffer that keeps the last log lines.
const LOG_RING_BYTES: usize = 1024 * 1024;
/// A heartbeat older than this makes `/livez` fail.
const LIVE_STALL: Duration = Duration::from_secs(10);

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
    pub(crate) image: Image,
    pub(crate) shared: SharedArgs,
    pub(crate) logs: Logging,
    pub(crate) effective: Effective,
    pub(crate) live_stall: Duration,
    /// A channel that replaces the signals of the process in tests.
    signals: Option<mpsc::UnboundedReceiver<Signal>>,
    role: Role,
    any_port: bool,
}

/// How much of the process belongs to the management interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The log, the signals and the end of the process.
    Image,
    /// The log and the end of the process. Signals and limits are left as the wrapped program needs them.
    Wrapper,
    /// Nothing, because several interfaces run in one test.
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
        for warning in &self.shared.warnings {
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
            .map_err(|expected| ConfigError::message(location(), expected))?;
        Ok(Self {
            image,
            shared: shared.clone(),
            logs: Logging::new(shared, filter, LOG_RING_BYTES, role == Role::Wrapper)
                .map_err(StartError::Thread)?,
            effective: Effective::default(),
            live_stall: LIVE_STALL,
            signals: None,
            role,
            any_port: false,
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

    /// Falls back to a free port, with a warning, if the probe port or the admin port is in use. This is for an image
    /// that replaces a tool without such ports, because a pod may run several copies of that tool.
    #[must_use]
    pub fn any_port_if_taken(mut self) -> Self {
        self.any_port = true;
        self
    }

    /// Reads signals from a channel instead of the operating system, for tests.
    #[must_use]
    pub fn signals(mut self, signals: mpsc::UnboundedReceiver<Signal>) -> Self {
        self.signals = Some(signals);
        self
    }

    /// Binds the listeners, installs signal handlers and starts the management thread. The process is not ready until
    /// [`Handle::set_ready`] is called. A stop request ends the process even before [`Handle::run`] is called.
    ///
    /// # Errors
    /// Fails if an address cannot be bound, if the admin address is not loopback and there is no token file, if the
    /// token file cannot be used, or if the thread cannot be started.
    pub fn start(mut self) -> Result<Handle, StartError> {
        let role = self.role;
        if role != Role::Wrapper {
            listener::raise_descriptor_limit();
        }
        self.shared.check(self.effective.location("admin-addr"))?;
        let tokens = self.shared.admin_tokens(&self.effective)?;
        let probe = bind::tcp("probe-addr", self.shared.probe_addr, self.any_port)?;
        let admin = bind::tcp("admin-addr", self.shared.admin_addr, self.any_port)?;
        let socket = self
            .shared
            .admin_socket
            .as_deref()
            .map(bind::unix)
            .transpose()?;
        let probe_addr = probe.local_addr().map_err(StartError::Thread)?;
        let admin_addr = admin.local_addr().map_err(StartError::Thread)?;
        let published = published::publish(&self.image, probe_addr, admin_addr, &self.shared);

        let started = Instant::now();
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            // These threads render large answers and run blocking calls that the image makes on this runtime.
            .max_blocking_threads(4)
            .build()
            .map_err(StartError::Thread)?;
        let signals = self.signals.take();
        let detached = role == Role::Detached;
        let core = self.core(
            runtime.handle().clone(),
            (probe_addr, admin_addr),
            tokens,
            started,
        );
        let core = Arc::new(core);
        let setup = {
            let _entered = runtime.enter();
            supervisor::Setup::new(
                &core,
                Listeners {
                    probe,
                    admin,
                    socket,
                },
                signals,
                detached,
            )
            .map_err(StartError::Thread)?
        };
        if role != Role::Wrapper {
            signals::release();
        }
        // Log before the thread starts, so that this line comes before all of the thread's lines.
        tracing::info!(
            target: "management",
            image = core.image.name,
            version = core.image.version,
            probe = %core.probe_addr,
            admin = %core.admin_addr,
            "the management interface is listening"
        );
        let thread_core = Arc::clone(&core);
        std::thread::Builder::new()
            .name("management".to_owned())
            .spawn(move || {
                // The `healthcheck` subcommand can find the probe address as long as this file stays open.
                let _published = published;
                let logs = thread_core.logs.clone();
                let serve = || runtime.block_on(supervisor::run(thread_core, setup));
                if detached {
                    tracing::dispatcher::with_default(&logs.dispatch(), serve);
                } else {
                    serve();
                }
            })
            .map_err(StartError::Thread)?;
        Ok(Handle::new(core))
    }

    /// Builds the state that the management thread and every handle share.
    pub(crate) fn core(
        self,
        runtime: runtime::Handle,
        (probe_addr, admin_addr): (SocketAddr, SocketAddr),
        tokens: Option<Tokens>,
        started: Instant,
    ) -> Core {
        let shared = &self.shared;
        let plan = shared.plan();
        Core {
            image: self.image,
            started_at: SystemTime::now(),
            started,
            logs: self.logs,
            runtime,
            registry: Registry::new(),
            pages: Default::default(),
            network_pages: Pages::default(),
            config_pages: Pages::default(),
            log_pages: Pages::default(),
            network: Mutex::default(),
            own: Mutex::default(),
            probe_addr,
            admin_addr,
            tokens,
            inspector: Inspector::new(self.role == Role::Detached),
            saved_state: Keeper::new(self.image, shared.save_dir.clone()),
            replicator: shared
                .replicate
                .clone()
                .map(|it| Replicator::new(self.image, it)),
            charts: Mutex::default(),
            wrapped: std::sync::OnceLock::new(),
            heartbeats: Heartbeats::new(self.live_stall),
            outcomes: Outcomes::default(),
            requests: Requests::default(),
            log_streams: Arc::new(Semaphore::new(LOG_STREAMS_MAX)),
            tasks: TaskTracker::new(),
            file_at_start: self.effective.file.as_deref().and_then(reload::fingerprint),
            effective: Mutex::new(self.effective),
            shown: Mutex::default(),
            reloads: Reloads::default(),
            machine: NamedMutex::new("lifecycle", Machine::new(plan)),
            state: watch::Sender::new(State::Starting),
            changed: Notify::new(),
            drain: Mutex::default(),
            listeners: Mutex::default(),
            own_listeners: Mutex::default(),
            ready: AtomicBool::new(false),
            ever_ready: AtomicBool::new(false),
            in_the_way: Mutex::default(),
            not_ready_reason: Mutex::default(),
            exit_code: Mutex::default(),
            in_kubernetes: shared.kubernetes,
            network_lost: AtomicBool::new(false),
            liveness: Mutex::default(),
            actions: Mutex::default(),
            end: Mutex::default(),
            watched: Mutex::default(),
        }
    }
}

/// Returns the Git commit that the binary was built from, or `unknown` if the build did not set it.
pub(crate) fn git() -> &'static str {
    option_env!("BUILD_GIT_COMMIT").unwrap_or("unknown")
}
