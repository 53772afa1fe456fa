//! Runs a command for all files of a directory, and exits.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};
use management::{Handle, Loaded};
use parking_lot::Mutex;
use queue::{Choice, Item, ItemId, Pause, StageStatus, State, Submission, ask};
use queue_store::QueueStore;
use timestamps::WallMs;

use super::foreground::{self, LEFT, UNFINISHED, is_default};
use super::web_ui::RunWebUi;
use super::{Work, machine, observe, watch};
use crate::config::Args;
use crate::display::Counts;
use crate::each::previous_runs::{
    command_since, compare_with_known, count_others, forget_others, name_crashing_items, was_killed,
};
use crate::each::{Each, EachSource, Planned, STATE};
use crate::protocol::outcome::RunOutcome;
use crate::protocol::reply::AskError;
use crate::protocol::tokens::Tokens;
use crate::rerun::{self, obsolete::Obsolete};
use crate::server::broker::Broker;
use crate::server::local::Local;
use crate::storage::blobs::Blobs;
use crate::worker::Worker;
use crate::{IMAGE, print};

/// Items in one request.
const CHUNK: usize = 1000;
/// A request takes no further files after this many bytes were read for fingerprints, so that commands start early.
const CHUNK_BYTES: u64 = 64 * 1024 * 1024;
/// Time without progress after which the bar names the running files.
const STALLED_AFTER: Duration = Duration::from_secs(5);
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
    /// The ids of the submitted files. `None` in a new queue, which has no obsolete outputs.
    ids: Option<Mutex<Vec<ItemId>>>,
    /// Why the run has ended early.
    failure: Mutex<Option<anyhow::Error>>,
    handle: Handle,
    runtime: tokio::runtime::Handle,
    /// Whether the previous call was killed, so that this one continues it.
    is_restart: bool,
    /// Outputs from before this time belong to another command line.
    command_since: WallMs,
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
    let mut planned = match each.plan() {
        Ok(planned) => planned,
        Err(error) => return Ok(misconfigured(&error)),
    };
    if each.dry_run {
        planned.iter().try_for_each(|planned| each.show(planned))?;
        return Ok(ExitCode::SUCCESS);
    }

    let handle = foreground::start(loaded)?;
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();

    let state = if is_default(loaded, "state") {
        each.output.join(STATE)
    } else {
        std::path::absolute(&loaded.args.state)?
    };
    let pipeline = each.pipeline();
    let each = Arc::new(each);
    let opened_at = WallMs::after_origin(SystemTime::UNIX_EPOCH.elapsed()?);
    let mut store = QueueStore::files(&state)?;
    let blobs = Blobs::open(None, &state.join("blobs"), &mut store, &runtime)?;
    let broker = Broker::start(store, pipeline.clone(), &Tokens::default(), &handle)?;
    observe(&handle, &broker, &state);
    handle.without_saved_state(
        "`run --each` keeps its progress in its state directory; repeat the call to continue a run",
    );
    let page = RunWebUi::start(loaded, &broker, &blobs, &handle)?.map(Arc::new);

    let stages = broker.ask_blocking(ask::Status)?.stages;
    let has_history = stages.iter().any(|stage| count(stage, &State::ALL) > 0);
    if has_history {
        compare_with_known(&each, &mut planned, &broker)?;
    }
    // The worker must not begin with files of an earlier call.
    runtime.block_on(forget_others(&planned, &broker))?;
    let command_since = command_since(&each, &state, opened_at)?;
    let is_restart = was_killed(&each, &broker, opened_at)?;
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
        ids: has_history.then(Mutex::default),
        failure: Mutex::default(),
        handle: handle.clone(),
        runtime: runtime.clone(),
        is_restart,
        command_since,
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
    let reason = foreground::run(&handle, work, &each.display, loaded.shared.grace);

    let outcome = tally(&broker, &driver.files.lock())?;
    each.print_summary();
    print::result(&outcome)?;
    if let Some(error) = driver.failure.lock().take() {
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

// === impl Driver ===

impl Driver {
    /// Processes all files, announces the result, and shuts the process down.
    fn run(&self, planned: Vec<Planned>, page: Option<&RunWebUi>) {
        let mut result = self.drive(planned);
        // A shutdown has no time to read many items.
        if result.is_ok() && !self.is_stopped() {
            result = name_crashing_items(&self.each, &self.broker)
                .and_then(|()| self.settle_obsolete_outputs());
        }
        *self.failure.lock() = result.err();

        // A user who stops the run needs no notification of its end.
        let has_ended_by_itself = !self.is_stopped();
        if let Ok(outcome) = tally(&self.broker, &self.files.lock()) {
            if let Some(page) = page {
                page.end(outcome.clone());
            }
            if has_ended_by_itself {
                self.runtime.block_on(self.each.notify(&outcome));
            }
        }
        self.handle.shutdown();
    }

    fn settle_obsolete_outputs(&self) -> Result<()> {
        let Some(ids) = self.ids.as_ref().map(Mutex::lock) else {
            return Ok(());
        };
        let ids: Vec<&ItemId> = ids.iter().collect();
        let obsolete =
            self.runtime
                .block_on(Obsolete::find(&self.broker, &ids, &self.each.output))?;
        self.each.display.finish();
        obsolete
            .since(self.command_since)
            .settle(self.each.prunes)?;
        Ok(())
    }

    /// Submits all files, and returns when there is nothing left to do.
    fn drive(&self, planned: Vec<Planned>) -> Result<()> {
        let total = planned.len() as u64;
        let mut growing = self.submit_complete(planned)?;
        let started = Instant::now();
        let mut looked = Instant::now();
        let mut previous_left = total;
        let mut progressed_at = started;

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
            if std::mem::replace(&mut previous_left, left) != left {
                progressed_at = Instant::now();
            }
            let mut awaited = growing.first().map(|file| self.each.file_name(file));
            if awaited.is_none()
                && self.each.display.is_terminal
                && progressed_at.elapsed() > STALLED_AFTER
            {
                awaited = self
                    .runtime
                    .block_on(foreground::running_items(&self.broker));
                // This request wakes the loop like any other transaction.
                #[expect(clippy::disallowed_methods, reason = "limits the wake-ups")]
                thread::sleep(POLL_INTERVAL);
            }
            if self.is_stopped() {
                return Ok(());
            }
            self.each.display.update(&Counts {
                total,
                left,
                failed,
                awaited,
            });

            let is_halted =
                self.each.is_halted() || self.each.halt.is_some_and(|halt| failed >= halt);
            if left == 0 || is_halted || self.each.has_lost_output() {
                return Ok(());
            }
            if submitted_left == 0 && started.elapsed() >= GROWING_MAX {
                self.submit_growing(std::mem::take(&mut growing))?;
                continue;
            }

            if self.each.halt.is_none() && left > MANY_FILES {
                // Waking up after each of many short commands would take CPU time from them.
                #[expect(clippy::disallowed_methods, reason = "limits the wake-ups")]
                thread::sleep(BUSY_PAUSE);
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

    fn is_stopped(&self) -> bool {
        foreground::is_stopped(&self.handle)
    }

    /// Submits the files that are complete, and returns the others.
    fn submit_complete(&self, mut planned: Vec<Planned>) -> Result<Vec<Planned>> {
        self.files.lock().waiting = planned.len() as u64;
        let growing = planned.extract_if(.., |file| !file.at_rest).collect();
        let mut rest = planned.as_slice();
        while !rest.is_empty() && !self.is_stopped() {
            let (files, later) = rest.split_at(chunk_length(rest));
            self.submit(files)?;
            rest = later;
        }
        if let Some(ids) = &self.ids {
            ids.lock().extend(planned.into_iter().map(|file| file.id));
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

        let mut files = self.files.lock();
        files.submitted += planned.len() as u64;
        files.waiting -= planned.len() as u64;
        drop(files);
        if receipt.new == planned.len() as u64 {
            return Ok(());
        }

        let by_id: BTreeMap<&ItemId, &Planned> = planned
            .iter()
            .map(|planned| (&planned.id, planned))
            .collect();
        let choice = Choice {
            ids: by_id.keys().copied().cloned().collect(),
            ..Choice::default()
        };
        let runs_again = |item: &Item| {
            // Otherwise an item that kills the whole container would cause restarts for ever.
            let is_fatal =
                item.state == State::Dead && self.is_restart && each.keeps_crashing(item);
            if is_fatal || each.has_run(item) {
                return false;
            }
            let planned = by_id.get(&item.id);
            let needs_rerun = planned.is_some_and(|planned| each.needs_rerun(planned, item));
            if !needs_rerun && item.state == State::Done {
                each.count_skipped(1);
            }
            needs_rerun
        };
        self.runtime
            .block_on(rerun::restart(broker, choice, runs_again))
            .context("retrying the files that an earlier call left without a result failed")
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

/// How many of these files go into the next request.
fn chunk_length(files: &[Planned]) -> usize {
    let mut bytes = 0;
    let fitting = files.iter().take(CHUNK).take_while(|file| {
        let fits = bytes < CHUNK_BYTES;
        bytes += file.unread_bytes();
        fits
    });
    fitting.count()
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
