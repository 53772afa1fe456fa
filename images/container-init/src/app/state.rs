//! Saves and restores the state of the program through the hooks `--save`, `--save-after-exit` and `--restore`.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use management::{Handle, RestoreInterrupted, SaveTime, SavedState, SharedArgs, lock};

use crate::config::Args;
use crate::hook::Hook;
use crate::probe::Caller;
use crate::scratch;
use crate::supervisor::{Event, Sender};

/// Time within which the supervisor notices the end of a program whose connection has just broken.
const END_NOTICED_WITHIN: Duration = Duration::from_millis(500);

/// The state of the program.
pub(super) struct State {
    handle: Handle,
    caller: Caller,
    save: Option<Hook>,
    save_after_exit: Option<Hook>,
    restore: Option<Hook>,
    timeout: Duration,
    /// The value of `--save-dir`.
    folder: Option<PathBuf>,
    /// Whether `--restore` has run for the present start of the program. An earlier save would replace a good state
    /// by that of an empty program.
    pub(super) is_restored: AtomicBool,
    /// Whether the program had its state when it ended.
    was_restored: AtomicBool,
    /// Whether the program has ended for good, so that a save runs `--save-after-exit` in place of `--save`.
    is_after_exit: AtomicBool,
    /// Whether the last run of `--restore` has failed because the program has ended or a shutdown has begun.
    was_interrupted: AtomicBool,
    /// Whether a hook is saving the state.
    pub(super) is_saving: AtomicBool,
    /// Whether `--save-after-exit` has succeeded.
    has_saved_after_exit: AtomicBool,
    /// Whether a stop had no time for its second save.
    has_skipped_save: AtomicBool,
    /// How long the last save took; `None` if it is still running.
    save_duration: Mutex<Option<Duration>>,
    events: Sender,
}

impl State {
    /// Returns `None` if no hook saves or restores the state.
    pub(super) fn new(
        handle: &Handle,
        caller: &Caller,
        args: &Args,
        shared: &SharedArgs,
        events: Sender,
    ) -> Option<Arc<Self>> {
        if !args.saves() && args.restore.is_none() {
            return None;
        }
        Some(Arc::new(Self {
            handle: handle.clone(),
            caller: caller.clone(),
            save: args.save.clone(),
            save_after_exit: args.save_after_exit.clone(),
            restore: args.restore.clone(),
            timeout: args.hook_timeout,
            folder: shared.save_dir.clone(),
            is_restored: AtomicBool::new(false),
            was_restored: AtomicBool::new(false),
            is_after_exit: AtomicBool::new(false),
            was_interrupted: AtomicBool::new(false),
            is_saving: AtomicBool::new(false),
            has_saved_after_exit: AtomicBool::new(false),
            has_skipped_save: AtomicBool::new(false),
            save_duration: Mutex::default(),
            events,
        }))
    }

    /// Restores the state for a start or a restart of the program, and from then on lets a shutdown save it. Blocks
    /// until the hook has ended.
    pub(super) fn restore_at_start(self: &Arc<Self>) {
        self.is_restored.store(false, Ordering::Relaxed);
        self.was_interrupted.store(false, Ordering::Relaxed);
        if self.restore.is_some() && !self.is_restored_at_start() {
            tracing::warn!(
                "the state is not restored, because the program started long before this sidecar and may have newer \
                 data; if it needs the saved state, run `ctl state restore FILE` before a stop overwrites that"
            );
        } else if self.restore.is_some() && self.folder.is_none() {
            let has_succeeded = self.restore_without_folder();
            if !has_succeeded {
                return;
            }
        }

        if self.save.is_some() || self.save_after_exit.is_some() {
            self.handle.keep_state(Arc::<Self>::clone(self));
        }
        let is_restored = !self.was_interrupted.load(Ordering::Relaxed);
        self.is_restored.store(is_restored, Ordering::Relaxed);
    }

    /// Is called when the program has ended. A further start needs a restore of its own.
    pub(super) fn program_has_ended(&self) {
        let was_restored = self.is_restored.swap(false, Ordering::Relaxed);
        self.was_restored.store(was_restored, Ordering::Relaxed);
    }

    /// Makes the next save run `--save-after-exit`. Returns false if there is no such hook, or if the program's files
    /// may be worse than the state that is saved already.
    pub(super) fn prepare_save_after_exit(self: &Arc<Self>, has_ended_orderly: bool) -> bool {
        if self.save_after_exit.is_none() {
            return false;
        }
        let skip = |reason: &str| {
            tracing::warn!(
                reason,
                "the hook --save-after-exit is not run; the previous state stays"
            );
            false
        };
        if !has_ended_orderly {
            return skip(
                "the program has failed or was killed, so its files may be old or damaged",
            );
        }
        if self.restore.is_none() {
            // The program may have ended before its start was noticed.
            self.handle.keep_state(Arc::<Self>::clone(self));
        } else if !self.was_restored.load(Ordering::Relaxed) {
            return skip("the hook --restore has not succeeded since the program started");
        }

        self.is_after_exit.store(true, Ordering::SeqCst);
        true
    }

    /// Runs a hook that knows by itself where the state is. Returns whether it has succeeded.
    fn restore_without_folder(&self) -> bool {
        let Err(error) = self.restore(1, &mut io::empty()) else {
            tracing::info!("the state is restored");
            return true;
        };
        if error.is::<RestoreInterrupted>() {
            tracing::warn!(error = format!("{error:#}"), "the state is not restored");
        } else {
            // There is no file that could be moved aside, so the next save would overwrite the only copy.
            self.events.send(Event::Fail(format!(
                "the hook --restore has failed: {error:#}; exiting, so that no save overwrites the state. If there is \
                 no saved state yet, the hook must succeed"
            )));
        }
        false
    }

    /// Saves a second time during a stop, because the program has taken work since the first save. Returns within
    /// `time_max`.
    pub(super) async fn save_again(&self, time_max: Duration) {
        let is_running = self.caller.program.pid().is_some();
        let Some(first_duration) = lock(&self.save_duration).filter(|_| is_running) else {
            return;
        };
        if first_duration > time_max {
            self.has_skipped_save.store(true, Ordering::Relaxed);
            tracing::warn!(
                "no time is left for a second save, so changes since the start of the stop are lost; set a longer --grace"
            );
            return;
        }
        let handle = self.handle.clone();
        let save = self
            .handle
            .runtime()
            .spawn(async move { handle.save_state().await });
        if tokio::time::timeout(time_max, save).await.is_err() {
            tracing::warn!(
                "the second save has not finished in time; sending the stop signal without waiting for it"
            );
        }
    }

    /// Says which save is missing. The management interface itself reports a save that runs or has failed.
    pub(super) fn loss(&self) -> Option<&'static str> {
        if self.has_saved_after_exit.load(Ordering::Relaxed) {
            return None;
        }
        let has_had_state =
            self.is_restored.load(Ordering::Relaxed) || self.was_restored.load(Ordering::Relaxed);
        if self.save_after_exit.is_some() && has_had_state {
            return Some(
                "the hook --save-after-exit has not saved the last changes of the program",
            );
        }
        self.has_skipped_save.load(Ordering::Relaxed).then_some(
            "changes since the start of the stop are lost, because no time was left for a second save; set a longer \
             --grace",
        )
    }

    /// The hook that can save the state at this moment.
    fn save_hook(&self) -> Result<&Hook> {
        if let Some(hook) = &self.save_after_exit
            && self.is_after_exit.load(Ordering::SeqCst)
        {
            return Ok(hook);
        }
        let hook = self.save.as_ref().context(
            "--save is not set, and --save-after-exit runs only after the program has ended",
        )?;

        // A hook that finds no program may print nothing, and that would replace a good state.
        ensure!(
            self.caller.program.pid().is_some(),
            "the program is not running"
        );
        let lacks_state = self.restore.is_some() && !self.is_restored.load(Ordering::Relaxed);
        ensure!(
            !lacks_state,
            "the hook --restore has not succeeded since the program started"
        );
        Ok(hook)
    }

    fn run_save_hook(&self, saved: &File) -> Result<()> {
        let program = &self.caller.program;
        let hook = self.save_hook()?;
        let call = self.caller.call(hook, None, Some(saved), self.timeout);
        Ok(program.while_running(|| self.handle.runtime().block_on(call))?)
    }
}

impl SavedState for State {
    fn version(&self) -> u32 {
        1
    }

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        let mut saved = scratch::file(self.folder.as_deref())?;
        let is_after_exit = self.is_after_exit.load(Ordering::SeqCst);
        let start = Instant::now();
        *lock(&self.save_duration) = None;
        self.is_saving.store(true, Ordering::SeqCst);
        let result = self.run_save_hook(&saved);
        self.is_saving.store(false, Ordering::SeqCst);
        *lock(&self.save_duration) = Some(start.elapsed());
        result?;
        self.has_saved_after_exit
            .store(is_after_exit, Ordering::Relaxed);

        saved.rewind()?;
        let bytes = io::copy(&mut saved, output)?;
        if bytes == 0 && self.folder.is_some() {
            tracing::warn!(
                "the saved state is empty, because the hook that saves it has printed or answered nothing"
            );
        }
        Ok(())
    }

    fn restore(&self, _version: u32, input: &mut dyn Read) -> Result<()> {
        let hook = self.restore.as_ref().context("--restore is not set")?;
        let mut saved = scratch::file(self.folder.as_deref())?;
        io::copy(input, &mut saved)?;

        let program = &self.caller.program;
        let pid = program.pid();
        let call = self
            .caller
            .call_after_start(hook, Some(&saved), self.timeout);
        let Err(failure) = program.while_running(|| self.handle.runtime().block_on(call)) else {
            return Ok(());
        };

        if pid.is_some() {
            std::thread::park_timeout(END_NOTICED_WITHIN);
        }
        if program.pid() == pid && !self.handle.is_shutting_down() {
            return Err(failure.into());
        }
        self.was_interrupted.store(true, Ordering::Relaxed);
        Err(anyhow::Error::new(failure).context(RestoreInterrupted))
    }

    fn is_restored_at_start(&self) -> bool {
        // A sidecar may have been started or restarted long after its program.
        self.caller.program.head_start() <= self.timeout
    }

    fn saves_by_itself(&self) -> bool {
        true
    }

    fn save_time(&self) -> SaveTime {
        match self.save {
            Some(_) => SaveTime::BeforeDrain,
            None => SaveTime::ChosenByImage,
        }
    }
}
