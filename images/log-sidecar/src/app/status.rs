//! Describes the store and the lag of the uploads, for `ctl status` and the web UI.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use management::facts::{Facts, Level, Table, rough_duration, rough_size};
use tailing::tail::Incident;

use super::Tailer;
use crate::stats::Snapshot;

/// An upload takes time, so a smaller lag is no reason for a warning.
const LAG_USUAL_MAX: Duration = Duration::from_secs(10);

/// Adds the facts from the last snapshot, so that neither the files nor the store are waited for.
pub(super) fn describe(tailer: &Tailer, facts: &mut Facts) {
    let snapshot = tailer.snapshot.lock().clone();
    let store = tailer.config.store.url();
    match snapshot.store_failure() {
        Some(reason) => facts.add(Level::Trouble, "store", &format!("{store} fails: {reason}")),
        None => facts.add(Level::Ok, "store", &store),
    }

    let saved = match tailer.counters.objects.load(Relaxed) {
        0 => "nothing since the start".to_owned(),
        objects => {
            let size = rough_size(tailer.counters.bytes.load(Relaxed));
            format!("{size} since the start; objects: {objects}")
        }
    };
    facts.add(Level::Ok, "saved", &saved);
    add_lag(&snapshot, tailer.config.spare.max_lag, facts);
    add_files(&snapshot, facts);
}

fn add_lag(snapshot: &Snapshot, max_lag: Duration, facts: &mut Facts) {
    let overdue = Duration::from_millis(snapshot.overdue_without_pauses_ms);
    let level = if overdue > max_lag {
        Level::Trouble
    } else {
        Level::Warning.when(overdue > LAG_USUAL_MAX)
    };
    let unsaved = rough_size(snapshot.lag.unsaved_bytes);
    let lag = match snapshot.lag.overdue_ms {
        0 => format!("{unsaved} not saved yet"),
        overdue_ms => {
            let time = rough_duration(Duration::from_millis(overdue_ms));
            format!("{unsaved} not saved yet, overdue by {time}")
        }
    };
    facts.add(level, "lag", &lag);

    let lost_bytes: u64 = snapshot.lost.iter().map(|(_, bytes)| bytes).sum();
    if lost_bytes > 0 {
        let lost = format!(
            "{} since the start; the log says why",
            rough_size(lost_bytes)
        );
        facts.add(Level::Trouble, "lost", &lost);
    }
    let missed = snapshot.count(Incident::Missed);
    if missed > 0 {
        let text = format!("{missed} files were removed before they could be opened");
        facts.add(Level::Trouble, "missed", &text);
    }
}

fn add_files(snapshot: &Snapshot, facts: &mut Facts) {
    match snapshot.lag.files {
        0 if snapshot.has_searched => facts.add(Level::Warning, "files", "no log file is watched"),
        files => facts.add(Level::Ok, "files", &format!("{files} watched")),
    }
    if snapshot.lag.waiting_files > 0 {
        let text = format!(
            "{} files wait for a file descriptor",
            snapshot.lag.waiting_files
        );
        facts.add(Level::Warning, "waiting", &text);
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
                overdue_without_pauses_ms: overdue_ms,
                ..Snapshot::default()
            };
            let mut facts = Facts::default();
            add_lag(&snapshot, Duration::from_mins(1), &mut facts);
            assert_eq!(facts.level, level, "{overdue_ms}");
        }
    }
}
