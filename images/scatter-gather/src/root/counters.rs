//! Counts the requests of a route and the responses of its shards, for the metrics and for `/mgmt/v1/shards`.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use gathering::latency::micros;
use gathering::policy::Status;
use gathering::record::Record;
use gathering::shard::ShardNumber;
use management::Latency;
use management::outcomes::{Outcomes, Setback};

pub(crate) const REPAIR_LEAVES: &str =
    "start or repair the shard's leaves, or correct the route's `leaf`";
pub(super) const RAISE_TIMEOUT: &str =
    "find out why the leaves are slow, or raise the route's `timeout`";
pub(super) const RENEW_KEYS: &str = "put keys that the leaves accept for these requests into the route's `header-files`, and reload";

/// Numbers since the route was loaded.
#[derive(Default)]
pub(crate) struct Counters {
    /// Requests that were served with the data of all shards.
    pub(crate) succeeded: AtomicU64,
    /// Requests that were served although data was missing.
    pub(crate) degraded: AtomicU64,
    /// Responses with the header `Scatter-Differing`.
    pub(crate) differing: AtomicU64,
    /// Requests for which too few shards have responded, or that were refused as invalid.
    pub(crate) failed: AtomicU64,
    pub(crate) gathering: Outcomes,
    /// Requests for which enough shards have responded, but whose merge failed.
    pub(crate) merge_failed: AtomicU64,
    pub(crate) merging: Outcomes,
    /// Bytes in the successful responses of leaves.
    pub(crate) bytes: AtomicU64,
    pub(crate) merge_us: AtomicU64,
    pub(crate) request_latency: Latency,
    pub(crate) leaf_latency: Latency,
    /// Number of shards with each [`Status`], over all requests.
    pub(crate) statuses: [AtomicU64; 7],
    /// Number of shards that have refused a bad query. They are not counted in `statuses`.
    pub(crate) declined: AtomicU64,
    pub(crate) shards: Vec<ShardCounters>,
}

/// Numbers of one shard.
#[derive(Default)]
pub(crate) struct ShardCounters {
    pub(crate) responses: AtomicU64,
    /// Total time until the shard's successful responses, in microseconds.
    pub(crate) took_us: AtomicU64,
    /// Requests in which this shard was the last one to respond.
    pub(crate) last: AtomicU64,
    /// Total delay behind the median shard in these requests, in microseconds.
    pub(crate) excess_us: AtomicU64,
    /// Requests whose timeout was over before this shard responded.
    pub(crate) timeouts: AtomicU64,
    /// Requests for which no replica of this shard gave a response that can be used.
    pub(crate) failures: AtomicU64,
    /// Whether the shard has responded to the last request that lacked any shard, or a later one. A request ends as
    /// soon as its policy cannot be met, so the lack of a recorded failure does not show that a shard works.
    pub(crate) is_confirmed: AtomicBool,
    pub(crate) outcomes: Outcomes,
    /// Which of the successful responses were complete, and which were partial.
    pub(crate) completeness: Outcomes,
}

fn is_refusal(record: &Record) -> bool {
    matches!(record.http, Some(300..500)) && !matches!(record.http, Some(408 | 429))
}

// === impl ShardCounters ===

impl ShardCounters {
    fn count_completeness(&self, record: &Record) {
        if !record.partial {
            return self.completeness.succeed();
        }
        let (reason, remedy) = match &record.error {
            Some(error) => (
                error.as_str(),
                "make the leaf send Content-Length or chunked encoding",
            ),
            None => (
                "the leaf marked its response as partial",
                "check the leaf's own timeout and data, and `partial` in the route's `leaf`",
            ),
        };
        self.completeness
            .record(Setback::Minor, "sent a partial response", reason, remedy);
    }

    fn count_rejected_key(&self, record: &Record) {
        let reason = record.error.as_deref().unwrap_or_default();
        self.failures.fetch_add(1, Relaxed);
        self.outcomes
            .record(Setback::Failed, "failed", reason, RENEW_KEYS);
    }

    fn count_miss(&self, record: &Record, timeout: Setback) {
        let reason = record.error.as_deref().unwrap_or_default();
        if record.status == Status::Timeout {
            self.timeouts.fetch_add(1, Relaxed);
            return self
                .outcomes
                .record(timeout, "timed out", reason, RAISE_TIMEOUT);
        }
        let remedy = match record.http {
            _ if record.status == Status::TooLarge => "narrow the query, or raise the limit",
            Some(200..300) => {
                "check the query, the leaf's data and the route's `merge`, because the leaf's response cannot be used"
            }
            _ if is_refusal(record) => {
                "check this shard's data and credentials, because other shards accept the same query"
            }
            _ => REPAIR_LEAVES,
        };
        self.failures.fetch_add(1, Relaxed);
        self.outcomes
            .record(Setback::Failed, "failed", reason, remedy);
    }
}

// === impl Counters ===

impl Counters {
    pub(super) fn new(shards: usize) -> Self {
        Self {
            shards: (0..shards).map(|_| ShardCounters::default()).collect(),
            ..Self::default()
        }
    }

    /// Counts the results of the shards of a request. `declined` is the status with which all of them have refused it.
    /// With `is_lookup`, the route uses only the first responses, so other shards may refuse a query.
    pub(super) fn count_shards(
        &self,
        records: &[Record],
        declined: Option<u16>,
        timeout: Setback,
        is_lookup: bool,
        rejects_own_key: impl Fn(u16) -> bool,
    ) {
        let is_key_rejected = |record: &Record| record.http.is_some_and(&rejects_own_key);
        // If another shard has accepted the same query, the query is not to blame.
        let is_accepted = records.iter().any(|record| record.status == Status::Ok);
        let is_declined = |record: &Record| {
            let is_client_error = matches!(record.http.or(declined), Some(status @ 400..500) if status != 408 && status != 429);
            record.status == Status::Failed
                && is_client_error
                && !is_accepted
                && !is_key_rejected(record)
        };
        let is_miss = |record: &Record| match record.status {
            Status::Failed if is_key_rejected(record) => true,
            Status::Failed if is_refusal(record) => is_accepted && !is_lookup,
            Status::Failed => !is_declined(record),
            Status::Timeout | Status::Rejected | Status::TooLarge => true,
            Status::Pending | Status::Ok | Status::Skipped => false,
        };

        let mut latencies = Vec::with_capacity(records.len());
        let has_miss = records.iter().any(is_miss);
        for record in records {
            let shard = &self.shards[record.shard.0];
            let has_responded = record.status == Status::Ok;
            if has_responded || has_miss {
                shard.is_confirmed.store(has_responded, Relaxed);
            }
            if is_declined(record) {
                self.declined.fetch_add(1, Relaxed);
            } else {
                self.statuses[record.status as usize].fetch_add(1, Relaxed);
            }
            if record.attempts > 0 && record.status != Status::Skipped {
                self.leaf_latency.observe(record.took);
            }
            if has_responded {
                shard.responses.fetch_add(1, Relaxed);
                shard.outcomes.succeed();
                shard.count_completeness(record);
                shard.took_us.fetch_add(micros(record.took), Relaxed);
                let omitted_bytes: usize = record.omitted.iter().map(|list| list.bytes).sum();
                self.bytes
                    .fetch_add((record.body.len() + omitted_bytes) as u64, Relaxed);
                latencies.push((record.took, record.shard));
            } else if is_key_rejected(record) {
                shard.count_rejected_key(record);
            } else if is_miss(record) {
                shard.count_miss(record, timeout);
            }
        }
        self.count_slowest(latencies);
    }

    /// Counts the shard that was the last one to respond, and its delay behind the median shard.
    fn count_slowest(&self, mut latencies: Vec<(Duration, ShardNumber)>) {
        let Some(&(longest, slowest)) = latencies.iter().max() else {
            return;
        };
        // With two shards, the median is the faster one, so that the slower one has a delay.
        let middle = (latencies.len() - 1) / 2;
        let (_, &mut (median, _), _) = latencies.select_nth_unstable(middle);

        let shard = &self.shards[slowest.0];
        shard.last.fetch_add(1, Relaxed);
        shard.excess_us.fetch_add(micros(longest - median), Relaxed);
    }
}
