//! A world in which nothing happens but what a script orders.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::World;
use super::applications::ReportChange;
use super::record::Record;
use crate::disk::WINDOW_BYTES;

const LOG: &str = "/logs/a.log";
const OTHER_LOG: &str = "/logs/b.log";

/// A write or a step of log rotation.
#[derive(Clone, Copy, Debug)]
pub(in crate::simulation) enum Change {
    Write,
    /// Writes so much that the first and the last kilobyte do not overlap.
    WriteMuch,
    WriteOtherLog,
    Rename,
    CopyFile,
    Truncate,
    Compress,
    CompressAgain,
    /// Deletes a rotated file, if the process has it open.
    DeleteRotated,
    RewriteReport,
    RotateReport,
    ReplaceReport,
}

/// When the process dies.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::simulation) enum Crash {
    /// The journal names an upload that never arrives.
    BeforeUpload,
    /// The store has an object that the journal has not confirmed.
    AfterUpload,
}

impl World {
    pub(in crate::simulation) fn scripted(has_birth_times: bool, prints_events: bool) -> Arc<Self> {
        let world = Self::new(1, None, prints_events, 'm', BTreeMap::new());
        let mut state = world.state();
        state.files.clear();
        state.paths.clear();
        state.copying = None;
        state.record = Record::default();
        state.is_calm = true;
        state.crashes_left = 0;
        state.matches_rotated = true;
        state.moves_to_dir = false;
        state.is_like_logrotate = true;
        state.has_no_birth_times = !has_birth_times;
        // A script that waits for a minute crosses midnight.
        state.now_ms = 12 * 86_400_000 - 60_000;
        drop(state);
        world
    }

    pub(in crate::simulation) fn change(&self, change: Change) {
        let mut state = self.state();
        state.now_ms += 10;
        state.begin_event();
        state.print(|| format!("{change:?}"));
        let log = Path::new(LOG);
        match change {
            Change::Write => state.write(log),
            Change::WriteMuch => {
                state.write(log);
                while state.files[state.paths[log]].stat().size < 3 * WINDOW_BYTES {
                    state.write(log);
                }
            }
            Change::WriteOtherLog => state.write(Path::new(OTHER_LOG)),
            Change::Rename => state.rotate(log),
            Change::CopyFile => state.copy(log),
            Change::Truncate => state.finish_copy(),
            Change::Compress => state.compress(),
            Change::CompressAgain => state.compress_again(),
            Change::DeleteRotated => state.delete_rotated(),
            Change::RewriteReport => state.change_report(ReportChange::Rewrite, true),
            Change::ReplaceReport => state.change_report(ReportChange::Replace, true),
            Change::RotateReport => state.change_report(ReportChange::Rotate, true),
        }
    }

    pub(in crate::simulation) fn crash_at_next_upload(&self, crash: Crash) {
        self.state().upload_crash = Some(crash);
    }

    pub(in crate::simulation) fn start_again(&self, is_power_failure: bool) {
        let mut state = self.state();
        state.upload_crash = None;
        state.recover_from_crash(is_power_failure);
    }
}
