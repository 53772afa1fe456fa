//! Passes the saved state to `--restore`, at a start of the program or for `ctl state restore`.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use management::RestoreInterrupted;

use super::progress::{Holding, Origin, StartRestore};
use super::refusal::{REPAIR, Refusals};
use super::spool::Spool;
use super::{State, kept};
use crate::app::context::Context;
use crate::app::marks::{Mark, Marks};
use crate::hook::{Failure, Hook};
use crate::scratch::HookInput;
use crate::supervisor::Event;

/// Time within which the supervisor notices the exit of a program whose connection has just broken.
const EXIT_NOTICED_WITHIN: Duration = Duration::from_millis(500);

impl State {
    /// Notes that a program that has just started still needs its state, in case the sidecar is restarted before the
    /// program can take it.
    pub(in crate::app) fn program_has_started(&self) {
        if self.context.args.restore.is_some() && self.context.program.is_external() {
            let marks = self.context.marks();
            if self.find_origin(&marks) == Origin::Restore {
                marks.set(Mark::AwaitsState);
            }
        }
    }

    /// Does what must precede the first start of the program. Returns whether the program may start.
    pub(in crate::app) fn prepare_start(self: &Arc<Self>) -> bool {
        if self.context.args.restores_first() {
            self.restore_at_start()
        } else {
            self.wait_for_save_dir()
        }
    }

    /// Restores the state for a start or a restart of the program, and from then on lets a shutdown save it. Blocks
    /// until the hook has finished. Returns whether the program may run.
    pub(in crate::app) fn restore_at_start(self: &Arc<Self>) -> bool {
        if !self.wait_for_save_dir() {
            return false;
        }
        self.failure_loaded.call_once(|| self.failure.load());
        let marks = self.context.marks();
        let origin = self.find_origin(&marks);
        {
            let mut progress = self.progress.lock();
            progress.origin = origin;
            if progress.holding == Holding::Has {
                progress.holding = Holding::Lacks;
            }
        }

        match origin {
            _ if self.context.args.restore.is_none() => {}
            Origin::Restore if self.save_dir().is_some() => {}
            Origin::Restore => {
                let has_succeeded = self.restore_without_save_dir();
                if !has_succeeded {
                    return false;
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

        if self.context.args.saves() && self.restore_stored(origin) == StartRestore::Failed {
            return false;
        }
        if origin == Origin::Restore {
            self.set_continued(&marks);
        }
        self.progress.lock().holding = Holding::Has;
        true
    }

    /// Hands the state to the management interface, which restores the file in `--save-dir` if there is one.
    fn restore_stored(self: &Arc<Self>, origin: Origin) -> StartRestore {
        self.progress.lock().start_restore = StartRestore::Running;
        self.context.handle.keep_state(Arc::<Self>::clone(self));
        let outcome = std::mem::take(&mut self.progress.lock().start_restore);

        if origin == Origin::Restore && self.save_dir().is_some_and(kept::has_only_refused) {
            self.refusals.lock().has_only_refused = true;
        }
        outcome
    }

    /// Keeps the program from working without the state in `file`.
    pub(super) fn refuse_start(&self, file: &Path, error: &anyhow::Error) {
        self.progress.lock().start_restore = StartRestore::Failed;
        let reason = format!("cannot restore {}: {error:#}", file.display());
        if self.context.program.is_external() {
            tracing::error!(remedy = REPAIR, "{reason}");
            self.context.handle.explain_not_ready(reason.clone());
            self.refusals.lock().blocks_start = Some(reason);
        } else {
            let failure = Event::Fail(format!("{reason}; {REPAIR}"));
            self.context.events.send(failure);
        }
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

    /// Runs a hook that knows by itself where the state is. Returns whether it has succeeded.
    fn restore_without_save_dir(&self) -> bool {
        self.progress.lock().start_restore = StartRestore::Running;
        let result = self.pass_to_hook(0, &mut io::empty());
        self.progress.lock().start_restore = StartRestore::Idle;

        let Err(error) = result else {
            tracing::info!("the state is restored");
            return true;
        };
        if error.is::<RestoreInterrupted>() {
            tracing::warn!(error = format!("{error:#}"), "the state is not restored");
        } else {
            self.context.events.send(Event::Fail(format!(
                "the --restore hook failed: {error:#}; exiting, so that no save overwrites the state. If there is \
                 no saved state yet, the hook must succeed"
            )));
        }
        false
    }

    /// Runs `--restore` with a state of this size.
    pub(super) fn pass_to_hook(&self, bytes: u64, input: &mut dyn Read) -> Result<()> {
        let Context { program, args, .. } = &*self.context;
        let Some(hook) = &args.restore else {
            bail!("--restore is not set, so no hook can pass the state to the program");
        };
        let is_loaded_here = program.pid().is_some() && !program.is_external();
        let mut spool = Spool::for_restore(self.save_dir(), bytes, is_loaded_here)?;
        io::copy(input, &mut spool.file)?;
        let saved = HookInput::new(spool.file);

        let pid = program.pid();
        let is_starting = self.progress.lock().start_restore == StartRestore::Running;
        let marks = self.context.marks();
        let Err(failure) = self.run_restore_hook(hook, &saved, is_starting) else {
            let is_unread = bytes > 0 && matches!(hook, Hook::Command(_)) && !saved.was_read()?;
            ensure!(
                is_starting || !is_unread,
                "the --restore command succeeded without reading it, so the program's data is unchanged; stop the \
                 container, remove the data that makes the command skip a state, and copy the file into --save-dir"
            );
            *self.refusals.lock() = Refusals::default();
            if is_unread {
                self.keep_unread()?;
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
        if is_starting {
            self.progress.lock().start_restore = StartRestore::Failed;
        }
        Err(anyhow::Error::new(failure).context(RestoreInterrupted))
    }

    fn run_restore_hook(
        &self,
        hook: &Hook,
        saved: &HookInput,
        is_starting: bool,
    ) -> Result<(), Failure> {
        let Context { program, args, .. } = &*self.context;
        if is_starting {
            self.block_on(self.restore_when_started(hook, saved))
        } else {
            self.block_on(program.run_hook_with_retries(hook, saved, args.hook_timeout))
        }
    }

    pub(super) fn restore_needs_program(&self) -> bool {
        !self.context.args.restores_first() || self.context.program.is_external()
    }

    fn keep_unread(&self) -> Result<()> {
        if let Some(dir) = self.save_dir() {
            let copy = kept::keep_unread(dir)?;
            tracing::warn!(copy = %copy.display(), "the --restore command has not read the saved state, so that state is kept as a copy");
            self.refusals.lock().unread = Some(copy);
        }
        Ok(())
    }
}
