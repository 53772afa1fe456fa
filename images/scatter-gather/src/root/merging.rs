//! Gathers the responses of the leaves for a request, and merges them into one: with a built-in merger, or in the
//! merge container.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, header};
use gathering::json::Pointer;
use gathering::latency::micros;
use gathering::merge::differing;
use gathering::merge::warning::MergeWarning;
use gathering::policy::{Coverage, Status};
use gathering::record::{Reader, Record, envelope, envelope_bytes};
use parking_lot::Mutex;

use super::builtin_merge::BuiltinMerge;
use super::error_response::{ErrorResponse, add_coverage_headers, mark_degraded, within};
use super::fan_out::Gathered;
use super::leaf_request::Plan;
use super::{Root, ServedRoute, typed};
use crate::config::{Format, MergeConfig};
use crate::leaves::Leaves;
use crate::memory_budget::{RequestMemory, Reservation};
use crate::merge_container::{self, Document, NdjsonStream};

/// Share of the timeout that is reserved for the merge container.
const CONTAINER_SHARE: f64 = 0.2;
/// Share of the timeout that is reserved for merging in this process, up to [`BUILTIN_TIME_MAX`]. Without it, a leaf
/// that never responds would use up the timeout, and the responses of all other leaves would be lost.
const BUILTIN_SHARE: f64 = 0.1;
const BUILTIN_TIME_MAX: Duration = Duration::from_millis(500);

/// The merged response, or the error that the client gets instead.
type MergeResult = Result<Response<Body>, ErrorResponse>;

/// Describes a response while it is being merged, for the headers that the client gets with it.
struct Summary<'s> {
    served: &'s ServedRoute,
    coverage: Coverage,
    /// Whether a leaf may have left out entries that belong into the result.
    may_lack_entries: bool,
    /// The fields that `keep` has copied from one shard, although other shards have other values.
    differing_fields: Vec<Pointer>,
    gathering_took: Duration,
    merging_begun: Instant,
}

// === impl Root ===

impl Root {
    /// Calls the leaves, and merges their responses.
    pub(super) async fn gather_and_merge(&self, plan: &Plan<'_>) -> MergeResult {
        let served = plan.served;
        let Some(container) = &served.merge else {
            return self.merge_here(plan).await;
        };
        if !matches!(served.route.merge, MergeConfig::Remote(_, Format::Ndjson)) {
            return self.merge_in_container(plan, container).await;
        }
        let streaming = self.stream_to_container(plan, container);
        tokio::time::timeout_at(plan.end().into(), streaming)
            .await
            .map_err(|_| ErrorResponse::merge_timeout())?
    }

    /// Merges with a built-in merger, or returns all responses side by side for `merge: raw`.
    async fn merge_here(&self, plan: &Plan<'_>) -> MergeResult {
        let memory = &plan.memory;
        let merge_time = plan.timeout.mul_f64(BUILTIN_SHARE).min(BUILTIN_TIME_MAX);
        let gathered = self.gather(plan, plan.end() - merge_time, None).await;
        if let Some(merger) = plan.builtin() {
            let served = plan.served;
            let samples = &served.response_samples;
            samples.log_if_unusable(&served.route.path, merger, &gathered.records);
        }

        let mut summary = Summary::new(plan, &gathered)?;
        let records = gathered.records;
        let Some(merger) = plan.builtin() else {
            let reservation = reserve(memory, envelope_bytes(&records)).await?;
            let document = envelope(&plan.request, &summary.coverage, &records, Reader::Client);
            let response = typed("application/json", reservation.attach(document.into()));
            return Ok(summary.finish(response, &records));
        };

        let merge = BuiltinMerge::new(merger.clone(), records);
        let bytes = within(plan.end(), summary.coverage, merge.memory_needed()).await?;
        let reservation = reserve(memory, bytes).await?;
        let merged = within(plan.end(), summary.coverage, merge.merge(reservation)).await?;
        if plan.needs_all_data()
            && let Some(reported) = merged.warnings.iter().find(|warning| warning.is_reported())
        {
            return Err(ErrorResponse::truncated_list(reported, summary.coverage));
        }
        summary.add_warnings(&merged.warnings);
        Ok(summary.finish(typed(&merged.kind, merged.body), &merge.records))
    }

    /// Waits for the responses of the leaves, and sends all of them to the merge container in one document.
    async fn merge_in_container(&self, plan: &Plan<'_>, container: &Leaves) -> MergeResult {
        let memory = &plan.memory;
        let mut headers = container_headers(plan);
        let gathered = self.gather(plan, end_for_leaves(plan), None).await;

        let summary = Summary::new(plan, &gathered)?;
        let records = gathered.records;
        let reservation = reserve(memory, envelope_bytes(&records)).await?;
        let mut document = match plan.served.route.merge {
            MergeConfig::Remote(_, Format::Form) => {
                Document::form(&plan.request, &summary.coverage, &records)
            }
            _ => Document::json(&plan.request, &summary.coverage, &records),
        };
        document.body = reservation.attach(document.body);
        describe_request(&mut headers, &document.kind, plan.end());
        add_coverage_headers(&mut headers, &summary.coverage);

        let body = || Some(Body::from(document.body.clone()));
        let now = || self.now();
        let merging = merge_container::merge(container, &headers, body, now, plan.end(), memory);
        let response = within(plan.end(), summary.coverage, merging).await?;
        Ok(summary.finish(response, &records))
    }

    /// Streams each response to the merge container as soon as it arrives. The client gets the container's response
    /// only after all shards are finished, because until then the leaves may still turn out to be too few.
    async fn stream_to_container(&self, plan: &Plan<'_>, container: &Leaves) -> MergeResult {
        let mut headers = container_headers(plan);
        describe_request(&mut headers, "application/x-ndjson", plan.end());
        let memory = &plan.memory;
        let (stream, body) = NdjsonStream::new(&plan.request, plan.shards.len(), memory);

        // The body can be sent only once, because it is a stream.
        let body = Mutex::new(Some(body));
        let take_body = || body.lock().take();
        let now = || self.now();
        let merging =
            merge_container::merge(container, &headers, take_body, now, plan.end(), memory);
        let mut merging = std::pin::pin!(merging);
        let gathering = self.gather(plan, end_for_leaves(plan), Some(stream));
        let mut gathering = std::pin::pin!(gathering);
        let (gathered, early_response) = tokio::select! {
            gathered = &mut gathering => (gathered, None),
            early_response = &mut merging => (gathering.await, Some(early_response)),
        };

        memory.complete();
        let is_early = early_response.is_some();
        let summary = Summary::new(plan, &gathered)?;
        let records = gathered.records;
        let response = match early_response {
            Some(response) => response,
            None => merging.await,
        };
        let response =
            response.map_err(|error| ErrorResponse::merge_failed(error, summary.coverage))?;

        // An early response may be the beginning of a stream that grows with the input. One that already knows its
        // length is complete, so it cannot depend on the responses that came later.
        let was_complete_early =
            is_early && response.headers().contains_key(header::CONTENT_LENGTH);
        if !gathered.has_container_read_all || was_complete_early {
            let reason =
                "the merge container responded before it had read the responses of all shards";
            return Err(ErrorResponse::merge_failed(reason, summary.coverage));
        }
        Ok(summary.finish(response, &records))
    }
}

/// Reserves the memory for merging, which is the last that a request waits for.
async fn reserve(memory: &Arc<RequestMemory>, bytes: usize) -> Result<Reservation, ErrorResponse> {
    let mut reservation = Reservation::new(memory);
    if let Err(error) = reservation.grow(bytes).await {
        let detail = format!("not enough memory to merge the responses: {error}");
        return Err(ErrorResponse::busy(detail));
    }
    memory.complete();
    Ok(reservation)
}

/// The time until which leaves are waited for, if the merge container merges the responses.
fn end_for_leaves(plan: &Plan<'_>) -> Instant {
    plan.begun + plan.timeout.mul_f64(1.0 - CONTAINER_SHARE)
}

/// The headers of the client's request that the merge container gets, with the trace of this request.
fn container_headers(plan: &Plan<'_>) -> HeaderMap {
    let mut headers = plan.request.headers.clone();
    // The container gets a document of this process, which is not compressed even if the client's body is.
    headers.remove(header::CONTENT_ENCODING);
    if let Some(parent) = plan.trace.header(plan.trace.span) {
        headers.insert("traceparent", parent);
    }
    headers
}

/// Sets the content type and the remaining milliseconds for the merge container. An absolute deadline would not work,
/// because the clocks of two machines differ.
fn describe_request(headers: &mut HeaderMap, kind: &str, end: Instant) {
    if let Ok(kind) = HeaderValue::try_from(kind) {
        headers.insert(header::CONTENT_TYPE, kind);
    }
    let millis = end.saturating_duration_since(Instant::now()).as_millis() as u64;
    headers.insert("scatter-timeout-ms", HeaderValue::from(millis));
}

// === impl Summary ===

impl<'s> Summary<'s> {
    /// The leaves have responded, and merging begins.
    ///
    /// # Errors
    /// The responses are not enough for the policy.
    fn new(plan: &Plan<'s>, gathered: &Gathered) -> Result<Self, ErrorResponse> {
        if !gathered.enough {
            return Err(gathered.error());
        }
        Ok(Self {
            served: plan.served,
            coverage: gathered.coverage,
            may_lack_entries: false,
            differing_fields: Vec::new(),
            gathering_took: plan.begun.elapsed(),
            merging_begun: Instant::now(),
        })
    }

    fn add_warnings(&mut self, warnings: &[MergeWarning]) {
        for warning in warnings {
            self.served.log_once(warning);
            self.may_lack_entries |= warning.degrades();
            if let MergeWarning::DifferentMember { at } = warning {
                self.differing_fields.push(at.clone());
            }
        }
    }

    /// Adds the headers that report which shards are missing and how long each step took.
    fn finish(self, mut response: Response<Body>, records: &[Record]) -> Response<Body> {
        let merging_took = self.merging_begun.elapsed();
        let counters = &self.served.counters;
        counters.merge_us.fetch_add(micros(merging_took), Relaxed);

        let headers = response.headers_mut();
        add_coverage_headers(headers, &self.coverage);
        if self.may_lack_entries {
            mark_degraded(headers);
        }
        let from_leaves = records
            .iter()
            .filter_map(|record| record.headers.get(&differing::HEADER));
        if let Some(fields) = differing::header_value(&self.differing_fields, from_leaves) {
            headers.insert(&differing::HEADER, fields);
            counters.differing.fetch_add(1, Relaxed);
        }
        if records.iter().any(|record| record.no_store) {
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        let timing = server_timing(self.gathering_took, merging_took, records);
        if let Ok(timing) = HeaderValue::try_from(timing) {
            headers.append("server-timing", timing);
        }
        response
    }
}

/// The value of the header `Server-Timing`, which browsers show in their developer tools.
fn server_timing(gathering: Duration, merging: Duration, records: &[Record]) -> String {
    let mut timing = format!("gather;dur={:.1}", gathering.as_secs_f64() * 1e3);
    let responded = records.iter().filter(|record| record.status == Status::Ok);
    if let Some(slowest) = responded.max_by_key(|record| record.took) {
        let shard = slowest.shard;
        let millis = slowest.took.as_micros() as f64 / 1e3;
        timing.push_str(&format!(", last;desc=\"shard {shard}\";dur={millis:.1}"));
    }
    timing.push_str(&format!(", merge;dur={:.1}", merging.as_secs_f64() * 1e3));
    timing
}
