//! Runs the restore of a start without a time limit, and repeats it while the program cannot respond yet.

use std::time::{Duration, Instant};

use anyhow::anyhow;

use super::State;
use crate::hook::{Failure, Hook, RETRY_PAUSE};
use crate::scratch::HookInput;

/// Time between two runs of a command that has failed.
const COMMAND_PAUSE: Duration = Duration::from_millis(500);
const WAITING: &str = "the --restore hook has not succeeded within --hook-timeout; still waiting for it, and \
                       nothing is saved meanwhile";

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
        let program = &self.context.program;
        let pause = match hook {
            Hook::Http(_) => RETRY_PAUSE,
            Hook::Command(_) => COMMAND_PAUSE,
        };
        let start = Instant::now();
        loop {
            // A hook that is cut off leaves the program with a part of its data.
            let Err(failure) = program
                .run_hook(hook, Some(input), None, Duration::MAX)
                .await
            else {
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
        if self.context.args.startup.is_some() || !self.restore_needs_program() {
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
        let can_succeed = pid.is_some() || !self.restore_needs_program();
        while can_succeed && program.pid() == pid && !self.context.handle.is_shutting_down() {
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
