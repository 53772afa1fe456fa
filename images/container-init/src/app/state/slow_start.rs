//! Waits with the restore for a program that starts slowly, because a restore that fails sets the saved state aside.

use std::time::{Duration, Instant};

use anyhow::anyhow;

use super::State;
use crate::app::context::Context;
use crate::hook::{Failure, Hook, RETRY_PAUSE};
use crate::scratch::HookInput;

/// Time between two runs of a command that has failed.
const COMMAND_PAUSE: Duration = Duration::from_millis(500);
const WAITING: &str = "the program did not accept its saved state within --hook-timeout; still waiting for the \
                       --restore hook, and nothing is saved until it succeeds";

impl State {
    /// Runs `--restore` until the program has taken or refused the state, the program has exited, or a stop has begun.
    pub(super) async fn restore_when_started(
        &self,
        hook: &Hook,
        input: &HookInput,
    ) -> Result<(), Failure> {
        tokio::select! {
            result = self.repeat_while_starting(hook, input) => result,
            failure = self.until_interrupted() => Err(failure),
        }
    }

    async fn repeat_while_starting(&self, hook: &Hook, input: &HookInput) -> Result<(), Failure> {
        let Context { program, args, .. } = &*self.context;
        // A program may listen long before it reads a request. A second request could overwrite newer data.
        let (timeout, pause) = match hook {
            Hook::Http(_) => (Duration::MAX, RETRY_PAUSE),
            Hook::Command(_) if args.restore_after_startup => (Duration::MAX, COMMAND_PAUSE),
            Hook::Command(_) => (args.hook_timeout, COMMAND_PAUSE),
        };
        let start = Instant::now();
        loop {
            let Err(failure) = program.run_hook(hook, Some(input), None, timeout).await else {
                return Ok(());
            };
            let is_too_early = match hook {
                Hook::Http(_) => failure.is_too_early,
                Hook::Command(_) => self.may_be_starting(start).await,
            };
            if !is_too_early {
                return Err(failure);
            }
            let reason = format!("--restore has not succeeded yet: {failure}");
            self.context.handle.explain_not_ready(reason);
            tokio::time::sleep(pause).await;
        }
    }

    /// Whether a command may have failed only because the program of a sidecar does not respond yet.
    async fn may_be_starting(&self, first_try: Instant) -> bool {
        if self.context.args.startup.is_some() {
            return false;
        }
        if first_try.elapsed() < self.context.args.hook_timeout {
            return true;
        }
        match &self.context.args.ready {
            Some(probe) => self.context.check(probe).await.is_err(),
            None => false,
        }
    }

    /// Returns when the program has exited or a stop has begun, and reports a long wait meanwhile.
    async fn until_interrupted(&self) -> Failure {
        let program = &self.context.program;
        let pid = program.pid();
        let start = Instant::now();
        let mut is_reported = false;
        while pid.is_some() && program.pid() == pid && !self.context.handle.is_shutting_down() {
            if !is_reported && start.elapsed() > self.context.args.hook_timeout {
                is_reported = true;
                tracing::warn!("{WAITING}");
                self.context.handle.explain_not_ready(WAITING.to_owned());
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Failure::from(anyhow!("the program exited or shutdown began"))
    }
}
