//! Runs a command for all files of a directory, and exits.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use management::{Listener, Loaded};
use parking_lot::Mutex;
use queue::call::{self, CallResult, Conclusion};
use queue::{Item, StageStatus, State, Status, ask};
use queue_store::QueueStore;
use timestamps::WallMs;

use super::foreground::{
    Ending, Job, Next, POLL_INTERVAL, Session, UNFINISHED, is_default, misconfigured, running_items,
};
use super::state_copy::StateCopy;
use super::web_ui::RunWebUi;
use crate::config::{Args, Config};
use crate::display::{Counts, Display};
use crate::each::previous_calls::{
    command_since, compare_with_known, count_cancelled_others, forget_others, name_crashing_items,
    obsolete_outputs, was_killed,
};
use crate::each::{Each, EachSource, EachSteps, OwnEdits, Planned};
use crate::own_files::STATE_DIR;
use crate::protocol::outcome::CallOutcome;
use crate::rerun::call_record::CallRecord;
use crate::rerun::outputs::OutputCheck;
use crate::rerun::{
    self,
    obsolete::{Examined, Obsolete},
};
use crate::server::broker::Broker;
use crate::server::notify::NotifyProxy;
use crate::worker::attempt::Finished;
use crate::{clock, print};

/// Items in one request.
const CHUNK: usize = 1000;
/// A request takes no further files after this many bytes were read for fingerprints, so that commands start early.
const CHUNK_BYTES: u64 = 64 * 1024 * 1024;
/// Time without progress after which the bar names the running files.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// While more than this many files are left, the counts of the queue are read only after [`BUSY_PAUSE`].
const MANY_FILES: u64 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(20);
/// How long a run waits, from its start, for files that another program is writing. After that time they
/// are processed as they are, as soon as all other files have ended.
const GROWING_MAX: Duration = Duration::from_secs(5);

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

/// Hands the files of a directory to the queue.
struct EachJob {
    each: Arc<Each>,
    session: Session,
    page: Option<RunWebUi>,
    /// The files that were found, until they are submitted.
    planned: Mutex<Vec<Planned>>,
    /// `None` before the first files are submitted.
    waiting: Mutex<Option<Waiting>>,
    files: Mutex<Files>,
    /// The files that are submitted or settled.
    submitted: Mutex<Vec<Planned>>,
    /// Whether the queue had items before this call. A new queue has no obsolete outputs.
    has_history: bool,
    record: CallRecord,
    check: Mutex<OutputCheck>,
    state: PathBuf,
    /// Whether the previous call was killed, so that this one continues it.
    is_restart: bool,
    /// Whether inputs are skipped although their results may be outdated, because files were edited or lost.
    has_doubts: AtomicBool,
    /// Outputs from before this time belong to another command line.
    command_since: WallMs,
    notify_proxy: Option<NotifyProxy>,
}

/// The progress of a run whose complete files are submitted.
struct Waiting {
    total: u64,
    left: u64,
    /// The files that another program is writing.
    growing: Vec<Planned>,
    started_at: Instant,
    checked_at: Instant,
    progressed_at: Instant,
}

pub(super) fn run(loaded: &Loaded<Args>, mut each: Each) -> Result<ExitCode> {
    if !each.dry_run {
        // The directory gets the usual permissions. The directory of the queue, which is made later, has fewer.
        std::fs::create_dir_all(&each.output)?;
    }
    let state = if is_default(loaded, "state") {
        each.output.join(STATE_DIR)
    } else {
        std::path::absolute(&loaded.args.state)?
    };
    if !each.dry_run || each.prunes {
        each.own_edits = OwnEdits::load(&state)?;
    }
    let mut planned = match each.plan() {
        Ok(planned) => planned,
        Err(error) => return Ok(misconfigured(&error).into()),
    };
    if each.dry_run {
        planned.iter().try_for_each(|planned| each.show(planned))?;
        if each.prunes && state.is_dir() {
            preview_prune(loaded, &each, planned, &state)?;
        }
        return Ok(ExitCode::SUCCESS);
    }

    let opened_at = clock::now();
    let session = open(loaded, &each, &state)?;
    let Session {
        broker, runtime, ..
    } = &session;
    let _entered = runtime.enter();
    let page = RunWebUi::start(loaded, broker, &session.blobs, &session.handle)?;

    let stages = broker.ask_blocking(ask::Status)?.stages;
    let has_history = stages.iter().any(|stage| count(stage, &State::ALL) > 0);
    let record = each.call_record(&state);
    if has_history {
        each.mark_unchanged(&mut planned, &record, &stages);
        record.forget()?;
        compare_with_known(&each, &mut planned, broker)?;
    }
    each.compare_rows(&planned, broker)?;
    // The worker must not begin with files of an earlier call.
    runtime.block_on(forget_others(&planned, broker))?;
    let cancelled_earlier = runtime.block_on(count_cancelled_others(&planned, broker))?;
    let mut check = OutputCheck::below(&each.output);
    let finished = runtime.block_on(each.examine_finished(&mut planned, broker, &mut check))?;
    let is_exclusive = page.is_none() && cancelled_earlier == 0 && !finished.has_others;

    let each = Arc::new(each);
    let source = EachSource::new(
        session.local(),
        Arc::clone(&each),
        finished.outputs,
        is_exclusive,
        runtime.clone(),
    );
    let job = EachJob {
        command_since: command_since(&each, &state, broker)?,
        notify_proxy: loaded.args.notify_proxy.clone(),
        is_restart: runtime.block_on(was_killed(&each, broker, opened_at))?,
        has_doubts: AtomicBool::new(each.settle_edits(&planned)?),
        check: Mutex::new(check),
        each,
        session: session.clone(),
        page,
        files: Mutex::new(Files {
            submitted: 0,
            waiting: planned.len() as u64,
            cancelled_earlier,
        }),
        planned: Mutex::new(planned),
        waiting: Mutex::default(),
        state,
        submitted: Mutex::default(),
        has_history,
        record,
    };
    Ok(session.run(loaded, job, Arc::new(source))?.into())
}

/// Prints what `--prune` would delete.
fn preview_prune(
    loaded: &Loaded<Args>,
    each: &Each,
    mut planned: Vec<Planned>,
    state: &Path,
) -> Result<()> {
    let copy =
        StateCopy::of(state).with_context(|| format!("copying {} failed", state.display()))?;
    let Session {
        broker, runtime, ..
    } = &open(loaded, each, &copy.path)?;
    let since = command_since(each, &copy.path, broker)?;
    compare_with_known(each, &mut planned, broker)?;
    let check = &Mutex::new(OutputCheck::below(&each.output));
    for planned in planned.chunks(CHUNK) {
        let steps = EachSteps {
            each,
            broker,
            planned,
            check,
            is_restart: false,
        };
        runtime.block_on(steps.enqueue())?;
    }
    runtime
        .block_on(obsolete_outputs(
            each,
            &planned,
            broker,
            since,
            Examined::All,
        ))?
        .preview()?;
    Ok(())
}

fn open(loaded: &Loaded<Args>, each: &Each, state: &Path) -> Result<Session> {
    let config = Config {
        pipeline: each.pipeline(),
        retention: Duration::MAX,
        blobs: None,
    };
    let no_backup =
        "`run --each` keeps its progress in its state directory; repeat the call to continue a run";
    Session::open(loaded, no_backup, config, state, || {
        QueueStore::files(state)
    })
}

// === impl EachJob ===

impl Job for EachJob {
    fn display(&self) -> &Arc<Display> {
        &self.each.display
    }

    /// With `--halt`, no command may start after the last failure.
    fn allows_prefetch(&self) -> bool {
        self.each.halt.is_none()
    }

    fn listener(&self) -> Option<Arc<Listener>> {
        self.page.as_ref().map(|page| Arc::clone(&page.listener))
    }

    fn ended(&self, item: &Item, finished: &Finished) {
        self.each.ended(item, finished);
    }

    fn advance(&self) -> Result<Next> {
        let mut waiting = self.waiting.lock();
        let waiting = match &mut *waiting {
            Some(waiting) => waiting,
            none => none.insert(self.begin()?),
        };
        if !waiting.growing.is_empty() && waiting.checked_at.elapsed() >= POLL_INTERVAL {
            let again = waiting
                .growing
                .iter()
                .filter_map(|file| self.each.plan_again(file));
            waiting.growing = self.submit_complete(again.collect())?;
            waiting.checked_at = Instant::now();
        }

        let status = self.session.broker.statistics().status;
        let Some(stage) = status.stages.first() else {
            return Ok(Next::Wait(Duration::ZERO));
        };
        if let Some(reason) = &stage.paused {
            bail!("the command cannot be started, so the other files are not processed: {reason}");
        }
        let submitted_left = count(stage, &UNFINISHED);
        let left = submitted_left + waiting.growing.len() as u64;
        let failed = count(stage, &[State::Dead]);
        if std::mem::replace(&mut waiting.left, left) != left {
            waiting.progressed_at = Instant::now();
        }
        let pause = self.show_progress(waiting, failed);

        let is_halted = self.each.is_halted() || self.each.halt.is_some_and(|halt| failed >= halt);
        if left == 0 || is_halted || self.each.has_lost_output() {
            return Ok(Next::Finish);
        }
        if submitted_left == 0 && waiting.started_at.elapsed() >= GROWING_MAX {
            self.submit_growing(std::mem::take(&mut waiting.growing))?;
        }
        Ok(Next::Wait(pause))
    }

    async fn finish(&self) -> Result<u8> {
        let broker = &self.session.broker;
        name_crashing_items(&self.each, broker).await?;
        self.each.display.finish();
        let lacks_files = self.each.update_rows(broker).await?;
        self.has_doubts.fetch_or(lacks_files, Ordering::Relaxed);
        let submitted = std::mem::take(&mut *self.submitted.lock());
        let mut obsolete = Obsolete::default();
        if self.has_history {
            let since = self.command_since;
            obsolete =
                obsolete_outputs(&self.each, &submitted, broker, since, Examined::Finished).await?;
            let check = std::mem::take(&mut *self.check.lock());
            check.report(broker, Some(&self.state)).await?;
        }

        let status = broker.ask(ask::Status).await?;
        let conclusion = self.conclude(&outcome_of(&status, &self.files.lock())?);
        let remaining = obsolete.settle(conclusion.pruning)?;
        if conclusion.result == CallResult::Success && remaining == 0 {
            let versions = self.each.versions(&submitted);
            self.record.remember(status.stages, versions)?;
        }
        Ok(0)
    }

    fn announce(&self) {
        // A user who stops the run needs no notification of its end.
        let has_ended_by_itself = !self.session.is_stopped();
        if let Ok(outcome) = tally(&self.session.broker, &self.files.lock()) {
            if let Some(page) = &self.page {
                page.end(outcome.clone());
            }
            if has_ended_by_itself {
                let notifying = self.each.notify(&outcome, self.notify_proxy.as_ref());
                self.session.runtime.block_on(notifying);
            }
        }
    }

    fn report(&self, _: &Ending) -> Result<u8> {
        let outcome = tally(&self.session.broker, &self.files.lock())?;
        self.each.print_summary();
        print::result(&outcome)?;
        Ok(rerun::exit_code(self.conclude(&outcome).result))
    }
}

impl EachJob {
    fn begin(&self) -> Result<Waiting> {
        let planned = std::mem::take(&mut *self.planned.lock());
        let total = planned.len() as u64;
        let growing = self.submit_complete(planned)?;
        let now = Instant::now();
        Ok(Waiting {
            total,
            left: total,
            growing,
            started_at: now,
            checked_at: now,
            progressed_at: now,
        })
    }

    /// Updates the progress bar, and returns the minimum time until the next update.
    fn show_progress(&self, waiting: &Waiting, failed: u64) -> Duration {
        let Waiting { total, left, .. } = *waiting;
        let mut pause = Duration::ZERO;
        if self.each.halt.is_none() && left > MANY_FILES {
            // Waking up after each of many short commands would take CPU time from them.
            pause = BUSY_PAUSE;
        }

        let mut awaited = waiting
            .growing
            .first()
            .map(|file| self.each.file_name(file));
        if awaited.is_none()
            && self.each.display.is_terminal
            && waiting.progressed_at.elapsed() > STALLED_AFTER
        {
            awaited = self
                .session
                .runtime
                .block_on(running_items(&self.session.broker));
            // This request wakes the driver like any other transaction.
            pause = POLL_INTERVAL;
        }
        if !self.session.is_stopped() {
            self.each.display.update(&Counts {
                total,
                left,
                failed,
                awaited,
            });
        }
        pause
    }

    /// Submits the files that are complete, and returns the others.
    fn submit_complete(&self, mut planned: Vec<Planned>) -> Result<Vec<Planned>> {
        self.files.lock().waiting = planned.len() as u64;
        let growing = planned.extract_if(.., |file| !file.at_rest).collect();

        // Settled files come first.
        planned.sort_by_key(|file| !file.is_settled);
        let (settled, mut rest) = planned.split_at(planned.partition_point(|file| file.is_settled));
        self.each.count_skipped(settled.len());
        self.count_submitted(settled);
        while !rest.is_empty() && !self.session.is_stopped() {
            let (files, later) = rest.split_at(chunk_length(rest));
            self.submit(files)?;
            rest = later;
        }

        // The first list is by far the longest, and keeps its memory.
        let mut submitted = self.submitted.lock();
        if submitted.is_empty() {
            *submitted = planned;
        } else {
            submitted.append(&mut planned);
        }
        Ok(growing)
    }

    fn submit(&self, planned: &[Planned]) -> Result<()> {
        let steps = EachSteps {
            each: &self.each,
            broker: &self.session.broker,
            planned,
            check: &self.check,
            is_restart: self.is_restart,
        };
        self.session.runtime.block_on(steps.enqueue())?;
        self.count_submitted(planned);
        Ok(())
    }

    fn count_submitted(&self, planned: &[Planned]) {
        let mut files = self.files.lock();
        files.submitted += planned.len() as u64;
        files.waiting -= planned.len() as u64;
    }

    fn conclude(&self, outcome: &CallOutcome) -> Conclusion {
        self.each.call(0).conclude(&call::Ending {
            dead: outcome.dead,
            left: outcome.left,
            lacks_results: outcome.cancelled > 0
                || self.has_doubts.load(Ordering::Relaxed)
                || self.each.has_unreadable(),
            ..call::Ending::default()
        })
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
            self.each.note_growing(file);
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
fn tally(broker: &Broker, files: &Files) -> Result<CallOutcome> {
    outcome_of(&broker.ask_blocking(ask::Status)?, files)
}

fn outcome_of(status: &Status, files: &Files) -> Result<CallOutcome> {
    let stage = status.stages.first().context("the queue has no stage")?;
    let dead = count(stage, &[State::Dead]);
    let cancelled = count(stage, &[State::Cancelled]).saturating_sub(files.cancelled_earlier);
    let others = (files.submitted + files.waiting).saturating_sub(dead + cancelled);
    // The queue may know a waiting file from an interrupted call.
    let left = others.min(count(stage, &UNFINISHED) + files.waiting);
    Ok(CallOutcome {
        done: others - left,
        dead,
        cancelled,
        left,
    })
}

fn count(stage: &StageStatus, states: &[State]) -> u64 {
    states.iter().map(|state| stage.count(*state)).sum()
}
