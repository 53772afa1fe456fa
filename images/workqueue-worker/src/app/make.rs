//! `make`: runs a pipeline for some inputs with a queue and a worker of its own, and exits.

mod progress;
mod state;

use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow};
use management::{Handle, Loaded};
use queue::ask;
use queue::name::{decoded_path, encoded_path};
use queue::notify::Notify;
use queue::pipeline::Pipeline;
use tokio::time::{sleep, timeout};

use self::progress::Progress;
use self::state::StateDir;
use super::directory::misconfigured;
use super::foreground::{self, LEFT};
use super::{Work, machine, observe, watch};
use crate::cli::make::{Make, MakeMode, Queued};
use crate::config::{Args, Config, MakeArgs};
use crate::print::{self, explain};
use crate::protocol::tokens::Tokens;
use crate::rerun::output_directories;
use crate::server::broker::Broker;
use crate::server::local::Local;
use crate::storage::blobs::{self, Blobs};
use crate::worker::Worker;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the exit waits for the pipeline's notifications. The next call sends those that remain.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(10);
const NOTHING_TO_DO: &str = "nothing to do; after editing a program, add --from STAGE or --again";

/// The running parts of a call.
struct Session<'a> {
    loaded: &'a Loaded<Args>,
    pipeline: &'a Pipeline,
    state: &'a StateDir,
    handle: Handle,
    runtime: tokio::runtime::Handle,
    broker: Broker,
    blobs: Blobs,
    retention: Duration,
}

pub(super) fn run(loaded: &Loaded<Args>, args: &MakeArgs) -> Result<ExitCode> {
    let config = Config::load(loaded.shared.config.as_deref())?;
    Ok(make(loaded, args, config).map_or_else(|error| misconfigured(&error), ExitCode::from))
}

fn make(loaded: &Loaded<Args>, args: &MakeArgs, mut config: Config) -> Result<u8> {
    let mode = if args.dry_run {
        MakeMode::DryRun
    } else {
        MakeMode::Run
    };
    if mode == MakeMode::DryRun {
        config.pipeline.notify = Notify::default();
        config.blobs = None;
    }
    let pipeline = adapted(config.pipeline)?;
    let state = StateDir::open(loaded, mode)?;
    let mut excluded = output_directories(&pipeline);
    excluded.push(state.root.clone());
    let submit_args = args.to_submit_args();
    let search = Make::new(&submit_args, &pipeline, &state.path, &excluded);
    let make = management::blocking::runtime(1)?.block_on(search)?;

    let handle = foreground::start(loaded)?;
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();
    let blob_dir = state.path.join("blobs");
    let mut store = state.open_store(loaded)?;
    let is_shared = store.is_shared();
    if is_shared {
        store.join(
            &pipeline,
            blobs::location(config.blobs.as_ref(), &blob_dir),
            config.retention,
        )?;
    }
    let blobs = Blobs::open(config.blobs.as_ref(), &blob_dir, &mut store, &runtime)?;
    let broker = Broker::start(store, pipeline.clone(), &Tokens::default(), &handle)?;
    observe(&handle, &broker, &state.path);
    handle.without_saved_state(
        "`make` keeps its progress in its state directory; repeat the call to continue a run",
    );

    let session = Session {
        loaded,
        pipeline: &pipeline,
        state: &state,
        handle,
        runtime: runtime.clone(),
        broker,
        blobs,
        retention: config.retention,
    };
    let result = session.run(make, mode);
    if is_shared {
        session.handle.shutdown();
        session.handle.run(Arc::new(Work::default()));
        session.broker.end();
    }
    result
}

/// The pipeline as `make` runs it: outputs replace their earlier versions, and the project may be moved.
fn adapted(mut pipeline: Pipeline) -> Result<Pipeline> {
    let project = std::env::current_dir().context("reading the current directory failed")?;
    for run in pipeline
        .stages
        .iter_mut()
        .filter_map(|stage| stage.run.as_mut())
    {
        let Some(publish) = &mut run.publish else {
            continue;
        };
        run.replace = true;
        if let Ok(relative) = decoded_path(publish).strip_prefix(&project) {
            *publish = encoded_path(relative);
            if publish.is_empty() {
                publish.push('.');
            }
        }
    }
    if !pipeline.stages.iter().any(queue::pipeline::Stage::replaces) {
        explain("no stage has `publish`, so no results are written to a directory");
    }
    Ok(Pipeline {
        notify: pipeline.notify,
        discards_unfinished: true,
        ..Pipeline::new(&pipeline.name, pipeline.stages)
    })
}

impl Session<'_> {
    fn run(&self, make: Make<'_>, mode: MakeMode) -> Result<u8> {
        let Some(queued) = self.until_stopped(make.enqueue(&self.broker, mode)) else {
            return Ok(LEFT);
        };
        match queued? {
            Some(queued) if mode == MakeMode::Run => return self.work(&queued),
            Some(queued) if self.runtime.block_on(queued.list(self.pipeline))? => {}
            _ => explain(NOTHING_TO_DO),
        }
        Ok(0)
    }

    /// Runs the commands, and returns the exit code.
    fn work(&self, queued: &Queued<'_>) -> Result<u8> {
        let Self { handle, broker, .. } = self;
        let progress = Arc::new(Progress::new(self.pipeline));
        let watching = Arc::clone(&progress);
        let watcher = Box::new(move |item: &_, finished: &_| watching.ended(item, finished));
        let source = queued.source(Local {
            broker: broker.clone(),
            blobs: self.blobs.clone(),
        });
        let mut machine = machine(&self.loaded.args, &self.state.path)?;
        // A `rate` applies when the worker takes an item, so the item must start then.
        let has_rate = self
            .pipeline
            .stages
            .iter()
            .any(|stage| stage.rate.is_some());
        machine.takes_items_ahead = machine.slots > 1 && !has_rate;
        let worker = Worker::start(source, self.pipeline.clone(), machine, watcher, handle)?;
        watch(handle, &worker);
        handle.set_ready(true);

        let work = Work {
            worker: Some(worker),
            queue: Some(broker.clone()),
            listener: None,
        };
        let drive = || {
            let result = self.until_stopped(self.finish(queued, &progress));
            handle.shutdown();
            result
        };
        thread::scope(|scope| {
            let driver = thread::Builder::new()
                .name("drive".to_owned())
                .spawn_scoped(scope, drive)
                .context("starting a thread failed; raise the process limit")?;
            let reason = foreground::run(handle, work, &progress.display, self.loaded.shared.grace);
            if let Some(result) = driver
                .join()
                .map_err(|_| anyhow!("the thread `drive` has panicked"))?
            {
                return result;
            }
            let status = broker.ask_blocking(ask::Status)?;
            progress.print_summary(&status);
            print::result(progress.outcome(&status))?;
            Ok(if reason.code() == 0 {
                LEFT
            } else {
                reason.code()
            })
        })
    }

    /// Waits until all items have ended, reports the result, and cleans up.
    async fn finish(&self, queued: &Queued<'_>, progress: &Progress) -> Result<u8> {
        let mut status = self.broker.ask(ask::Status).await?;
        while progress.outcome(&status).left > 0 {
            progress.update(&status)?;
            sleep(POLL_INTERVAL).await;
            status = self.broker.ask(ask::Status).await?;
        }
        progress.print_summary(&status);
        let code = queued.end(self.retention).await?;

        let needed = self.broker.ask(ask::Blobs).await?;
        if let Err(error) = self.blobs.sweep(&needed, SystemTime::now()).await {
            explain(&format!(
                "removing unused intermediate results failed: {error:#}"
            ));
        }
        let delivery = async {
            while self
                .broker
                .ask(ask::Events)
                .await
                .is_ok_and(|it| !it.events.is_empty())
            {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(NOTIFY_TIMEOUT, delivery).await.is_err() {
            explain("some notifications were not delivered; the next call tries again");
        }
        Ok(code)
    }

    /// Runs a future. Returns `None` if a shutdown begins first.
    fn until_stopped<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        self.runtime.block_on(async {
            let mut future = pin!(future);
            while !foreground::is_stopped(&self.handle) {
                if let Ok(output) = timeout(POLL_INTERVAL, &mut future).await {
                    return Some(output);
                }
            }
            None
        })
    }
}
