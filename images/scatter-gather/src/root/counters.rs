//! Counts the requests of a route and the responses of its shards, for the metrics and for `/mgmt/v1/shards`.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use gathering::policy::Status;
use gathering::record::Record;
use management::{Latency, lock};

/// A shard counts as failing for this time after it has missed a request.
const MISS_RECENT: Duration = Duration::from_mins(1);

/// Numbers since the route was loaded.
#[derive(Default)]
pub(crate) struct Counters {
    /// Requests to which all shards responded.
    pub(crate) succeeded: AtomicU64,
    /// Requests that were served although data was missing.
    pub(crate) degraded: AtomicU64,
    /// Responses with the header `Scatter-Differing`.
    pub(crate) differing: AtomicU64,
    /// Requests for which too few shards have responded.
    pub(crate) failed: AtomicU64,
    /// Bytes in the successful responses of leaves.
    pub(crate) bytes: AtomicU64,
    pub(crate) merge_us: AtomicU64,
    pub(crate) request_latency: Latency,
    pub(crate) leaf_latency: Latency,
    /// Number of shards with each [`Status`], over all requests.
    pub(crate) statuses: [AtomicU64; 7],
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
    last_miss: Mutex<Option<Miss>>,
}

/// A request that lacked the response of a shard.
#[derive(Clone, Copy)]
pub(crate) struct Miss {
    pub(crate) kind: MissKind,
    pub(crate) at: Instant,
}

/// Why the response of a shard was missing.
#[derive(Clone, Copy)]
pub(crate) enum MissKind {
    Timeout,
    Failure,
}

// === impl MissKind ===

impl MissKind {
    /// `None` if the shard is not to blame: it was not needed, or has refused a wrong request of the client.
    fn of(record: &Record) -> Option<Self> {
        let is_refusal =
            matches!(record.http, Some(300..500)) && !matches!(record.http, Some(408 | 429));
        match record.status {
            Status::Timeout => Some(Self::Timeout),
            Status::Failed if is_refusal => None,
            Status::Failed | Status::Rejected | Status::TooLarge => Some(Self::Failure),
            Status::Pending | Status::Ok | Status::Skipped => None,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Timeout => "timed out",
            Self::Failure => "failed",
        }
    }
}

// === impl ShardCounters ===

impl ShardCounters {
    fn count_miss(&self, kind: MissKind) {
        let counter = match kind {
            MissKind::Timeout => &self.timeouts,
            MissKind::Failure => &self.failures,
        };
        counter.fetch_add(1, Relaxed);
        let at = Instant::now();
        *lock(&self.last_miss) = Some(Miss { kind, at });
    }

    /// The last request that lacked the response of this shard, unless that was long ago.
    pub(crate) fn recent_miss(&self) -> Option<Miss> {
        lock(&self.last_miss).filter(|miss| miss.at.elapsed() < MISS_RECENT)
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

    /// Counts the results of the shards of a request.
    pub(super) fn count_shards(&self, records: &[Record]) {
        let mut latencies = Vec::with_capacity(records.len());
        let has_miss = records.iter().any(|record| MissKind::of(record).is_some());
        for record in records {
            let shard = &self.shards[record.shard];
            let has_responded = record.status == Status::Ok;
            if has_responded || has_miss {
                shard.is_confirmed.store(has_responded, Relaxed);
            }
            self.statuses[record.status as usize].fetch_add(1, Relaxed);
            if record.attempts > 0 && record.status != Status::Skipped {
                self.leaf_latency
                    .observe(Duration::from_micros(record.took_us));
            }
            if has_responded {
                shard.responses.fetch_add(1, Relaxed);
                shard.took_us.fetch_add(record.took_us, Relaxed);
                self.bytes.fetch_add(record.body.len() as u64, Relaxed);
                latencies.push((record.took_us, record.shard));
            } else if let Some(kind) = MissKind::of(record) {
                shard.count_miss(kind);
            }
        }
        self.count_slowest(latencies);
    }

    /// Counts the shard that was the last one to respond, and its delay behind the median shard.
    fn count_slowest(&self, mut latencies: Vec<(u64, usize)>) {
        let Some(&(slowest_us, slowest)) = latencies.iter().max() else {
            return;
        };
        // With two shards, the median is the faster one, so that the slower one has a delay.
        let middle = (latencies.len() - 1) / 2;
        let (_, &mut (median_us, _), _) = latencies.select_nth_unstable(middle);

        let shard = &self.shards[slowest];
        shard.last.fetch_add(1, Relaxed);
        shard.excess_us.fetch_add(slowest_us - median_us, Relaxed);
    }
}
