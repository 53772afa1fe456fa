//! Logs the beginning of a response if the merger could use none, because leaves may report errors with status 200.

use std::time::{Duration, Instant};

use gathering::merge::builtin::Builtin;
use gathering::policy::Status;
use gathering::record::Record;
use management::secret::redact_text;
use parking_lot::Mutex;

const SHOWN_BYTES_MAX: usize = 200;
/// More than the shown bytes are redacted, because a URL that is cut off may no longer show where its password is.
const REDACTED_BYTES_MAX: usize = 4096;
const INTERVAL: Duration = Duration::from_mins(1);

/// Logs samples of one route's responses.
#[derive(Default)]
pub(super) struct ResponseSamples {
    last_logged: Mutex<Option<Instant>>,
}

// === impl ResponseSamples ===

impl ResponseSamples {
    /// Logs a sample if the merger has rejected a response of this request, and has accepted none.
    pub(super) fn log_if_unusable(&self, route: &str, merger: &Builtin, records: &[Record]) {
        if records.iter().any(Record::has_content) {
            return;
        }
        let mut last_logged = self.last_logged.lock();
        if last_logged.is_some_and(|time| time.elapsed() < INTERVAL) {
            return;
        }
        let Some(record) = records.iter().find(|record| is_rejected(merger, record)) else {
            return;
        };

        *last_logged = Some(Instant::now());
        tracing::warn!(
            route,
            shard = record.shard.0,
            error = record.error,
            response = sample(&record.body),
            "the merger found nothing in any response; one response is logged per minute"
        );
    }
}

fn is_rejected(merger: &Builtin, record: &Record) -> bool {
    record.status == Status::Failed
        && matches!(record.http, Some(200..300))
        && merger.check(record).is_err()
}

fn sample(body: &[u8]) -> String {
    let start = &body[..body.len().min(REDACTED_BYTES_MAX)];
    let mut text = redact_text(&String::from_utf8_lossy(start));
    text.truncate(text.floor_char_boundary(SHOWN_BYTES_MAX));
    text
}
