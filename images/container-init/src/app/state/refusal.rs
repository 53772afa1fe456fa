//! Reports in the status that the program has not got a saved state.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use management::facts::{Facts, Level, event_lifetime};

/// The restores that have failed since the last successful one.
#[derive(Default)]
pub(super) struct Refusals {
    /// Why the program runs without its saved state. This lasts until a restore or a save succeeds.
    pub(super) at_start: Option<String>,
    /// When and why the hook failed for `ctl state restore`.
    pub(super) on_request: Option<(Instant, String)>,
    /// The copy of a state that the hook has skipped at the start.
    pub(super) unread: Option<PathBuf>,
}

impl Refusals {
    /// Notes that the program's present data is the saved state.
    pub(super) fn saved(&mut self) {
        self.at_start = None;
        self.unread = None;
    }

    pub(super) fn describe(&self, refused_files: &BTreeSet<PathBuf>, facts: &mut Facts) {
        if let Some(reason) = &self.at_start {
            let remedy = "run `ctl state restore` with the file *.refused, or `ctl state save` to keep the present \
                          data; a command that needs the running program requires --restore-after-startup";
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
