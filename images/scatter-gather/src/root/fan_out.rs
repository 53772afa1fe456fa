//! Gathers the responses of the leaves for one request.
//!
//! [`Gather`] decides which leaves are called and when the request is finished. This module carries that out: it
//! makes the calls, runs the timer, and reports to [`Gather`] what has happened.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::body::Bytes;
use futures_util::StreamExt;
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::FuturesUnordered;
use gathering::balance::{Balancer, Kind};
use gathering::gather::{CallId, Gather, Outcome, Start, Step};
use gathering::merge::builtin::Builtin;
use gathering::policy::{Coverage, Status, Verdict};
use gathering::record::Record;
use gathering::shard::ShardNumber;
use timestamps::MonotonicUs;
use tokio::sync::Semaphore;

use super::Root;
use super::leaf_call::Caller;
use super::leaf_request::Plan;
use super::reductions::Reductions;
use crate::config::MergeConfig;
use crate::leaf::{Limits, PERMIT_BYTES, Reply};
use crate::merge_container::NdjsonStream;

/// Maximum number of permits for reading responses. One permit covers [`PERMIT_BYTES`].
const READ_PERMITS_MAX: u64 = 1 << 20;

/// The responses to a request.
pub(super) struct Gathered {
    /// One record for each shard that was wanted, in the order of the shards' numbers.
    pub(super) records: Vec<Record>,
    pub(super) coverage: Coverage,
    /// Whether the responses are enough for the policy.
    pub(super) enough: bool,
    /// Whether the first shard was called alone as a test, and failed.
    pub(super) canary: bool,
    /// The status with which all shards refuse the request.
    pub(super) declined: Option<u16>,
    /// Whether the merge container has read everything that was streamed to it. Always true without a stream.
    pub(super) has_container_read_all: bool,
}

/// A request whose leaves are being called. If the client disconnects, dropping this value ends the calls in the
/// statistics of the leaves.
struct OpenRequest<'a> {
    root: &'a Root,
    plan: &'a Plan<'a>,
    gather: Gather,
    records: Vec<Record>,
    /// For each shard, the handles that abort its calls.
    aborts: Vec<Vec<AbortHandle>>,
    /// Streams each response to the merge container.
    stream: Option<NdjsonStream>,
    reductions: Reductions<'a>,
}

/// The state of a request after something has happened.
enum Progress {
    /// The request has ended. The value is true if the responses are enough for the policy.
    Finished(bool),
    /// [`Gather::wake`] must be called at this time.
    WaitUntil(MonotonicUs),
}

impl Root {
    /// Calls the leaves until there are enough responses, or until there cannot be enough. With a `stream`, the merge
    /// container gets each response as soon as it arrives.
    pub(super) async fn gather(
        &self,
        plan: &Plan<'_>,
        end: Instant,
        stream: Option<NdjsonStream>,
    ) -> Gathered {
        let time_left = end.saturating_duration_since(Instant::now());
        let end = self.now() + time_left;
        let leaves = &plan.served.leaves;
        leaves.first_lookups(&plan.shards, time_left).await;

        // Streamed responses stay in memory only for a short time. So their total size has no limit, but only a part of
        // them is read at the same time.
        let bytes_max = plan.served.route.gather_bytes_max;
        let is_streamed = stream.is_some();
        let memory_bytes = bytes_max.min(plan.memory.bytes_max());
        let read_permits_max = (memory_bytes / 16 / PERMIT_BYTES).clamp(1, READ_PERMITS_MAX);
        let caller = Caller {
            root: self,
            plan,
            shared_headers: plan.shared_headers(),
            limits: Limits {
                leaf_bytes_max: plan.served.route.leaf_bytes_max,
                gather_bytes_max: if is_streamed { u64::MAX } else { bytes_max },
                memory: &plan.memory,
                gathered: AtomicU64::new(0),
                read_permits: is_streamed.then(|| Semaphore::new(read_permits_max as usize)),
                read_permits_max: read_permits_max as u32,
            },
            end,
        };

        let mut request = OpenRequest::new(self, plan, end, stream);
        let mut calls = FuturesUnordered::new();
        let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut timer_due = MonotonicUs::ZERO;
        request.begin();
        let enough = loop {
            let progress = request.progress();
            for step in request.gather.take_steps() {
                match step {
                    Step::Call(id) => {
                        let (abort, registration) = AbortHandle::new_pair();
                        request.aborts[id.index].push(abort);
                        let shard_calls = &request.gather.shards()[id.index].calls;
                        let tried = shard_calls.iter().map(|call| call.endpoint).collect();
                        let calling = caller.call(id, shard_calls[id.attempt], tried);
                        calls.push(Abortable::new(calling, registration));
                    }
                    Step::Cancel(id) => request.aborts[id.index][id.attempt].abort(),
                }
            }

            let due = match progress {
                Progress::Finished(enough) => break enough,
                Progress::WaitUntil(due) => due,
            };
            if due != timer_due {
                let instant = self.started + due.since(MonotonicUs::ZERO);
                timer.as_mut().reset(instant.into());
                timer_due = due;
            }

            // While the merge container reads slowly, no responses are read. The timer waits too, because the leaves
            // are not to blame for that delay.
            let may_read = request
                .stream
                .as_ref()
                .is_none_or(NdjsonStream::has_capacity);
            let may_reduce = !request.reductions.is_empty();
            tokio::select! {
                Some(finished) = calls.next(), if may_read && !calls.is_empty() => {
                    // An aborted call needs no further work, because `gather` has requested the abort.
                    if let Ok((id, reply)) = finished {
                        request.add_reply(id, reply);
                    }
                }
                () = &mut timer, if may_read => {
                    timer_due = MonotonicUs::ZERO;
                    request.with(Gather::wake);
                }
                () = send_next_line(&mut request.stream) => {}
                () = request.reductions.run(&mut request.records), if may_reduce => {}
            }
        };
        request.finish(enough).await
    }
}

/// Sends a line to the merge container. Never returns if there is no stream.
async fn send_next_line(stream: &mut Option<NdjsonStream>) {
    match stream {
        Some(stream) => stream.send().await,
        None => std::future::pending().await,
    }
}

// === impl OpenRequest ===

impl<'a> OpenRequest<'a> {
    fn new(
        root: &'a Root,
        plan: &'a Plan<'a>,
        end: MonotonicUs,
        stream: Option<NdjsonStream>,
    ) -> Self {
        let start = if plan.served.needs_canary(&plan.request.method) {
            Start::Canary
        } else {
            Start::AllShards
        };
        let mut gather = Gather::new(
            plan.shards.iter().copied(),
            plan.policy.clone(),
            plan.repetition(),
            start,
            end,
        );
        // The merger `first` returns a single response, so an empty one must not end the request.
        let merge = &plan.served.route.merge;
        gather.set_lacks_content(matches!(merge, MergeConfig::Builtin(Builtin::First)));

        let record = |&shard: &ShardNumber| Record {
            shard,
            ..Record::default()
        };
        Self {
            root,
            plan,
            gather,
            records: plan.shards.iter().map(record).collect(),
            aborts: vec![Vec::new(); plan.shards.len()],
            stream,
            reductions: Reductions::new(plan),
        }
    }

    /// Runs a function of [`Gather`] with the leaves of the route and the current time.
    fn with<T>(&mut self, work: impl FnOnce(&mut Gather, &mut Balancer, MonotonicUs) -> T) -> T {
        let now = self.root.now();
        let leaves = &self.plan.served.leaves;
        leaves.with(|balancer| work(&mut self.gather, balancer, now))
    }

    /// Decides on the first calls.
    fn begin(&mut self) {
        let in_flight = self.root.in_flight.load(Relaxed) as f64;
        let load = in_flight / self.root.in_flight_max as f64;
        self.with(|gather, balancer, now| {
            balancer.hedging.observe_request(load, now);
            gather.begin(balancer, now);
        });
    }

    fn progress(&mut self) -> Progress {
        self.with(|gather, balancer, now| match gather.finish(balancer, now) {
            Some(enough) => Progress::Finished(enough),
            None => Progress::WaitUntil(gather.due(balancer)),
        })
    }

    /// Reports the end of a call to [`Gather`], and records the response.
    fn add_reply(&mut self, id: CallId, reply: Reply) {
        let Reply {
            outcome, record, ..
        } = reply;
        let was_pending = self.gather.shards()[id.index].status == Status::Pending;
        let is_success = was_pending && matches!(outcome, Outcome::Ok { .. });
        self.with(|gather, balancer, now| {
            // Kinds serve only to compare replicas.
            let shard = &gather.shards()[id.index];
            if is_success && balancer.shards[shard.number.0].len() > 1 {
                let kind = Kind::of(&record.kind, &record.body, record.json);
                balancer.add_kind(shard.calls[id.attempt].endpoint, kind);
            }
            gather.call_ended(id, outcome, balancer, now);
        });
        if !was_pending {
            return;
        }

        let shard = &self.gather.shards()[id.index];
        self.records[id.index] = Record {
            shard: shard.number,
            status: shard.status,
            partial: outcome == Outcome::Ok { partial: true },
            took: self.root.now().since(shard.calls[0].begun),
            attempts: shard.calls.len(),
            hedged: shard.calls[id.attempt].hedged,
            ..record
        };
        let record = &mut self.records[id.index];
        if record.has_content() {
            self.gather.set_lacks_content(false);
            self.reductions.add(id.index, record);
        }
        if let Some(stream) = &mut self.stream
            && record.status != Status::Pending
        {
            stream.add(record);
            // If all leaves refuse the request, the client gets the response of the first one.
            if id.index > 0 || record.status == Status::Ok {
                record.body = Bytes::new();
            }
        }
    }

    /// Completes the result: records the shards that have not responded, ends the stream to the merge container, and
    /// updates the statistics of the route.
    async fn finish(mut self, mut enough: bool) -> Gathered {
        self.record_missing_shards();
        let served = self.plan.served;
        let mut records = std::mem::take(&mut self.records);
        let mut coverage = self.gather.coverage();

        if enough && !self.reductions.is_empty() {
            // Otherwise the merge would repeat the work of a thread that is still running, and compete for its memory.
            let reducing = self.reductions.run(&mut records);
            let _ = tokio::time::timeout_at(self.plan.end().into(), reducing).await;
        }

        let mut has_container_read_all = true;
        match self.stream.take() {
            Some(stream) if enough => has_container_read_all = stream.end(&coverage).await,
            Some(stream) => stream.abort().await,
            None => {
                enough = enough && self.is_enough_without_incompatible(&mut records, &mut coverage);
            }
        }

        let declined = self.gather.declined();
        served.counters.count_shards(
            &records,
            declined,
            self.plan.timeout_setback(),
            self.plan.is_lookup(),
            |status| self.plan.rejects_own_key(status),
        );
        if enough {
            served.remember_success(&self.plan.request.method);
        }
        Gathered {
            records,
            coverage,
            enough,
            canary: self.gather.is_stopped_by_canary(),
            declined,
            has_container_read_all,
        }
    }

    /// Completes the records of the shards that were cancelled before they responded.
    fn record_missing_shards(&mut self) {
        let now = self.root.now();
        for (record, shard) in self.records.iter_mut().zip(self.gather.shards()) {
            if record.status != Status::Pending {
                continue;
            }
            let begun = shard.calls.first().map_or(now, |call| call.begun);
            record.status = shard.status;
            record.attempts = shard.calls.len();
            record.took = now.since(begun);
            record.error = match shard.status {
                Status::Timeout => {
                    Some(format!("no response within {} ms", record.took.as_millis()))
                }
                Status::Rejected => {
                    let reason = self.plan.served.leaves.why_no_address(shard.number);
                    Some(format!(
                        "no address is known for the leaves of this shard: {reason}"
                    ))
                }
                _ => None,
            };
            if let Some(stream) = &mut self.stream {
                stream.add(record);
            }
        }
    }

    /// Counts responses that cannot be merged with the others as failed. Returns whether the remaining responses are
    /// enough for the policy.
    fn is_enough_without_incompatible(
        &self,
        records: &mut [Record],
        coverage: &mut Coverage,
    ) -> bool {
        let MergeConfig::Builtin(builtin) = &self.plan.served.route.merge else {
            return true;
        };
        let incompatible = builtin.incompatible(records);
        if incompatible.is_empty() {
            return true;
        }
        for (index, error) in incompatible {
            let record = &mut records[index];
            coverage.revoke(record.partial);
            record.status = Status::Failed;
            record.error = Some(error);
            if let Some(endpoint) = self.gather.shards()[index].responded_by {
                let leaves = &self.plan.served.leaves;
                leaves.with(|balancer| balancer.discard_response(endpoint));
            }
        }

        // A shard without a record was not wanted, so it is not missing.
        let status = |shard| {
            let record = records.iter().find(|record| record.shard == shard);
            record.map_or(Status::Ok, |record| record.status)
        };
        self.plan.policy.judge(coverage, status) != Verdict::Unsatisfiable
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        self.with(|gather, balancer, now| {
            gather.settle_pending(Status::Skipped, balancer, now);
        });
    }
}
