//! How far the restores and saves of the program's state have got.

use std::time::Duration;

/// The restores and saves of this process.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) origin: Origin,
    pub(super) holding: Holding,
    pub(super) start_restore: StartRestore,
    pub(super) saving: Saving,
    /// How long the last save took; `None` before the first one, and while one runs.
    pub(super) save_duration: Option<Duration>,
    pub(super) last_changes: LastChanges,
}

/// Where the data of the running program comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// The program has just started, and gets the saved state.
    #[default]
    Restore,
    /// The program has got the saved state earlier, or its data has been saved since. A restore would undo its work.
    Continued,
    /// A sidecar has found an old program that no sidecar has looked after. The saved state may have data that the
    /// program lacks, and the other way round.
    Unknown,
}

/// Whether the program has its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Holding {
    /// `--restore` has not run for this start. A save would replace a good state by that of an empty program.
    #[default]
    Lacks,
    Has,
    /// The program had its state when it exited.
    Had,
}

/// The restore that belongs to a start of the program, unlike that of `ctl state restore`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StartRestore {
    #[default]
    Idle,
    Running,
    /// The program has not got its state, and the file stays for the next start.
    Failed,
}

/// The save that is running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Saving {
    #[default]
    Idle,
    /// The hook runs for `ctl state save FILE`.
    Download,
    /// A save that replaces the stored state has passed its checks. It lasts until its result is on disk.
    Stored,
}

/// What happens to the changes that the program makes while it stops. The value only moves down this list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LastChanges {
    #[default]
    Undecided,
    /// The stop had no time for its second save.
    SecondSaveSkipped,
    /// The program has exited for good, so a save runs `--save-after-exit` in place of `--save`.
    DueAfterExit,
    SavedAfterExit,
}

// === impl Progress ===

impl Progress {
    pub(super) fn is_after_exit(&self) -> bool {
        self.last_changes >= LastChanges::DueAfterExit
    }

    pub(super) fn advance(&mut self, last_changes: LastChanges) {
        self.last_changes = self.last_changes.max(last_changes);
    }

    /// A further start needs a restore of its own.
    pub(super) fn program_has_exited(&mut self) {
        self.holding = match self.holding {
            Holding::Has => Holding::Had,
            Holding::Lacks | Holding::Had => Holding::Lacks,
        };
    }
}
