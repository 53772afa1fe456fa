//! The image's own metrics.

use management::{Chart, Families, Metric};
use redaction::Redaction;
use tailing::tail::Incident;

use crate::stats::{Counters, Snapshot};

/// The charts in the web UI.
pub(crate) const CHARTS: [Chart; 4] = [
    Chart::new("Bytes saved", "log_sidecar_saved_bytes_total"),
    Chart::new("Backlog", "log_sidecar_unsaved_bytes"),
    Chart::new("Upload delay", "log_sidecar_overdue_seconds"),
    Chart::new("Watched files", "log_sidecar_files"),
];

/// The charts that are red while lines are lost.
pub(crate) const ERROR_CHARTS: [Chart; 1] =
    [Chart::new("Bytes lost", "log_sidecar_lost_bytes_total")];

/// Writes the metrics of log-sidecar.
pub(crate) fn read(
    counters: &Counters,
    snapshot: &Snapshot,
    redaction: &Redaction,
    families: &mut Families,
) {
    let help = "Log bytes uploaded, before compression";
    families.counter("log_sidecar_saved_bytes_total", help, &counters.bytes);
    let help = "Objects written to the store";
    families.counter("log_sidecar_objects_total", help, &counters.objects);
    let help = "Bytes written to the store, after compression";
    families.counter("log_sidecar_stored_bytes_total", help, &counters.stored);
    let help = "Time to read, compress and upload an object, including retries and throttling";
    let latency = &counters.upload_latency;
    families.histogram("log_sidecar_upload_duration_seconds", help, latency);

    let lag = snapshot.lag;
    families.gauge("log_sidecar_files", "Log files being tailed", lag.files);
    let help = "Log bytes waiting to be uploaded";
    families.gauge("log_sidecar_unsaved_bytes", help, lag.unsaved_bytes);
    let help = "How much longer than `cut.age` the oldest unsaved line has waited";
    families.gauge(
        "log_sidecar_overdue_seconds",
        help,
        lag.overdue.as_secs_f64(),
    );
    let help = "Disk space of deleted log files that stay open until they are uploaded";
    families.gauge("log_sidecar_pinned_bytes", help, lag.pinned_bytes);
    let help = "Disk space of deleted, fully uploaded log files that stay open because they may still have a writer";
    families.gauge("log_sidecar_held_bytes", help, lag.held_bytes);
    let help = "Unreadable log files and directories; /readyz names one, with the reason";
    families.gauge("log_sidecar_unread_files", help, snapshot.unread.len());
    let help = "Log files waiting for a free file descriptor";
    families.gauge("log_sidecar_waiting_files", help, lag.waiting_files);

    let help = "Log bytes lost before they could be uploaded";
    let lost = snapshot
        .lost
        .iter()
        .map(|(cause, bytes)| ([*cause], *bytes));
    families.counters("log_sidecar_lost_bytes_total", &["cause"], help, lost);
    read_incidents(snapshot, families);

    let help = "0 while uploads fail; otherwise 1, even before the first upload";
    families.gauge("log_sidecar_store_up", help, snapshot.store_error.is_none());
    let help = "Secrets redacted before upload";
    let replaced = redaction.counts().map(|(rule, count)| ([rule], count));
    families.counters("log_sidecar_redacted_total", &["rule"], help, replaced);
}

fn read_incidents(snapshot: &Snapshot, families: &mut Families) {
    let mut add = |name, help, incident| families.counter(name, help, snapshot.count(incident));

    let help =
        "Log files deleted while closed for lack of file descriptors; their last lines may be lost";
    add(
        "log_sidecar_deleted_while_closed_total",
        help,
        Incident::DeletedWhileClosed,
    );
    let help = "Log files created and removed before they could be opened; their lines are lost";
    add("log_sidecar_missed_files_total", help, Incident::Missed);
    let help =
        "Deleted log files closed to free disk space, although they may still have had a writer";
    add(
        "log_sidecar_closed_with_unknown_writers_total",
        help,
        Incident::ClosedWithUnknownWriters,
    );
    let help = "Uploads that collided with another process's object; two sidecars share a prefix";
    add("log_sidecar_conflicts_total", help, Incident::Conflict);
    let help =
        "Log files that may duplicate lines: they repeat a known log, or could not be compared";
    add("log_sidecar_saved_again_total", help, Incident::SavedAgain);
}

/// The metrics of log-sidecar with their help texts, for the reference page.
#[must_use]
pub(crate) fn declared() -> Vec<Metric> {
    let mut families = Families::default();
    read(
        &Counters::default(),
        &Snapshot::default(),
        &Redaction::default(),
        &mut families,
    );
    families.declared()
}
