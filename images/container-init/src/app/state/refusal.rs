//! Reports in the status that the program has not got a saved state.

use std::time::Instant;

use management::facts::{Facts, Level, event_lifetime};

/// The restores that have failed since the last successful one.
#[derive(Default)]
pub(super) struct Refusals {
    /// Why the program runs without its saved state. This lasts until a restore or a save succeeds.
    pub(super) at_start: Option<String>,
    /// When and why the hook failed for `ctl state restore`.
    pub(super) on_request: Option<(Instant, String)>,
}

impl Refusals {
    pub(super) fn describe(&self, facts: &mut Facts) {
        if let Some(reason) = &self.at_start {
            let remedy = "run `ctl state restore` with the file *.refused, or `ctl state save` to keep the present \
                          data; a command that needs the running program requires --restore-after-startup";
            facts.report(Level::Warning, "saved state", reason, remedy);
        }
        if let Some((at, reason)) = &self.on_request
            && at.elapsed() < event_lifetime()
        {
            let cause = format!("the --restore hook failed: {reason}");
            let remedy = "check the program's data, and repeat `ctl state restore`";
            facts.report(Level::Warning, "last restore", &cause, remedy);
        }
    }
}
