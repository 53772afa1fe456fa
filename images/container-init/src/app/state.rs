//! Saves and restores the state of the program through the hooks `--save`, `--save-after-exit` and `--restore`.
//!
//! The *state* is what the user's save hook prints, such as a dump of Redis. The management interface owns its file in
//! `--save-dir`, and calls the hooks through [`SavedState`]. [`restoring`] passes the state to a program that starts,
//! and [`saving`] takes it from a program that stops.
//!
//! The danger is a save from a program that has not loaded the state yet, because its empty dump would replace the
//! good one. So both modules record their steps in [`progress`]. In sidecar mode, [`Marks`] also keep them as files,
//! which outlive a restart of the sidecar.

mod failure;
mod kept;
mod lock;
mod progress;
mod refusal;
mod restoring;
mod saving;
mod slow_start;
mod spool;

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::{Arc, Once, OnceLock};

use anyhow::Result;
use management::facts::{Facts, Level};
use management::{SaveTime, SavedState};
use parking_lot::Mutex;

use super::context::Context;
use super::marks::{Mark, Marks};
use failure::SaveFailure;
use progress::{Holding, Origin, Progress};
use refusal::Refusals;

/// The hooks for the state of the program, and what they have done so far.
pub(super) struct State {
    context: Arc<Context>,
    /// Never held while a hook runs.
    progress: Mutex<Progress>,
    /// Why the last save has failed, also in an earlier container.
    failure: SaveFailure,
    /// Reads that reason from `--save-dir` only once.
    failure_loaded: Once,
    /// The restores that have failed since the last successful one.
    refusals: Mutex<Refusals>,
    /// The lock on `--save-dir`, which is held until this process exits; `None` if it cannot be locked.
    lock: OnceLock<Option<File>>,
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
            progress: Mutex::default(),
            failure: SaveFailure::new(shared.save_dir.as_deref()),
            failure_loaded: Once::new(),
            refusals: Mutex::default(),
            lock: OnceLock::new(),
        }))
    }

    /// Whether `--restore` has run for the present start of the program.
    pub(super) fn is_restored(&self) -> bool {
        self.progress.lock().holding == Holding::Has
    }

    pub(super) fn program_has_exited(&self) {
        self.progress.lock().program_has_exited();
    }

    /// Adds what an operator must know about the state to `ctl status`.
    pub(super) fn describe(&self, facts: &mut Facts) {
        self.failure.describe(facts);
        let refused_files = self.save_dir().map_or_default(kept::refused);
        self.refusals.lock().describe(&refused_files, facts);
        if self.context.args.restore.is_some() && self.progress.lock().origin == Origin::Unknown {
            let reason = "not restored, because the program started long before this sidecar";
            let remedy =
                "run `ctl state restore FILE`, or `ctl state save` to keep the present data";
            facts.report(Level::Warning, "saved state", reason, remedy);
        }
    }

    /// Notes that the program's data is at least as new as the saved state, so that no later sidecar restores it.
    fn set_continued(&self, marks: &Marks) {
        self.progress.lock().origin = Origin::Continued;
        if self.context.args.restore.is_some() {
            marks.set(Mark::HasState);
            marks.remove(Mark::AwaitsState);
        }
    }

    fn save_dir(&self) -> Option<&Path> {
        self.context.shared.save_dir.as_deref()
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
        self.take_from_hook(output)
    }

    fn before_save(&self, file: Option<&Path>) -> Result<()> {
        self.begin_save(file)
    }

    fn after_save(&self, error: Option<&anyhow::Error>) {
        self.end_save(error);
    }

    fn restore(&self, _version: u32, bytes: u64, input: &mut dyn Read) -> Result<()> {
        self.pass_to_hook(bytes, input)
    }

    fn is_restored_at_start(&self) -> bool {
        self.progress.lock().origin == Origin::Restore
    }

    fn starts_without(&self, file: &Path, error: &anyhow::Error) -> bool {
        self.refuse_start(file, error);
        false
    }

    fn saves_by_itself(&self) -> bool {
        true
    }

    fn reports_own_errors(&self) -> bool {
        true
    }

    fn can_fail_silently(&self) -> bool {
        true
    }

    fn save_time(&self) -> SaveTime {
        match self.context.args.save {
            Some(_) => SaveTime::BeforeDrain,
            None => SaveTime::ChosenByImage,
        }
    }
}
