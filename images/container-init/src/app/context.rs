//! Holds what the checks, the hooks and the admin endpoints all work with.

use std::sync::Arc;

use management::{Handle, SharedArgs, Unhealthy};

use super::marks::Marks;
use crate::config::Args;
use crate::probe::Probe;
use crate::program::Program;
use crate::supervisor::Sender;

/// The program and its settings, with the management interface and the channel to the supervisor.
pub(super) struct Context {
    pub(super) handle: Handle,
    pub(super) program: Arc<Program>,
    pub(super) args: Args,
    pub(super) shared: SharedArgs,
    pub(super) events: Sender,
}

impl Context {
    /// The marks of the program that runs at this moment.
    pub(super) fn marks(&self) -> Marks {
        Marks::of(&self.program, self.shared.save_dir.as_deref())
    }

    /// Runs a probe once, within `--check-timeout`.
    pub(super) async fn check(&self, probe: &Probe) -> Result<(), Unhealthy> {
        self.program.check(probe, self.args.check_timeout).await
    }
}
