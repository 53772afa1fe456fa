//! Saves and restores the state of the program through the hooks `--save` and `--restore`.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use management::{Handle, SaveTime, SavedState};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::hook::Hook;
use crate::probe::Caller;

/// Time between two tries to reach a program that does not listen yet.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The state of the program.
pub(super) struct State {
    pub(super) handle: Handle,
    pub(super) caller: Caller,
    pub(super) save: Option<Hook>,
    pub(super) restore: Option<Hook>,
    pub(super) timeout: Duration,
    /// Whether `--save-dir` is set.
    pub(super) has_folder: bool,
    /// Whether `--restore` has run for the present start of the program. An earlier save would replace a good state
    /// by that of an empty program.
    pub(super) is_restored: AtomicBool,
}

impl State {
    /// Restores the state for a start or a restart of the program, and from then on lets a shutdown save it. Blocks
    /// until the hook has ended.
    pub(super) fn restore_at_start(self: &Arc<Self>) {
        self.is_restored.store(false, Ordering::Relaxed);
        // Without a folder, the hook knows by itself where the state is.
        if !self.has_folder && self.restore.is_some() {
            match self.restore(1, &mut io::empty()) {
                Ok(()) => tracing::info!("the state is restored"),
                Err(error) => tracing::error!(
                    error = format!("{error:#}"),
                    "restoring the state failed; starting without it"
                ),
            }
        }
        if self.save.is_some() {
            self.handle.keep_state(Arc::<Self>::clone(self));
        }
        self.is_restored.store(true, Ordering::Relaxed);
    }
}

impl SavedState for State {
    fn version(&self) -> u32 {
        1
    }

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        let hook = self.save.as_ref().context("--save is not set")?;
        let program = &self.caller.program;
        // A hook that finds no program may print nothing, and that would replace a good state.
        ensure!(program.pid().is_some(), "the program is not running");
        let lacks_state = self.restore.is_some() && !self.is_restored.load(Ordering::Relaxed);
        ensure!(
            !lacks_state,
            "the program has just started, and has not got its saved state yet"
        );

        let mut saved = memory_file()?;
        let call = self.caller.call(hook, None, Some(&saved), self.timeout);
        program.while_running(|| self.handle.runtime().block_on(call))?;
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

        let deadline = Instant::now() + self.timeout;
        let call = async {
            loop {
                match self
                    .caller
                    .call(hook, Some(&saved), None, self.timeout)
                    .await
                {
                    Err(failure) if failure.is_unsent && Instant::now() < deadline => {
                        tokio::time::sleep(RETRY_PAUSE).await
                    }
                    result => return result,
                }
            }
        };
        Ok(self
            .caller
            .program
            .while_running(|| self.handle.runtime().block_on(call))?)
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
