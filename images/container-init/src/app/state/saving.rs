//! Gets the state from `--save` or `--save-after-exit`, and records a save that is missing.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::failure::Reason;
use super::progress::{Holding, LastChanges, Origin, Saving};
use super::spool::Spool;
use super::{State, kept};
use crate::app::context::Context;
use crate::hook::Hook;

impl State {
    /// Whether a hook is saving the state, or its result is being written.
    pub(in crate::app) fn is_saving(&self) -> bool {
        self.progress.lock().saving != Saving::Idle
    }

    pub(in crate::app) fn has_failed_save(&self) -> bool {
        self.failure.has_failed()
    }

    /// Records a save that is missing when this process exits. Returns whether a save has failed and no file
    /// records it.
    pub(in crate::app) fn record_last_failure(&self) -> bool {
        let is_open = self.failure.is_open();
        if !is_open && let Some(reason) = self.missing_save() {
            self.failure.set(reason);
        }
        let has_skipped = self.progress.lock().last_changes == LastChanges::SecondSaveSkipped;
        (is_open || has_skipped) && self.failure.is_unrecorded()
    }

    /// Describes which save is missing. The management interface itself reports a save that runs or has failed.
    pub(in crate::app) fn loss(&self) -> Option<&'static str> {
        self.missing_save().map(Reason::sentence)
    }

    fn missing_save(&self) -> Option<Reason> {
        let progress = self.progress.lock();
        let expects_hook =
            self.context.args.save_after_exit.is_some() && progress.holding != Holding::Lacks;
        match progress.last_changes {
            LastChanges::SavedAfterExit => None,
            // The hook has either failed or run out of time.
            LastChanges::DueAfterExit if expects_hook => Some(Reason::NotSavedAfterExit),
            _ if expects_hook => Some(Reason::NoCleanExit),
            LastChanges::SecondSaveSkipped => Some(Reason::NoSecondSave),
            LastChanges::Undecided | LastChanges::DueAfterExit => None,
        }
    }

    /// Makes the next save run `--save-after-exit`. Returns false if there is no such hook, or if the program's files
    /// may be worse than the state that is saved already.
    pub(in crate::app) fn prepare_save_after_exit(
        self: &Arc<Self>,
        has_exited_cleanly: bool,
    ) -> bool {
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
        } else if self.progress.lock().holding != Holding::Had {
            return skip("the --restore hook has not succeeded since the program started");
        }

        self.progress.lock().advance(LastChanges::DueAfterExit);
        true
    }

    /// Saves a second time during a stop, because the program has taken work since the first save. Returns within
    /// `time_max`.
    pub(in crate::app) async fn save_again(&self, time_max: Duration) {
        if self.context.program.pid().is_none() {
            return;
        }
        let Some(first_duration) = self.progress.lock().save_duration else {
            return;
        };
        if first_duration > time_max {
            self.progress.lock().advance(LastChanges::SecondSaveSkipped);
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

    /// Checks that a save may replace the stored state, which is `file` with `--save-dir`.
    pub(super) fn begin_save(&self, file: Option<&Path>) -> Result<()> {
        // A save that is refused here has taken no time, and may be tried again.
        self.progress.lock().save_duration = Some(Duration::ZERO);
        self.save_hook()?;
        let includes_saved_state =
            self.has_loaded()? && self.progress.lock().origin != Origin::Unknown;

        self.progress.lock().saving = Saving::Stored;
        self.failure.begin_save();
        match file {
            Some(file) if !includes_saved_state && file.exists() => kept::keep_previous(file),
            _ => Ok(()),
        }
    }

    pub(super) fn end_save(&self, error: Option<&anyhow::Error>) {
        if self.progress.lock().saving != Saving::Stored {
            return;
        }
        match error {
            Some(error) => self.failure.set_error(error),
            None => {
                self.failure.clear();
                self.refusals.lock().saved();
                self.set_continued(&self.context.marks());
            }
        }
        self.progress.lock().saving = Saving::Idle;
    }

    /// Runs the save hook, and writes what it has printed to `output`.
    pub(super) fn take_from_hook(&self, output: &mut dyn Write) -> Result<()> {
        let start = Instant::now();
        let mut progress = self.progress.lock();
        let is_after_exit = progress.is_after_exit();
        progress.save_duration = None;
        if progress.saving == Saving::Idle {
            progress.saving = Saving::Download;
        }
        drop(progress);

        let result = self.run_save_hook();

        let mut progress = self.progress.lock();
        progress.save_duration = Some(start.elapsed());
        if progress.saving == Saving::Download {
            progress.saving = Saving::Idle;
        }
        if is_after_exit && result.is_ok() {
            progress.advance(LastChanges::SavedAfterExit);
        }
        drop(progress);

        let bytes = result?.move_to(output)?;
        if bytes == 0 && self.save_dir().is_some() {
            tracing::warn!("the saved state is empty, because the save hook produced no output");
        }
        Ok(())
    }

    fn run_save_hook(&self) -> Result<Spool> {
        let Context { program, args, .. } = &*self.context;
        let hook = self.save_hook()?;
        let spool = Spool::for_save(self.save_dir())?;
        let request = program.run_hook(hook, None, Some(&spool.file), args.hook_timeout);
        self.block_on(spool.fill_by(async { Ok(request.await?) }))?;
        Ok(spool)
    }

    /// The hook that can save the state at this moment.
    fn save_hook(&self) -> Result<&Hook> {
        if let Some(hook) = &self.context.args.save_after_exit
            && self.progress.lock().is_after_exit()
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
        let lacks_state = self.context.args.restore.is_some() && !self.is_restored();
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
        let is_after_exit = self.progress.lock().is_after_exit();
        if is_after_exit || program.has_passed_check.load(Ordering::Relaxed) {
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
}
