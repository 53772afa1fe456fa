//! Describes the store and the lag of the uploads, for `ctl status` and the web UI.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use management::facts::{Facts, Level, Loss, Table, rough_duration, rough_size};
use tailing::tail::Incident;

use super::Tailer;
use crate::disk::local::NO_CONTENT;
use crate::stats::Snapshot;

/// An upload takes time, so a smaller lag is no reason for a warning.
const LAG_USUAL_MAX: Duration = Duration::from_secs(10);
/// No file may match for this long between the renaming of a log and the creation of the next one.
const ROTATION_MAX: Duration = Duration::from_secs(3);

pub(super) const REPAIR_STORE: &str = "check the store's address, credentials and free space, and keep the log files until they are saved";
const KEEP_FILES_LONGER: &str = "keep rotated files longer, and let `path` match their names";
const GIVE_MORE_CPU: &str =
    "raise this container's CPU request or limit, and check that the log volume responds";

const LATE_CHECKS: Loss = Loss::warning(
    "late checks",
    "checks of the log files were several seconds overdue, so a truncation may have erased unread lines",
    GIVE_MORE_CPU,
);
const LOST: Loss = Loss::trouble(
    "lost",
    "bytes were lost; the log says why",
    KEEP_FILES_LONGER,
);
const MISSED: Loss = Loss::trouble(
    "missed",
    "files were removed before they could be opened",
    KEEP_FILES_LONGER,
);
const DELETED_WHILE_CLOSED: Loss = Loss::warning(
    "deleted while closed",
    "files were deleted while they were closed, so their last lines may be lost",
    "raise the limit of open files (`ulimit -n`)",
);

/// Adds the facts from the last snapshot, so that neither the files nor the store are waited for.
pub(super) fn describe(tailer: &Tailer, facts: &mut Facts) {
    let snapshot = tailer.snapshot.lock().clone();
    let store = tailer.config.store.url();
    // Uploads are retried, so a failure matters only until the next success.
    let level = tailer
        .counters
        .attempts
        .assess()
        .map_or(Level::Trouble, |problem| problem.level);
    match snapshot.store_failure() {
        Some(reason) => facts.report(
            level,
            "store",
            &format!("{store} fails: {reason}"),
            REPAIR_STORE,
        ),
        None => facts.note("store", &store),
    }

    let saved = match tailer.counters.objects.load(Relaxed) {
        0 => "nothing since the start".to_owned(),
        objects => {
            let size = rough_size(tailer.counters.bytes.load(Relaxed));
            format!("{size} since the start; objects: {objects}")
        }
    };
    facts.note("saved", &saved);
    add_lag(&snapshot, tailer.config.spare.max_lag, facts);
    if let Some(delay) = snapshot.checks.overdue(tailer.now().monotonic) {
        let text = format!(
            "the check of the log files is overdue by {}",
            rough_duration(delay)
        );
        facts.report(Level::Warning, "reading", &text, GIVE_MORE_CPU);
    }
    add_space(&snapshot, facts);
    add_losses(&snapshot, facts);
    add_files(&snapshot, facts);
}

fn add_space(snapshot: &Snapshot, facts: &mut Facts) {
    for path in &snapshot.full_volumes {
        let cause = format!(
            "the volume of {} is full, so the application may fail to write its logs",
            path.display()
        );
        let remedy = "free space or inodes there, or enlarge the volume; rotate the logs, and consider `delete-after`";
        facts.report(Level::Warning, "log volume", &cause, remedy);
    }

    let lag = &snapshot.lag;
    if lag.deleted_bytes > 0 {
        let text = format!(
            "log-sidecar holds {} of deleted logs open: {} until their upload, and {} for late lines",
            rough_size(lag.deleted_bytes),
            rough_size(lag.deleted_bytes - lag.held_bytes),
            rough_size(lag.held_bytes),
        );
        let level = Level::Warning.when(!snapshot.full_volumes.is_empty());
        let remedy = "let the application reopen its logs, and check the store; a full volume gets the space back \
                      when a log is saved and its writer has closed it";
        facts.report(level, "held space", &text, remedy);
    }
}

fn add_lag(snapshot: &Snapshot, max_lag: Duration, facts: &mut Facts) {
    let overdue = snapshot.overdue_without_pauses;
    let level = if overdue > max_lag {
        Level::Trouble
    } else {
        Level::Warning.when(overdue > LAG_USUAL_MAX)
    };
    let unsaved = rough_size(snapshot.lag.unsaved_bytes);
    let lag = match snapshot.lag.overdue {
        Duration::ZERO => format!("{unsaved} not saved yet"),
        overdue => {
            let time = rough_duration(overdue);
            format!("{unsaved} not saved yet, overdue by {time}")
        }
    };
    let remedy = "check the store, or raise `spare.rate`, `spare.uploads` or the CPU limit";
    facts.report(level, "lag", &lag, remedy);
}

fn add_losses(snapshot: &Snapshot, facts: &mut Facts) {
    facts.count(LOST, snapshot.lost_bytes());
    facts.count(LATE_CHECKS, snapshot.checks.late_count);
    facts.count(MISSED, snapshot.count(Incident::Missed));
    facts.count(
        DELETED_WHILE_CLOSED,
        snapshot.count(Incident::DeletedWhileClosed),
    );
}

fn add_files(snapshot: &Snapshot, facts: &mut Facts) {
    let files = snapshot.lag.files;
    let ignored = snapshot.lag.ignored_files;
    let mut has_unmatched = false;
    for (pattern, since) in &snapshot.unmatched {
        if files + ignored == 0 || since.elapsed() > ROTATION_MAX {
            let remedy = "mount the application's log volume in this container, or correct `path` and `exclude`";
            facts.report(
                Level::Warning,
                "files",
                &format!("no log file matches {pattern}"),
                remedy,
            );
            has_unmatched = true;
        }
    }
    if !has_unmatched {
        facts.note("files", &format!("{files} watched"));
    }
    if ignored > 0 {
        facts.note(
            "ignored",
            &format!("{ignored} files older than `ignore-older`"),
        );
    }
    if snapshot.lag.waiting_files > 0 {
        let text = format!(
            "{} files wait for a file descriptor",
            snapshot.lag.waiting_files
        );
        facts.report(
            Level::Warning,
            "waiting",
            &text,
            "raise the limit of open files (`ulimit -n`)",
        );
    }
    if let Some((path, reason)) = snapshot.unread.first_key_value() {
        let cause = format!("cannot read {}: {reason}", path.display());
        let remedy = if reason.ends_with(NO_CONTENT) {
            "let the application write a regular file, or exclude this one; docs/log-sidecar/files.md shows how to save stdout"
        } else {
            "make it readable for the user of this process, or exclude it"
        };
        facts.report(Level::Trouble, "saving", &cause, remedy);
    }

    if let Some(first) = snapshot.binary_files.first() {
        let count = snapshot.binary_files.len();
        let text = format!(
            "{count} files that are not text, such as {}",
            first.display()
        );
        facts.note("not saved", &text);
        let mut binary = Table::new("Files that are not text", &["Path"], &[]);
        for path in &snapshot.binary_files {
            binary.add(Level::Ok, &[&path.display()]);
        }
        facts.add_table(binary);
    }

    let mut unread = Table::new("Files that cannot be read", &["Path", "Reason"], &[]);
    for (path, reason) in &snapshot.unread {
        unread.add(Level::Trouble, &[&path.display(), reason]);
    }
    facts.add_table(unread);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_is_a_warning_first_and_trouble_beyond_max_lag() {
        for (overdue_ms, level) in [
            (2_000, Level::Ok),
            (20_000, Level::Warning),
            (61_000, Level::Trouble),
        ] {
            let snapshot = Snapshot {
                overdue_without_pauses: Duration::from_millis(overdue_ms),
                ..Snapshot::default()
            };
            let mut facts = Facts::default();
            add_lag(&snapshot, Duration::from_mins(1), &mut facts);
            assert_eq!(facts.level, level, "{overdue_ms}");
        }
    }
}
