//! Runs a command for all files of a directory, and exits.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};
use management::settings::Source;
use management::{Builder, Handle, Loaded, lock};
use queue::{Choice, Pause, StageStatus, State, Submission, ask};
use queue_store::QueueStore;

use super::web_ui::RunWebUi;
use super::{STOP_TIMEOUT, Work, is_typed, machine, observe, watch};
use crate::config::Args;
use crate::each::previous_runs::{count_others, forget_others, name_crashing_items, was_killed};
use crate::each::{Counts, Each, EachSource, Planned, STATE};
use crate::protocol::outcome::RunOutcome;
use crate::protocol::reply::AskError;
use crate::protocol::tokens::Tokens;
use crate::server::broker::Broker;
use crate::server::local::Local;
use crate::storage::blobs::Blobs;
use crate::worker::Worker;
use crate::{IMAGE, print};

const UNFINISHED: [State; 4] = [State::Held, State::Delayed, State::Ready, State::Leased];
/// Items in one request.
const CHUNK: usize = 1000;
/// Interval between checks of files that another program is writing.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// While more than this many files are left, the counts of the queue are read only after [`BUSY_PAUSE`].
const MANY_FILES: u64 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(20);
/// How long a run waits, from its start, for files that another program is writing. After that time they
/// are processed as they are, as soon as all other files have ended.
const GROWING_MAX: Duration = Duration::from_secs(5);

/// `EX_USAGE` of all images.
const MISCONFIGURED: u8 = 2;
const DEAD: u8 = 1;
const LEFT: u8 = 3;

/// The numbers of files of this call.
#[derive(Default)]
struct Files {
    /// Files that the queue has.
    submitted: u64,
    /// Files that are still to be submitted.
    waiting: u64,
    /// Cancelled items that belong to other calls.
    cancelled_earlier: u64,
}

/// Hands the files of a directory to the queue, and waits until all of them have ended.
struct Driver {
    each: Arc<Each>,
    broker: Broker,
    files: Mutex<Files>,
    /// Why the run has ended early.
    failure: Mutex<Option<anyhow::Error>>,
    handle: Handle,
    runtime: tokio::runtime::Handle,
    /// Whether the previous call was killed, so that this one continues it.
    is_restart: bool,
}

/// Reports a configuration error, and returns its exit code.
pub(super) fn misconfigured(error: &anyhow::Error) -> ExitCode {
    management::logging::log_fatal_error(IMAGE.name, error);
    MISCONFIGURED.into()
}

pub(super) fn run(loaded: &Loaded<Args>, each: Each) -> Result<ExitCode> {
    if !each.dry_run {
        // The directory gets the usual permissions. The directory of the queue, which is made later, has fewer.
        std::fs::create_dir_all(&each.output)?;
    }
    let planned = match each.plan() {
        Ok(planned) => planned,
        Err(error) => return Ok(misconfigured(&error)),
    };
    if each.dry_run {
        planned.iter().try_for_each(|planned| each.show(planned))?;
        return Ok(ExitCode::SUCCESS);
    }

    let mut shared = loaded.shared.clone();
    if is_default(loaded, "log") {
        // Users want to see the output of their commands. A backlog is normal here, and failures are printed anyway.
        "warn,management::status=error".clone_into(&mut shared.log);
    }
    let builder = Builder::new(IMAGE, &shared)?.effective(loaded.effective.clone());
    // Variables may have been set for a queue or a worker in the same container, and flags are meant for this command.
    let handle = if is_typed(loaded, "probe-addr") || is_typed(loaded, "admin-addr") {
        builder.any_port_if_taken().start()?
    } else {
        builder.beside_running_process().start()?
    };
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();

    let state = if is_default(loaded, "state") {
        each.output.join(STATE)
    } else {
        std::path::absolute(&loaded.args.state)?
    };
    let pipeline = each.pipeline();
    let each = Arc::new(each);
    let opened_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    let mut store = QueueStore::files(&state)?;
    let blobs = Blobs::open(None, &state.join("blobs"), &mut store, &runtime)?;
    let broker = Broker::start(store, pipeline.clone(), &Tokens::default(), &handle)?;
    observe(&handle, &broker, &state);
    handle.without_saved_state(
        "`run --each` keeps its progress in its state directory; repeat the call to continue a run",
    );
    let page = RunWebUi::start(loaded, &broker, &blobs, &handle)?.map(Arc::new);

    // The worker must not begin with files of an earlier call.
    forget_others(&planned, &broker)?;
    let is_restart = was_killed(&each, &broker, opened_ms)?;
    let cancelled_earlier = count_others(&planned, &broker, State::Cancelled)?;
    let is_exclusive = page.is_none()
        && cancelled_earlier == 0
        && count_others(&planned, &broker, State::Done)? == 0;
    // An earlier call may have named a program that cannot be run.
    broker.ask_blocking(ask::Pause(Pause::default()))?;

    let local = Local {
        broker: broker.clone(),
        blobs,
    };
    let source = Arc::new(EachSource::new(local, Arc::clone(&each), is_exclusive));
    let watching = Arc::clone(&each);
    let watcher = Box::new(move |item: &_, finished: &_| watching.ended(item, finished));
    let mut machine = machine(&loaded.args, &state)?;
    // With one slot, users rely on the order of results. With `--halt`, no command may start after the last failure.
    machine.takes_items_ahead = machine.slots > 1 && each.halt.is_none();
    let worker = Worker::start(source, pipeline, machine, watcher, &handle)?;
    watch(&handle, &worker);
    handle.set_ready(true);

    let driver = Arc::new(Driver {
        each: Arc::clone(&each),
        broker: broker.clone(),
        files: Mutex::new(Files {
            submitted: 0,
            waiting: planned.len() as u64,
            cancelled_earlier,
        }),
        failure: Mutex::default(),
        handle: handle.clone(),
        runtime: runtime.clone(),
        is_restart,
    });
    let running_driver = Arc::clone(&driver);
    let driver_page = page.clone();
    thread::Builder::new()
        .name("drive".to_owned())
        .spawn(move || running_driver.run(planned, driver_page.as_deref()))
        .context("starting a thread failed; raise the process limit")?;

    let work = Work {
        worker: Some(Arc::clone(&worker)),
        queue: Some(broker.clone()),
        listener: page.map(|page| Arc::clone(&page.listener)),
    };
    let reason = handle.run(Arc::new(work));
    worker.end(STOP_TIMEOUT);
    each.display.finish();

    let outcome = tally(&broker, &lock(&driver.files))?;
    each.print_summary();
    print::result(&outcome)?;
    if let Some(error) = lock(&driver.failure).take() {
        return Ok(misconfigured(&error));
    }
    if reason.code() != 0 {
        return Ok(reason.code().into());
    }
    if outcome.left > 0 {
        return Ok(LEFT.into());
    }
    if outcome.dead + outcome.cancelled > 0 || each.has_unreadable() {
        return Ok(DEAD.into());
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether neither a flag nor a variable nor the file of `--config` sets this value.
fn is_default(loaded: &Loaded<Args>, name: &str) -> bool {
    let value = loaded.effective.get(name);
    value.is_none_or(|value| value.source == Source::Default)
}

// === impl Driver ===

impl Driver {
    /// Processes all files, announces the result, and shuts the process down.
    fn run(&self, planned: Vec<Planned>, page: Option<&RunWebUi>) {
        let mut result = self.drive(planned);
        // A shutdown has no time to read many items.
        if result.is_ok() && !self.is_stopped() {
            result = name_crashing_items(&self.each, &self.broker);
        }
        *lock(&self.failure) = result.err();

        // A user who stops the run needs no notification of its end.
        let has_ended_by_itself = !self.is_stopped();
        if let Ok(outcome) = tally(&self.broker, &lock(&self.files)) {
            if let Some(page) = page {
                page.end(outcome.clone());
            }
            if has_ended_by_itself {
                self.runtime.block_on(self.each.notify(&outcome));
            }
        }
        self.handle.shutdown();
    }

    /// Submits all files, and returns when there is nothing left to do.
    fn drive(&self, planned: Vec<Planned>) -> Result<()> {
        let total = planned.len() as u64;
        let mut growing = self.submit_complete(planned)?;
        let started = Instant::now();
        let mut looked = Instant::now();

        let mut transactions = self.broker.transactions();
        loop {
            transactions.borrow_and_update();
            if !growing.is_empty() && looked.elapsed() >= POLL_INTERVAL {
                let again = growing.iter().filter_map(|file| self.each.plan_again(file));
                growing = self.submit_complete(again.collect())?;
                looked = Instant::now();
            }

            let status = self.broker.statistics().status;
            let Some(stage) = status.stages.first() else {
                continue;
            };
            if let Some(reason) = &stage.paused {
                bail!(
                    "the command cannot be started, so the other files are not processed: {reason}"
                );
            }
            let submitted_left = count(stage, &UNFINISHED);
            let left = submitted_left + growing.len() as u64;
            let failed = count(stage, &[State::Dead]);
            self.each.display.update(&Counts {
                total,
                left,
                failed,
                growing: growing.first().map(|file| self.each.file_name(file)),
            });

            let is_halted =
                self.each.is_halted() || self.each.halt.is_some_and(|halt| failed >= halt);
            if left == 0 || is_halted || self.is_stopped() || self.each.has_lost_output() {
                return Ok(());
            }
            if submitted_left == 0 && started.elapsed() >= GROWING_MAX {
                self.submit_growing(std::mem::take(&mut growing))?;
                continue;
            }

            if self.each.halt.is_none() && left > MANY_FILES {
                // Waking up after each of many short commands would take CPU time from them.
                thread::park_timeout(BUSY_PAUSE);
            }
            // The progress bar and growing files need periodic updates.
            let change =
                async { tokio::time::timeout(POLL_INTERVAL, transactions.changed()).await };
            if let Ok(Err(_)) = self.runtime.block_on(change) {
                // The queue ends with the process.
                return Ok(());
            }
        }
    }

    /// Whether the process is shutting down or draining. After a pause, the run continues.
    fn is_stopped(&self) -> bool {
        use management::State::{Paused, Running};
        !matches!(self.handle.state(), Running | Paused)
    }

    /// Submits the files that are complete, and returns the others.
    fn submit_complete(&self, mut planned: Vec<Planned>) -> Result<Vec<Planned>> {
        lock(&self.files).waiting = planned.len() as u64;
        let growing = planned.extract_if(.., |file| !file.at_rest).collect();
        for files in planned.chunks(CHUNK) {
            self.submit(files)?;
        }
        Ok(growing)
    }

    /// Submits files. Those of earlier calls are retried if they were dead-lettered, or if outputs are missing.
    fn submit(&self, planned: &[Planned]) -> Result<()> {
        let Self { each, broker, .. } = self;
        let items = planned.iter().map(|planned| each.submitted(planned));
        let reply = broker.ask_blocking(ask::Submit(Submission {
            items: items.collect(),
            ..Submission::default()
        }));
        if let Err(refusal @ AskError::Refused(_)) = &reply {
            bail!("`run --each` cannot process its input files: {refusal}");
        }
        let receipt = reply?;

        let mut files = lock(&self.files);
        files.submitted += planned.len() as u64;
        files.waiting -= planned.len() as u64;
        drop(files);
        if receipt.new == planned.len() as u64 {
            return Ok(());
        }

        let with_ids = planned.iter().map(|planned| (&*planned.id, planned));
        let by_id: BTreeMap<&str, &Planned> = with_ids.collect();
        let mut again = Vec::new();
        let known = broker.ask_blocking(ask::List(Choice {
            ids: by_id.keys().map(ToString::to_string).collect(),
            ..Choice::default()
        }))?;
        for item in known.items {
            if each.has_run(&item) {
                continue;
            }
            let needs_rerun = |planned: &&Planned| each.needs_rerun(planned, &item.outputs);
            let is_again = match item.state {
                // Otherwise an item that kills the whole container would cause restarts for ever.
                State::Dead => !(self.is_restart && each.keeps_crashing(&item)),
                State::Done => by_id.get(item.id.as_str()).is_some_and(needs_rerun),
                _ => false,
            };
            if is_again {
                again.push(item.id);
            } else if item.state == State::Done {
                each.count_skipped(1);
            }
        }
        if !again.is_empty() {
            let reply = broker.ask_blocking(ask::Requeue(Choice {
                ids: again,
                ..Choice::default()
            }));
            if let Err(AskError::Refused(reason)) = &reply {
                bail!(
                    "the queue refused to retry the files that an earlier call left without a result: {reason}"
                );
            }
            reply?;
        }
        Ok(())
    }

    /// Submits files that another program is still writing, such as a log, and names them to the user.
    fn submit_growing(&self, mut growing: Vec<Planned>) -> Result<()> {
        for file in &mut growing {
            let path = self.each.path(file).display().to_string();
            let name = self.each.file_name(file);
            self.each.display.message(&format!(
                "{path} is still being written by another program, and is processed as it is; \
                 repeat the call when the file is complete, or leave it out with --exclude '{name}'"
            ));
            file.at_rest = true;
        }
        self.submit_complete(growing)?;
        Ok(())
    }
}

/// The result of this call. The items are not read, because that could take longer than a shutdown may.
fn tally(broker: &Broker, files: &Files) -> Result<RunOutcome> {
    let status = broker.ask_blocking(ask::Status)?;
    let stage = status.stages.first().context("the queue has no stage")?;
    let dead = count(stage, &[State::Dead]);
    let cancelled = count(stage, &[State::Cancelled]).saturating_sub(files.cancelled_earlier);
    let others = (files.submitted + files.waiting).saturating_sub(dead + cancelled);
    // The queue may know a waiting file from an interrupted call.
    let left = others.min(count(stage, &UNFINISHED) + files.waiting);
    Ok(RunOutcome {
        done: others - left,
        dead,
        cancelled,
        left,
    })
}

fn count(stage: &StageStatus, states: &[State]) -> u64 {
    states.iter().map(|state| stage.count(*state)).sum()
}
