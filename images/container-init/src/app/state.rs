//! Saves and restores the state of the program through the hooks `--save` and `--restore`.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use management::{Handle, RestoreInterrupted, SaveTime, SavedState, SharedArgs, lock};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::config::Args;
use crate::hook::Hook;
use crate::probe::Caller;
use crate::supervisor::{Event, Sender};

/// Time within which the supervisor notices the end of a program whose connection has just broken.
const END_NOTICED_WITHIN: Duration = Duration::from_millis(500);

/// The state of the program.
pub(super) struct State {
    handle: Handle,
    caller: Caller,
    save: Option<Hook>,
    restore: Option<Hook>,
    timeout: Duration,
    /// Whether `--save-dir` is set.
    has_folder: bool,
    /// Whether this is a sidecar that was started or restarted long after its program.
    has_found_old_program: bool,
    /// Whether `--restore` has run for the present start of the program. An earlier save would replace a good state
    /// by that of an empty program.
    pub(super) is_restored: AtomicBool,
    /// Whether the last run of `--restore` has failed because the program has ended or a shutdown has begun.
    was_interrupted: AtomicBool,
    /// Whether the hook `--save` is running.
    pub(super) is_saving: AtomicBool,
    /// How long the last save took; `None` if it has failed or is still running.
    save_duration: Mutex<Option<Duration>>,
    events: Sender,
}

impl State {
    /// Returns `None` if neither `--save` nor `--restore` is set.
    pub(super) fn new(
        handle: &Handle,
        caller: &Caller,
        args: &Args,
        shared: &SharedArgs,
        events: Sender,
    ) -> Option<Arc<Self>> {
        if args.save.is_none() && args.restore.is_none() {
            return None;
        }
        Some(Arc::new(Self {
            handle: handle.clone(),
            caller: caller.clone(),
            save: args.save.clone(),
            restore: args.restore.clone(),
            timeout: args.hook_timeout,
            has_folder: shared.save_dir.is_some(),
            has_found_old_program: caller.program.head_start() > args.hook_timeout,
            is_restored: AtomicBool::new(false),
            was_interrupted: AtomicBool::new(false),
            is_saving: AtomicBool::new(false),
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
        } else if self.restore.is_some() && !self.has_folder {
            let has_succeeded = self.restore_without_folder();
            if !has_succeeded {
                return;
            }
        }

        if self.save.is_some() {
            self.handle.keep_state(Arc::<Self>::clone(self));
        }
        let is_restored = !self.was_interrupted.load(Ordering::Relaxed);
        self.is_restored.store(is_restored, Ordering::Relaxed);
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

    fn run_save_hook(&self, hook: &Hook, saved: &File) -> Result<()> {
        let program = &self.caller.program;
        // A hook that finds no program may print nothing, and that would replace a good state.
        ensure!(program.pid().is_some(), "the program is not running");
        let lacks_state = self.restore.is_some() && !self.is_restored.load(Ordering::Relaxed);
        ensure!(
            !lacks_state,
            "the hook --restore has not succeeded since the program started"
        );

        let call = self.caller.call(hook, None, Some(saved), self.timeout);
        Ok(program.while_running(|| self.handle.runtime().block_on(call))?)
    }
}

impl SavedState for State {
    fn version(&self) -> u32 {
        1
    }

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        let hook = self.save.as_ref().context("--save is not set")?;
        let mut saved = memory_file()?;
        let start = Instant::now();
        *lock(&self.save_duration) = None;
        self.is_saving.store(true, Ordering::SeqCst);
        let result = self.run_save_hook(hook, &saved);
        self.is_saving.store(false, Ordering::SeqCst);
        result?;
        *lock(&self.save_duration) = Some(start.elapsed());

        saved.rewind()?;
        let bytes = io::copy(&mut saved, output)?;
        if bytes == 0 && self.has_folder {
            tracing::warn!(
                "the saved state is empty, because the hook --save has printed or answered nothing"
            );
        }
        Ok(())
    }

    fn restore(&self, _version: u32, input: &mut dyn Read) -> Result<()> {
        let hook = self.restore.as_ref().context("--restore is not set")?;
        let mut saved = memory_file()?;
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
        !self.has_found_old_program
    }

    fn saves_by_itself(&self) -> bool {
        true
    }

    fn save_time(&self) -> SaveTime {
        SaveTime::BeforeDrain
    }
}

fn memory_file() -> io::Result<File> {
    Ok(memfd_create("state", MemfdFlags::CLOEXEC)?.into())
}
