//! Reports in the status that the program has not got a saved state.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use management::facts::{Facts, Level, event_lifetime};

/// The remedy for a state that cannot be restored at the start.
pub(super) const REPAIR: &str = "correct the file's owner or the --restore hook, or replace the file with a backup, \
    and restart the container; to start without that data, move the file away";

/// The restores that have failed since the last successful one.
#[derive(Default)]
pub(super) struct Refusals {
    /// Why a sidecar stays unready.
    pub(super) blocks_start: Option<String>,
    /// Whether the program has started without a state, although one was set aside earlier. This lasts until a restore
    /// or a save succeeds.
    pub(super) has_only_refused: bool,
    /// When and why the hook failed for `ctl state restore`.
    pub(super) on_request: Option<(Instant, String)>,
    /// The copy of a state that the hook has skipped at the start.
    pub(super) unread: Option<PathBuf>,
}

impl Refusals {
    /// Notes that the program's present data is the saved state.
    pub(super) fn saved(&mut self) {
        self.has_only_refused = false;
        self.unread = None;
    }

    pub(super) fn describe(&self, refused_files: &BTreeSet<PathBuf>, facts: &mut Facts) {
        if let Some(reason) = &self.blocks_start {
            facts.report(Level::Trouble, "saved state", reason, REPAIR);
        } else if self.has_only_refused {
            let reason = "was refused at an earlier start, and nothing was saved since";
            let remedy = "run `ctl state restore` with the file *.refused, or `ctl state save` to keep the present data";
            facts.report(Level::Trouble, "saved state", reason, remedy);
        } else if let Some(file) = refused_files.first() {
            // A later save or restore may be that of an empty program, so only the user knows whether data is missing.
            let cause = format!(
                "{} was refused, and may have data that the program lacks",
                file.display()
            );
            let remedy = "if data is missing, stop the container, rename that file to container-init.state, and remove \
                          data that makes --restore skip it; otherwise delete the file";
            facts.report(Level::Warning, "saved state", &cause, remedy);
        }
        if let Some(copy) = &self.unread {
            let cause = format!(
                "the --restore command has not read it; it is kept as {}",
                copy.display()
            );
            let remedy = "if data is missing, restore one of the files *.unread.* into an empty program; otherwise run `ctl state save`";
            facts.report(Level::Warning, "saved state", &cause, remedy);
        }
        if let Some((at, reason)) = &self.on_request
            && at.elapsed() < event_lifetime()
        {
            let cause = format!("the --restore hook failed: {reason}");
            let remedy = "check the program's data, and repeat `ctl state restore`";
            facts.report(Level::Trouble, "last restore", &cause, remedy);
        }
    }
}
