//! The driver of `run --each` and `make`: starts a queue and a worker, waits for their work, and exits.

mod interrupt;

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use management::settings::Source;
use management::{Builder, Handle, Listener, Loaded};
use parking_lot::Mutex;
use queue::pipeline::Pipeline;
use queue::{Item, State, ask};
use queue_store::QueueStore;
use tokio::time::timeout;

pub(super) use self::interrupt::running_items;
use super::{Work, is_set_by_flag, machine, observe, watch};
use crate::config::{Args, Config};
use crate::display::Display;
use crate::own_files::{BLOBS_DIR, mark_state_dir};
use crate::protocol::tokens::Tokens;
use crate::server::broker::Broker;
use crate::server::local::Local;
use crate::storage::blobs::{self, Blobs};
use crate::worker::Worker;
use crate::worker::attempt::Finished;
use crate::{IMAGE, protocol};

/// `EX_USAGE` of all images.
const MISCONFIGURED: u8 = 2;
pub(super) const UNFINISHED: [State; 4] =
    [State::Held, State::Delayed, State::Ready, State::Leased];
/// Longest time between two calls of [`Job::advance`].
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a long request checks for a shutdown.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The queue of one call.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) handle: Handle,
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) broker: Broker,
    pub(super) blobs: Blobs,
    pub(super) pipeline: Pipeline,
    state: PathBuf,
    is_shared: bool,
}

/// The steps and messages in which `run --each` and `make` differ.
pub(super) trait Job: Send + Sync + 'static {
    fn display(&self) -> &Arc<Display>;

    /// Whether the worker may take items before it has a free slot for them.
    fn allows_prefetch(&self) -> bool;

    /// The listener of the web UI.
    fn listener(&self) -> Option<Arc<Listener>> {
        None
    }

    /// Reports an attempt that has ended.
    fn ended(&self, item: &Item, finished: &Finished);

    /// Submits what is due, and shows the progress.
    fn advance(&self) -> Result<Next>;

    /// Checks the outputs after the last command, and returns the exit code so far.
    async fn finish(&self) -> Result<u8>;

    /// Tells other programs about the end, before the shutdown.
    fn announce(&self) {}

    /// Prints the result after the shutdown, and returns the exit code.
    fn report(&self, ending: &Ending) -> Result<u8>;
}

/// The result of [`Job::advance`]: whether the foreground loop waits or exits.
pub(super) enum Next {
    /// Waits for a change of the queue, and at least for this time.
    Wait(Duration),
    Finish,
}

#[derive(Default)]
pub(super) enum Ending {
    #[default]
    Interrupted,
    /// Has the exit code of [`Job::finish`].
    Finished(u8),
    Failed(anyhow::Error),
}

impl Session {
    /// Opens the queue whose files are in `state`. `no_backup` explains why `ctl state` is refused.
    pub(super) fn open(
        loaded: &Loaded<Args>,
        no_backup: &'static str,
        config: Config,
        state: &Path,
        open_store: impl FnOnce() -> Result<QueueStore>,
    ) -> Result<Self> {
        let handle = start_management(loaded)?;
        let runtime = handle.start_runtime("io", None)?;
        let _entered = runtime.enter();

        let blob_dir = state.join(BLOBS_DIR);
        let mut store = open_store()?;
        mark_state_dir(state);
        let is_shared = store.is_shared();
        if is_shared {
            let location = blobs::location(config.blobs.as_ref(), &blob_dir);
            store.join(&config.pipeline, location, config.retention)?;
        }
        let blobs = Blobs::open(config.blobs.as_ref(), &blob_dir, &mut store, &runtime)?;
        let broker = Broker::start(
            store,
            config.pipeline.clone(),
            &Tokens::default(),
            loaded.args.notify_proxy.clone(),
            &handle,
        )?;
        observe(&handle, &broker, state);
        handle.without_saved_state(no_backup);
        Ok(Self {
            handle,
            runtime: runtime.clone(),
            broker,
            blobs,
            pipeline: config.pipeline,
            state: state.to_owned(),
            is_shared,
        })
    }

    pub(super) fn local(&self) -> Local {
        Local {
            broker: self.broker.clone(),
            blobs: self.blobs.clone(),
            deps_reader: None,
        }
    }

    /// Runs the commands of a job until it ends or the user interrupts it, and returns the exit code.
    pub(super) fn run(
        &self,
        loaded: &Loaded<Args>,
        job: impl Job,
        source: Arc<dyn protocol::source::Source>,
    ) -> Result<u8> {
        let _entered = self.runtime.enter();
        let job = Arc::new(job);
        // An earlier call may have named a program that cannot be run.
        self.broker
            .ask_blocking(ask::Pause(queue::Pause::default()))?;

        let mut machine = machine(&loaded.args, &self.state)?;
        // With one slot, users rely on the order of results.
        machine.is_alone = true;
        machine.takes_items_ahead = machine.slots > 1 && job.allows_prefetch();
        let watching = Arc::clone(&job);
        let watcher = Box::new(move |item: &_, finished: &_| watching.ended(item, finished));
        let worker = Worker::start(
            source,
            self.pipeline.clone(),
            machine,
            watcher,
            &self.handle,
        )?;
        watch(&self.handle, &worker);
        self.handle.set_ready(true);

        let ending = self.spawn_driver(Arc::clone(&job))?;
        let work = Work {
            worker: Some(worker),
            queue: Some(self.broker.clone()),
            listener: job.listener(),
        };
        let reason =
            interrupt::wait_for_shutdown(&self.handle, work, job.display(), loaded.shared.grace);

        let ending = std::mem::take(&mut *ending.lock());
        let code = job.report(&ending)?;
        Ok(match ending {
            Ending::Failed(error) => misconfigured(&error),
            _ if reason.code() != 0 => reason.code(),
            _ => code,
        })
    }

    /// The thread is never joined, because a shutdown must not wait while it reads a large file.
    fn spawn_driver(&self, job: Arc<impl Job>) -> Result<Arc<Mutex<Ending>>> {
        let ending = Arc::new(Mutex::default());
        let result = Arc::clone(&ending);
        let session = self.clone();
        let drive = move || {
            let ending = session.drive(&*job).unwrap_or_else(Ending::Failed);
            let is_finished = matches!(ending, Ending::Finished(_));
            *result.lock() = ending;
            job.announce();
            if is_finished {
                session.handle.finish_now();
            } else {
                session.handle.shutdown();
            }
        };
        thread::Builder::new()
            .name("drive".to_owned())
            .spawn(drive)
            .context("starting a thread failed; raise the process limit")?;
        Ok(ending)
    }

    fn drive(&self, job: &impl Job) -> Result<Ending> {
        let mut transactions = self.broker.transactions();
        while !self.is_stopped() {
            transactions.borrow_and_update();
            let Next::Wait(pause) = job.advance()? else {
                break;
            };
            #[expect(clippy::disallowed_methods, reason = "limits the wake-ups")]
            thread::sleep(pause);

            let change = async { timeout(POLL_INTERVAL, transactions.changed()).await };
            if let Ok(Err(_)) = self.runtime.block_on(change) {
                // The queue ends with the process.
                return Ok(Ending::Interrupted);
            }
        }
        let code = self.until_stopped(job.finish()).transpose()?;
        Ok(code.map_or(Ending::Interrupted, Ending::Finished))
    }

    /// Runs a future. Returns `None` if a shutdown begins first.
    pub(super) fn until_stopped<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        self.runtime.block_on(async {
            let mut future = pin!(future);
            while !self.is_stopped() {
                if let Ok(output) = timeout(STOP_CHECK_INTERVAL, &mut future).await {
                    return Some(output);
                }
            }
            None
        })
    }

    /// Whether the process is shutting down or draining. After a pause, the run continues.
    pub(super) fn is_stopped(&self) -> bool {
        use management::State::{Paused, Running, Starting};
        !matches!(self.handle.state(), Starting | Running | Paused)
    }

    /// Releases a queue on Redis, so that the next call need not wait for its lease.
    pub(super) fn close(&self) {
        if self.is_shared {
            let _entered = self.runtime.enter();
            self.handle.shutdown();
            self.handle.run(Arc::new(Work::default()));
            self.broker.end();
        }
    }
}

/// Starts the management interface, with a quiet log and on any free ports.
fn start_management(loaded: &Loaded<Args>) -> Result<Handle> {
    management::pod::memory::run_as_command();
    let mut shared = loaded.shared.clone();
    if is_default(loaded, "log") {
        // Users want to see the output of their commands. A backlog is normal here, and failures are printed anyway.
        "warn,management::status=error".clone_into(&mut shared.log);
    }
    let builder = Builder::new(IMAGE, &shared)?.effective(loaded.effective.clone());
    // Variables may have been set for a queue or a worker in the same container, and flags are meant for this command.
    let handle = if is_set_by_flag(loaded, "probe-addr") || is_set_by_flag(loaded, "admin-addr") {
        builder.any_port_if_taken().start()?
    } else {
        builder.beside_running_process().start()?
    };
    Ok(handle)
}

/// Reports a configuration error, and returns its exit code.
pub(super) fn misconfigured(error: &anyhow::Error) -> u8 {
    management::logging::log_fatal_error(IMAGE.name, error);
    MISCONFIGURED
}

/// Whether neither a flag nor a variable nor the file of `--config` sets this value.
pub(super) fn is_default(loaded: &Loaded<Args>, name: &str) -> bool {
    let value = loaded.effective.get(name);
    value.is_none_or(|value| value.source == Source::Default)
}
