//! Saves and restores the state of the program through the hooks `--save`, `--save-after-exit` and `--restore`.

mod failure;
mod kept;
mod refusal;
mod slow_start;
mod spool;

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use management::facts::{Facts, Level};
use management::{RestoreInterrupted, SaveTime, SavedState};
use parking_lot::Mutex;

use super::context::Context;
use super::marks::{Mark, Marks};
use crate::hook::{Failure, Hook};
use crate::scratch::HookInput;
use crate::supervisor::Event;
use failure::SaveFailure;
use kept::{keep_previous, keep_unread};
use refusal::Refusals;
use spool::{Spool, is_on_full_disk, watch_disk};

/// Time within which the supervisor notices the exit of a program whose connection has just broken.
const EXIT_NOTICED_WITHIN: Duration = Duration::from_millis(500);

/// The state of the program.
pub(super) struct State {
    context: Arc<Context>,
    /// Whether `--restore` has run for the present start of the program. An earlier save would replace a good state
    /// by that of an empty program.
    pub(super) is_restored: AtomicBool,
    /// Whether the program had its state when it exited.
    was_restored: AtomicBool,
    /// Whether the program has exited for good, so that a save runs `--save-after-exit` in place of `--save`.
    is_after_exit: AtomicBool,
    /// Whether the last run of `--restore` has failed because the program has exited or a shutdown has begun.
    was_interrupted: AtomicBool,
    /// Whether a hook is saving the state.
    is_hook_saving: AtomicBool,
    /// Whether `--save-after-exit` has succeeded.
    has_saved_after_exit: AtomicBool,
    /// Whether a stop had no time for its second save.
    has_skipped_save: AtomicBool,
    /// How long the last save took; `None` if it is still running.
    save_duration: Mutex<Option<Duration>>,
    origin: Mutex<Origin>,
    /// Whether the restore of a start is running, and not that of `ctl state restore`.
    is_starting: AtomicBool,
    /// Whether the present save has passed the checks of [`SavedState::before_save`].
    has_begun_save: AtomicBool,
    failure: SaveFailure,
    failure_loaded: Once,
    refusals: Mutex<Refusals>,
}

/// Where the data of the running program comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The program has just started, and gets the saved state.
    Restore,
    /// The program has got the saved state earlier, or its data has been saved since. A restore would undo its work.
    Continued,
    /// A sidecar has found an old program that no sidecar has looked after. The saved state may have data that the
    /// program lacks, and the other way round.
    Unknown,
}

impl State {
    /// Returns `None` if no hook saves or restores the state.
    pub(super) fn new(context: &Arc<Context>) -> Option<Arc<Self>> {
        let Context { args, shared, .. } = &**context;
        if !args.saves() && args.restore.is_none() {
            return None;
        }
        Some(Arc::new(Self {
            context: Arc::clone(context),
            is_restored: AtomicBool::new(false),
            was_restored: AtomicBool::new(false),
            is_after_exit: AtomicBool::new(false),
            was_interrupted: AtomicBool::new(false),
            is_hook_saving: AtomicBool::new(false),
            has_saved_after_exit: AtomicBool::new(false),
            has_skipped_save: AtomicBool::new(false),
            save_duration: Mutex::default(),
            origin: Mutex::new(Origin::Restore),
            is_starting: AtomicBool::new(false),
            has_begun_save: AtomicBool::new(false),
            failure: SaveFailure::new(shared.save_dir.as_deref()),
            failure_loaded: Once::new(),
            refusals: Mutex::default(),
        }))
    }

    /// Notes that a program that has just started still needs its state, in case the sidecar is restarted before the
    /// program can take it.
    pub(super) fn program_has_started(&self) {
        if self.context.args.restore.is_some() && self.context.program.is_external() {
            let marks = self.context.marks();
            if self.find_origin(&marks) == Origin::Restore {
                marks.set(Mark::AwaitsState);
            }
        }
    }

    /// Restores the state for a start or a restart of the program, and from then on lets a shutdown save it. Blocks
    /// until the hook has finished.
    pub(super) fn restore_at_start(self: &Arc<Self>) {
        self.is_restored.store(false, Ordering::Relaxed);
        self.was_interrupted.store(false, Ordering::Relaxed);
        self.failure_loaded.call_once(|| self.failure.load());

        let marks = self.context.marks();
        let origin = self.find_origin(&marks);
        *self.origin.lock() = origin;
        match origin {
            _ if self.context.args.restore.is_none() => {}
            Origin::Restore if self.context.shared.save_dir.is_some() => {}
            Origin::Restore => {
                let has_succeeded = self.restore_without_save_dir();
                if !has_succeeded {
                    return;
                }
            }
            Origin::Continued => {
                tracing::info!("an earlier sidecar already restored the program's state")
            }
            Origin::Unknown => tracing::warn!(
                "the state is not restored, because the program started long before this sidecar and may have newer \
                 data; if it needs the saved state, run `ctl state restore FILE`"
            ),
        }

        if self.context.args.saves() {
            let earlier_error = self.context.handle.state_error();
            self.is_starting.store(true, Ordering::Relaxed);
            self.context.handle.keep_state(Arc::<Self>::clone(self));
            self.is_starting.store(false, Ordering::Relaxed);
            let error = self.context.handle.state_error();
            if error != earlier_error {
                self.refusals.lock().at_start = error;
            } else if origin == Origin::Restore
                && self
                    .context
                    .shared
                    .save_dir
                    .as_deref()
                    .is_some_and(kept::has_only_refused)
            {
                self.refusals.lock().at_start.get_or_insert_with(|| {
                    "was refused at an earlier start, and nothing was saved since".to_owned()
                });
            }
        }
        let is_restored = !self.was_interrupted.load(Ordering::Relaxed);
        if is_restored && origin == Origin::Restore {
            self.set_continued(&marks);
        }
        self.is_restored.store(is_restored, Ordering::Relaxed);
    }

    fn find_origin(&self, marks: &Marks) -> Origin {
        let program = &self.context.program;
        if marks.has(Mark::HasState) {
            Origin::Continued
        } else if !program.is_external()
            || marks.has(Mark::AwaitsState)
            || program.head_start() <= self.context.args.hook_timeout
        {
            Origin::Restore
        } else {
            Origin::Unknown
        }
    }

    /// Notes that the saved state has nothing that the program lacks.
    fn set_continued(&self, marks: &Marks) {
        *self.origin.lock() = Origin::Continued;
        if self.context.args.restore.is_some() {
            marks.set(Mark::HasState);
            marks.remove(Mark::AwaitsState);
        }
    }

    /// Adds what an operator must know about the state to `ctl status`.
    pub(super) fn describe(&self, facts: &mut Facts) {
        self.failure.describe(facts);
        let refused_files = self
            .context
            .shared
            .save_dir
            .as_deref()
            .map(kept::refused)
            .unwrap_or_default();
        self.refusals.lock().describe(&refused_files, facts);
        if self.context.args.restore.is_some() && *self.origin.lock() == Origin::Unknown {
            let reason = "not restored, because the program started long before this sidecar";
            let remedy =
                "run `ctl state restore FILE`, or `ctl state save` to keep the present data";
            facts.report(Level::Warning, "saved state", reason, remedy);
        }
    }

    /// Whether a hook is saving the state, or its result is being written.
    pub(super) fn is_saving(&self) -> bool {
        self.is_hook_saving.load(Ordering::SeqCst) || self.has_begun_save.load(Ordering::SeqCst)
    }

    pub(super) fn has_failed_save(&self) -> bool {
        self.failure.text().is_some()
    }

    /// Records a save that is missing when this process exits. Returns whether a save has failed and no file
    /// records it.
    pub(super) fn record_last_failure(&self) -> bool {
        let has_failed_save =
            self.failure.is_open() || self.has_skipped_save.load(Ordering::Relaxed);
        if let Some(loss) = self.loss().filter(|_| !self.failure.is_open()) {
            self.failure.set(loss);
        }
        has_failed_save && self.failure.is_unrecorded()
    }

    /// Called when the program has exited. A further start needs a restore of its own.
    pub(super) fn program_has_exited(&self) {
        let was_restored = self.is_restored.swap(false, Ordering::Relaxed);
        self.was_restored.store(was_restored, Ordering::Relaxed);
    }

    /// Makes the next save run `--save-after-exit`. Returns false if there is no such hook, or if the program's files
    /// may be worse than the state that is saved already.
    pub(super) fn prepare_save_after_exit(self: &Arc<Self>, has_exited_cleanly: bool) -> bool {
        if self.context.args.save_after_exit.is_none() {
            return false;
        }
        let skip = |reason: &str| {
            tracing::warn!(
                reason,
                "skipping the --save-after-exit hook; keeping the previous state"
            );
            false
        };
        if !has_exited_cleanly {
            return skip("the program failed or was killed, so its files may be stale or corrupt");
        }
        if self.context.args.restore.is_none() {
            // The program may have exited before its start was noticed.
            self.context.handle.keep_state(Arc::<Self>::clone(self));
        } else if !self.was_restored.load(Ordering::Relaxed) {
            return skip("the --restore hook has not succeeded since the program started");
        }

        self.is_after_exit.store(true, Ordering::SeqCst);
        true
    }

    /// Runs a hook that knows by itself where the state is. Returns whether it has succeeded.
    fn restore_without_save_dir(&self) -> bool {
        let Err(error) = self.restore(1, &mut io::empty()) else {
            tracing::info!("the state is restored");
            return true;
        };
        if error.is::<RestoreInterrupted>() {
            tracing::warn!(error = format!("{error:#}"), "the state is not restored");
        } else {
            // There is no file that could be moved aside, so the next save would overwrite the only copy.
            self.context.events.send(Event::Fail(format!(
                "the --restore hook failed: {error:#}; exiting, so that no save overwrites the state. If there is \
                 no saved state yet, the hook must succeed"
            )));
        }
        false
    }

    /// Saves a second time during a stop, because the program has taken work since the first save. Returns within
    /// `time_max`.
    pub(super) async fn save_again(&self, time_max: Duration) {
        let is_running = self.context.program.pid().is_some();
        let Some(first_duration) = self.save_duration.lock().filter(|_| is_running) else {
            return;
        };
        if first_duration > time_max {
            self.has_skipped_save.store(true, Ordering::Relaxed);
            tracing::warn!(
                "no time is left for a second save, so changes made during shutdown are lost; set a longer --grace"
            );
            return;
        }
        let context = Arc::clone(&self.context);
        let save = async move { context.handle.save_state().await };
        let save = self.context.handle.runtime().spawn(save);
        if tokio::time::timeout(time_max, save).await.is_err() {
            tracing::warn!(
                "the second save timed out; sending the stop signal without waiting for it"
            );
        }
    }

    /// Describes which save is missing. The management interface itself reports a save that runs or has failed.
    pub(super) fn loss(&self) -> Option<&'static str> {
        if self.has_saved_after_exit.load(Ordering::Relaxed) {
            return None;
        }
        let has_had_state =
            self.is_restored.load(Ordering::Relaxed) || self.was_restored.load(Ordering::Relaxed);
        if self.context.args.save_after_exit.is_some() && has_had_state {
            // A hook that is due after the exit has either failed or run out of time.
            let is_due = self.is_after_exit.load(Ordering::SeqCst);
            return Some(if is_due {
                failure::NOT_SAVED_AFTER_EXIT
            } else {
                failure::NO_CLEAN_EXIT
            });
        }
        self.has_skipped_save
            .load(Ordering::Relaxed)
            .then_some(failure::NO_SECOND_SAVE)
    }

    /// The hook that can save the state at this moment.
    fn save_hook(&self) -> Result<&Hook> {
        if let Some(hook) = &self.context.args.save_after_exit
            && self.is_after_exit.load(Ordering::SeqCst)
        {
            return Ok(hook);
        }
        let hook = self.context.args.save.as_ref().context(
            "the state cannot be saved while the program runs: --save is not set, and --save-after-exit \
             runs only after the program exits",
        )?;

        // A hook that finds no program may print nothing, and that would replace a good state.
        ensure!(
            self.context.program.pid().is_some(),
            "the program is not running, so the --save hook cannot get its state"
        );
        let lacks_state =
            self.context.args.restore.is_some() && !self.is_restored.load(Ordering::Relaxed);
        ensure!(
            !lacks_state,
            "the --restore hook has not succeeded since the program started, so saving could replace a good state \
             with an empty one"
        );
        Ok(hook)
    }

    /// Whether the program has loaded its state, according to the checks. A save during a slow start would replace
    /// the state by a part of it.
    ///
    /// # Errors
    /// `--startup` reports that the program is still starting.
    fn has_loaded(&self) -> Result<bool> {
        let Context { program, args, .. } = &*self.context;
        if self.is_after_exit.load(Ordering::SeqCst)
            || program.has_passed_check.load(Ordering::Relaxed)
        {
            return Ok(true);
        }
        let Some(probe) = args.startup.as_ref().or(args.ready.as_ref()) else {
            return Ok(true);
        };

        // The program may have finished its start since the last check.
        let has_passed = self.block_on(self.context.check(probe)).is_ok();
        ensure!(
            has_passed || args.startup.is_none(),
            "the program has not passed --startup yet, so its state may be incomplete and is not saved"
        );
        Ok(has_passed)
    }

    fn spool(&self) -> Spool<'_> {
        Spool::new(self.context.shared.save_dir.as_deref())
    }

    /// Runs the save hook, and returns a file with its output.
    fn collect_state(&self) -> Result<File> {
        let spool = self.spool();
        if let Some(saved) = spool.on_disk_for_save() {
            let (result, was_full) = self.block_on(watch_disk(&saved, self.run_save_hook(&saved)));
            // A hook may ignore a failed write, so its success does not prove that the output is complete.
            if !was_full {
                result?;
                return Ok(spool.make_room_for_copy(saved)?);
            }
            saved.set_len(0)?;
            tracing::warn!(
                "--save-dir is full; running the save hook again with its output in memory"
            );
        }

        let saved = spool.in_memory()?;
        self.block_on(self.run_save_hook(&saved))?;
        Ok(saved)
    }

    fn run_restore_hook(&self, hook: &Hook, saved: &HookInput) -> Result<(), Failure> {
        let Context { program, args, .. } = &*self.context;
        if self.is_starting.load(Ordering::Relaxed) && self.restore_needs_program() {
            self.block_on(self.restore_when_started(hook, saved))
        } else {
            self.block_on(program.run_hook_with_retries(hook, saved, args.hook_timeout))
        }
    }

    fn restore_needs_program(&self) -> bool {
        !self.context.args.restores_first() || self.context.program.is_external()
    }

    async fn run_save_hook(&self, saved: &File) -> Result<()> {
        let Context { program, args, .. } = &*self.context;
        let request = program.run_hook(self.save_hook()?, None, Some(saved), args.hook_timeout);
        Ok(request.await?)
    }

    /// Waits for a check or a hook. A paused program runs meanwhile, so that it can respond.
    fn block_on<T>(&self, request: impl Future<Output = T>) -> T {
        let runtime = self.context.handle.runtime();
        let program = &self.context.program;
        program.while_running(|| runtime.block_on(request))
    }
}

impl SavedState for State {
    fn version(&self) -> u32 {
        1
    }

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        let is_after_exit = self.is_after_exit.load(Ordering::SeqCst);
        let start = Instant::now();
        *self.save_duration.lock() = None;
        self.is_hook_saving.store(true, Ordering::SeqCst);
        let result = self.collect_state();
        self.is_hook_saving.store(false, Ordering::SeqCst);
        *self.save_duration.lock() = Some(start.elapsed());
        let mut saved = result?;
        self.has_saved_after_exit
            .store(is_after_exit, Ordering::Relaxed);

        saved.rewind()?;
        let bytes = io::copy(&mut saved, output)?;
        if bytes == 0 && self.context.shared.save_dir.is_some() {
            tracing::warn!("the saved state is empty, because the save hook produced no output");
        }
        Ok(())
    }

    fn before_save(&self, file: Option<&Path>) -> Result<()> {
        // A save that is refused here has taken no time, and may be tried again.
        *self.save_duration.lock() = Some(Duration::ZERO);
        self.save_hook()?;
        let includes_saved_state = self.has_loaded()? && *self.origin.lock() != Origin::Unknown;

        self.has_begun_save.store(true, Ordering::SeqCst);
        self.failure.begin_save();
        match file {
            Some(file) if !includes_saved_state && file.exists() => keep_previous(file),
            _ => Ok(()),
        }
    }

    fn after_save(&self, error: Option<&anyhow::Error>) {
        if !self.has_begun_save.load(Ordering::SeqCst) {
            return;
        }
        match error {
            Some(error) => self.failure.set(&format!("{error:#}")),
            None => {
                self.failure.clear();
                self.refusals.lock().saved();
                self.set_continued(&self.context.marks());
            }
        }
        self.has_begun_save.store(false, Ordering::SeqCst);
    }

    fn restore(&self, _version: u32, input: &mut dyn Read) -> Result<()> {
        let Context { program, args, .. } = &*self.context;
        let Some(hook) = &args.restore else {
            bail!("--restore is not set, so no hook can pass the state to the program");
        };
        let mut saved = HookInput::new(self.spool().fill(input)?);
        let bytes = saved.file().metadata()?.len();

        let pid = program.pid();
        let is_starting = self.is_starting.load(Ordering::Relaxed);
        let marks = self.context.marks();
        let mut result = self.run_restore_hook(hook, &saved);
        if result.is_err() && is_on_full_disk(saved.file()) {
            tracing::warn!(
                "--save-dir is full; running the --restore hook again with its input in memory"
            );
            saved = HookInput::new(self.spool().move_to_memory(saved.file())?);
            result = self.run_restore_hook(hook, &saved);
        }
        let Err(failure) = result else {
            *self.refusals.lock() = Refusals::default();
            if is_starting
                && bytes > 0
                && matches!(hook, Hook::Command(_))
                && !saved.was_read()?
                && let Some(dir) = &self.context.shared.save_dir
            {
                let copy = keep_unread(dir)?;
                tracing::warn!(copy = %copy.display(), "the --restore command has not read the saved state, so that state is kept as a copy");
                self.refusals.lock().unread = Some(copy);
            }
            self.set_continued(&marks);
            return Ok(());
        };

        if pid.is_some() {
            #[expect(
                clippy::disallowed_methods,
                reason = "an exit takes time to be noticed"
            )]
            std::thread::sleep(EXIT_NOTICED_WITHIN);
        }
        let has_exited = program.pid() != pid || (self.restore_needs_program() && pid.is_none());
        if !has_exited && !self.context.handle.is_shutting_down() {
            if !is_starting {
                self.refusals.lock().on_request = Some((Instant::now(), failure.to_string()));
            }
            return Err(failure.into());
        }
        self.was_interrupted.store(true, Ordering::Relaxed);
        Err(anyhow::Error::new(failure).context(RestoreInterrupted))
    }

    fn is_restored_at_start(&self) -> bool {
        *self.origin.lock() == Origin::Restore
    }

    fn saves_by_itself(&self) -> bool {
        true
    }

    fn save_time(&self) -> SaveTime {
        match self.context.args.save {
            Some(_) => SaveTime::BeforeDrain,
            None => SaveTime::ChosenByImage,
        }
    }
}
