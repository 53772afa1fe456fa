//! `make`: runs a pipeline for some inputs with a queue and a worker of its own, and exits.

mod progress;
mod state;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use management::Loaded;
use queue::name::{decoded_path, encoded_path};
use queue::notify::Notify;
use queue::pipeline::Pipeline;
use queue::{Item, ask};
use tokio::time::{sleep, timeout};

use self::progress::Progress;
use self::state::StateDir;
use super::foreground::{Ending, Job, Next, Session, misconfigured};
use crate::cli::make::{Make, MakeMode, Queued};
use crate::config::{Args, Config, MakeArgs};
use crate::display::Display;
use crate::inputs::deps::Deps;
use crate::print::{self, explain};
use crate::rerun::LEFT;
use crate::storage::blobs::Needed;
use crate::worker::attempt::Finished;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the exit waits for the pipeline's notifications. The next call sends those that remain.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(10);
const NOTHING_TO_DO: &str =
    "nothing to do; after editing a program, add --from STAGE or --again, or list it in `deps`";

/// A call whose work is in the queue.
struct MakeJob {
    session: Session,
    queued: Queued,
    progress: Progress,
    retention: Duration,
    started_at: Instant,
}

pub(super) fn run(loaded: &Loaded<Args>, args: &MakeArgs) -> Result<ExitCode> {
    let config = Config::load_with_deps(loaded.shared.config.as_deref())?;
    Ok(make(loaded, args, config)
        .unwrap_or_else(|error| misconfigured(&error))
        .into())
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
    if let Some(attempts) = args.max_attempts {
        for stage in &mut config.pipeline.stages {
            stage.retry.max = attempts;
        }
    }
    config.pipeline = adapted(config.pipeline)?;
    let state = StateDir::open(loaded, mode)?;
    let excluded = [state.root.clone()];
    let deps = Deps::read(&config.pipeline, &state.lasting)?;
    let search = Make::new(
        args.to_submit_args(),
        config.pipeline.clone(),
        deps,
        &state.path,
        &excluded,
    );
    let make = management::blocking::runtime(1)?.block_on(search)?;

    let retention = config.retention;
    let no_backup =
        "`make` keeps its progress in its state directory; repeat the call to continue a run";
    let session = Session::open(loaded, no_backup, config, &state.path, || {
        state.open_store(loaded)
    })?;
    let result = enqueue_and_run(loaded, &session, make, mode, retention);
    session.close();
    result
}

fn enqueue_and_run(
    loaded: &Loaded<Args>,
    session: &Session,
    make: Make,
    mode: MakeMode,
    retention: Duration,
) -> Result<u8> {
    let Some(queued) = session.until_stopped(make.enqueue(&session.broker, mode)) else {
        return Ok(LEFT);
    };
    match queued? {
        Some(queued) if mode == MakeMode::Run => {
            let source = queued.source(session.local());
            let job = MakeJob {
                session: session.clone(),
                queued,
                progress: Progress::new(&session.pipeline),
                retention,
                started_at: Instant::now(),
            };
            return session.run(loaded, job, source);
        }
        Some(queued) if session.runtime.block_on(queued.list(&session.pipeline))? => {}
        _ => explain(NOTHING_TO_DO),
    }
    Ok(0)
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

impl Job for MakeJob {
    fn display(&self) -> &Arc<Display> {
        &self.progress.display
    }

    /// A `rate` applies when the worker takes an item, so the item must start then.
    fn allows_prefetch(&self) -> bool {
        self.session
            .pipeline
            .stages
            .iter()
            .all(|stage| stage.rate.is_none())
    }

    fn ended(&self, item: &Item, finished: &Finished) {
        self.progress.ended(item, finished);
    }

    fn advance(&self) -> Result<Next> {
        let status = self.session.broker.ask_blocking(ask::Status)?;
        if self.progress.outcome(&status).left == 0 {
            self.progress.print_summary(&status);
            return Ok(Next::Finish);
        }
        self.progress.update(&status)?;
        // A short call must not end much later than its last command.
        let pause = self.started_at.elapsed() / 10;
        Ok(Next::Wait(pause.min(POLL_INTERVAL)))
    }

    async fn finish(&self) -> Result<u8> {
        let Session { broker, blobs, .. } = &self.session;
        let code = self.queued.end(self.retention).await?;

        // Listing the needed blobs reads every item.
        if blobs.may_have_objects().await {
            let needed = Needed {
                keys: broker.ask(ask::Blobs).await?,
                prefixes: Vec::new(),
                since: SystemTime::now(),
            };
            if let Err(error) = blobs.sweep(&needed).await {
                explain(&format!(
                    "removing unused intermediate results failed: {error:#}"
                ));
            }
        }
        let delivery = async {
            while broker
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

    fn report(&self, ending: &Ending) -> Result<u8> {
        match ending {
            Ending::Finished(code) => return Ok(*code),
            Ending::Failed(_) => {}
            Ending::Interrupted => {
                let status = self.session.broker.ask_blocking(ask::Status)?;
                self.progress.print_summary(&status);
                print::result(self.progress.outcome(&status))?;
            }
        }
        Ok(LEFT)
    }
}
