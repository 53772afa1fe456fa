//! The image's own metrics.

use management::{Chart, Families, Metric};
use redaction::Redaction;
use tailing::tail::Incident;

use crate::app::tailer::{Counters, Snapshot};

/// The charts on the page for people.
pub(crate) const CHARTS: [Chart; 4] = [
    Chart::new("Bytes saved", "log_sidecar_saved_bytes_total"),
    Chart::new("Not saved yet", "log_sidecar_unsaved_bytes"),
    Chart::new("Seconds overdue", "log_sidecar_overdue_seconds"),
    Chart::new("Watched files", "log_sidecar_files"),
];

/// The charts that are red while lines are lost.
pub(crate) const TROUBLE_CHARTS: [Chart; 1] =
    [Chart::new("Bytes lost", "log_sidecar_lost_bytes_total")];

/// Writes the metrics of log-sidecar.
pub(crate) fn read(
    counters: &Counters,
    snapshot: &Snapshot,
    redaction: &Redaction,
    families: &mut Families,
) {
    let help = "Bytes of log lines saved to the store, before compression";
    families.counter("log_sidecar_saved_bytes_total", help, &counters.bytes);
    families.counter(
        "log_sidecar_objects_total",
        "Objects written to the store",
        &counters.objects,
    );
    let help = "Bytes written to the store, after compression";
    families.counter("log_sidecar_stored_bytes_total", help, &counters.stored);
    let help = "Time to read, compress and upload an object, including retries and the pauses of `spare.rate`";
    families.histogram(
        "log_sidecar_upload_duration_seconds",
        help,
        &counters.upload_latency,
    );
    let lag = snapshot.lag;
    families.gauge(
        "log_sidecar_files",
        "Log files that are watched for new lines",
        lag.files,
    );
    let help = "Bytes of logs that are not saved yet";
    families.gauge("log_sidecar_unsaved_bytes", help, lag.unsaved_bytes);
    let help = "How much longer than `cut.age` the oldest unsaved line has waited";
    families.gauge(
        "log_sidecar_overdue_seconds",
        help,
        std::time::Duration::from_millis(lag.overdue_ms).as_secs_f64(),
    );
    let help = "Bytes of deleted log files that still take space on the disk until they are saved";
    families.gauge("log_sidecar_pinned_bytes", help, lag.pinned_bytes);
    let help = "Bytes of deleted log files that are saved, and stay open because a program may still write to them";
    families.gauge("log_sidecar_held_bytes", help, lag.held_bytes);
    let help =
        "Log files and folders that cannot be read; /readyz names one of them and the reason";
    families.gauge("log_sidecar_unread_files", help, snapshot.unread.len());
    let help = "Bytes of log lines that were lost before they could be saved";
    let lost = snapshot
        .lost
        .iter()
        .map(|(cause, bytes)| ([*cause], *bytes));
    families.counters("log_sidecar_lost_bytes_total", &["cause"], help, lost);
    let help = "Log files that were deleted while they were closed for lack of file descriptors; their last lines may be lost unseen";
    families.counter(
        "log_sidecar_deleted_while_closed_total",
        help,
        snapshot.count(Incident::DeletedWhileClosed),
    );
    let help =
        "Log files that were created and removed before they could be opened; their lines are lost";
    families.counter(
        "log_sidecar_missed_files_total",
        help,
        snapshot.count(Incident::Missed),
    );
    let help = "Deleted log files that were closed to free their space, although a program may still have had them open";
    families.counter(
        "log_sidecar_closed_with_unknown_writers_total",
        help,
        snapshot.count(Incident::ClosedWithUnknownWriters),
    );
    let help = "Log files that cannot be read yet, because no file descriptor is free";
    families.gauge("log_sidecar_waiting_files", help, lag.waiting_files);
    let help = "Uploads that found an object of the same name from another process; two sidecars save to the same place in the store";
    families.counter(
        "log_sidecar_conflicts_total",
        help,
        snapshot.count(Incident::Conflict),
    );
    let help = "Log files that were saved from their first line although they begin like a known log, so that the store may have lines twice";
    families.counter(
        "log_sidecar_saved_again_total",
        help,
        snapshot.count(Incident::SavedAgain),
    );
    let help = "0 while uploads to the store fail, otherwise 1, also before the first upload";
    families.gauge("log_sidecar_store_up", help, snapshot.store_error.is_none());
    let help = "Secrets that `redact` replaced before upload";
    let replaced = redaction.counts().map(|(rule, count)| ([rule], count));
    families.counters("log_sidecar_redacted_total", &["rule"], help, replaced);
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
