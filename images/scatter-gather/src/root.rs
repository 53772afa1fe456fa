//! The root calls the leaves for a client's request and sends back one response.
//!
//! This module finds the route of a request and limits how many requests are in progress. Then `request`
//! checks the request, `fan_out` calls the leaves, and `merging` makes one response from the responses of the leaves.

mod builtin_merge;
mod cors;
mod counters;
mod error_response;
mod fan_out;
mod leaf_call;
mod leaf_request;
mod merging;
mod outcome;
mod reductions;
mod request;
mod request_body;
mod response_sample;
mod served_route;
mod shard_headers;
mod split;
mod tls;
mod upload;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, Request, Response, StatusCode, header};
use axum::response::IntoResponse;
use http_body_util::BodyExt;
use hyper::body::Frame;
use management::outcomes::{Outcomes, Setback};
use management::{NamedMutex, Slot};
use timestamps::MonotonicUs;

use crate::config::Route;
use crate::load_budget::LoadBudget;
use crate::trace::{Context, Exporter, Ids, Span};
use cors::Cors;
pub(crate) use counters::{REPAIR_LEAVES, ShardCounters};
pub(crate) use error_response::connection_limit_response;
use error_response::{ErrorCode, ErrorResponse};
pub(crate) use served_route::ServedRoute;

/// All routes, and the limits that they share.
pub(crate) struct Root {
    served_routes: NamedMutex<Arc<Vec<Arc<ServedRoute>>>>,
    pub(crate) in_flight: Arc<AtomicU64>,
    in_flight_max: u64,
    pub(crate) load_budget: LoadBudget,
    /// Requests that were refused because the root was busy.
    pub(crate) refused: AtomicU64,
    pub(crate) admission: Outcomes,
    /// Bytes in the bodies of the requests that were accepted.
    pub(crate) bytes_in: AtomicU64,
    /// Bytes in the bodies of the responses to those requests.
    pub(crate) bytes_out: Arc<AtomicU64>,
    is_paused: AtomicBool,
    started: Instant,
    ids: Ids,
    pub(crate) exporter: Option<Exporter>,
}

/// Counts a request as in progress until its response was sent.
struct InFlightGuard(Arc<AtomicU64>);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

// === impl Root ===

impl Root {
    pub(crate) fn new(
        in_flight_max: u64,
        load_budget: LoadBudget,
        exporter: Option<Exporter>,
    ) -> Self {
        Self {
            served_routes: NamedMutex::new("routes", Arc::default()),
            in_flight: Arc::default(),
            in_flight_max,
            load_budget,
            refused: AtomicU64::new(0),
            admission: Outcomes::default(),
            bytes_in: AtomicU64::new(0),
            bytes_out: Arc::default(),
            is_paused: AtomicBool::new(false),
            started: Instant::now(),
            ids: Ids::new(),
            exporter,
        }
    }

    /// Replaces the served routes by these. An unchanged route keeps its connections and the latencies of its leaves.
    /// Requests in progress finish with the route that they began with.
    ///
    /// # Errors
    /// The CA certificates of a route cannot be read.
    pub(crate) fn serve(&self, routes: Vec<Route>) -> anyhow::Result<()> {
        let previous_routes = self.served_routes();
        let mut served_routes = Vec::with_capacity(routes.len());
        for route in routes {
            let unchanged = previous_routes.iter().find(|served| served.route == route);
            let served = match unchanged {
                Some(served) => Arc::clone(served),
                None => Arc::new(ServedRoute::start(route)?),
            };
            served_routes.push(served);
        }
        *self.served_routes.lock() = Arc::new(served_routes);
        Ok(())
    }

    pub(crate) fn served_routes(&self) -> Arc<Vec<Arc<ServedRoute>>> {
        Arc::clone(&self.served_routes.lock())
    }

    /// Refuses new requests with status 503, or ends that. Requests in progress finish.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Relaxed);
    }

    /// The current time, on a clock that began with the process.
    pub(crate) fn now(&self) -> MonotonicUs {
        MonotonicUs::after_origin(self.started.elapsed())
    }

    /// Handles a client's request.
    pub(crate) async fn handle(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path();
        let served_routes = self.served_routes();
        // Routes may overlap, such as `/` and `/search`. The longest path is the most specific one.
        let Some(served) = served_routes
            .iter()
            .filter(|served| served.takes(path))
            .max_by_key(|served| served.route.path_length())
        else {
            if self.is_paused.load(Relaxed) {
                return ErrorResponse::paused().into_response();
            }
            let detail = format!("no route has the path {path}");
            return ErrorResponse::new(StatusCode::NOT_FOUND, ErrorCode::NoRoute, detail)
                .into_response();
        };

        let cors = Cors::of(&served.route.cors, request.headers());
        if let Some(response) = cors.as_ref().and_then(|cors| cors.preflight(&request)) {
            return response;
        }
        let mut response = self.admit(served, request).await;
        if let Some(cors) = cors {
            cors.allow(response.headers_mut());
        }
        response
    }

    /// Handles a request, unless the process is paused or too many others are in progress.
    async fn admit(&self, served: &Arc<ServedRoute>, request: Request<Body>) -> Response<Body> {
        if self.is_paused.load(Relaxed) {
            return ErrorResponse::paused().into_response();
        }
        if self.in_flight.fetch_add(1, Relaxed) >= self.in_flight_max {
            self.in_flight.fetch_sub(1, Relaxed);
            let detail = format!(
                "{} requests are in flight, which is the limit (--in-flight-max); try \
                 again later",
                self.in_flight_max
            );
            return self.error_response(ErrorResponse::busy(detail));
        }
        let admitted = InFlightGuard(Arc::clone(&self.in_flight));

        let _timer = served.counters.request_latency.start_timer();
        let begun = Instant::now();
        let trace = Context::of(request.headers(), &self.ids, self.exporter.is_some());
        // In a box, because otherwise each calling function would reserve memory for this large future.
        let handling = Box::pin(self.handle_route(served, request, begun, &trace));
        let response = handling
            .await
            .inspect(|_| self.admission.succeed())
            .unwrap_or_else(|error| self.error_response(error));
        if trace.is_sampled() {
            let status = response.status().as_u16();
            self.export(|| trace.root(&served.route.path, begun.elapsed(), status));
        }

        let bytes_out = Arc::clone(&self.bytes_out);
        let count_bytes = move |frame: &Frame<Bytes>| {
            // The body owns this closure, so the request stays in flight until the body has been sent.
            let _in_flight = &admitted;
            let length = frame.data_ref().map_or(0, Bytes::len);
            bytes_out.fetch_add(length as u64, Relaxed);
        };
        response.map(|body| Body::new(body.inspect_frame(count_bytes)))
    }

    /// Makes the response for an error, and counts it if this process is busy.
    fn error_response(&self, error: ErrorResponse) -> Response<Body> {
        if error.code == ErrorCode::Busy {
            self.refused.fetch_add(1, Relaxed);
            let setback = if error.exceeds_budget {
                Setback::Minor
            } else {
                Setback::Failed
            };
            let remedy = "raise that limit, add instances, or send fewer or smaller requests";
            self.admission
                .record(setback, "a request was rejected", &error.detail, remedy);
        }
        error.into_response()
    }

    /// The number of trace spans that did not arrive at the collector; `None` without a collector.
    pub(crate) fn lost_spans(&self) -> Option<&AtomicU64> {
        self.exporter.as_ref().map(Exporter::lost)
    }

    /// Sends a trace span to the collector, if there is one.
    fn export(&self, span: impl FnOnce() -> Span) {
        if let Some(exporter) = &self.exporter {
            exporter.send(span());
        }
    }

    /// Checks a request, waits until the budget allows its calls, and calls the leaves.
    async fn handle_route(
        &self,
        served: &Arc<ServedRoute>,
        request: Request<Body>,
        begun: Instant,
        trace: &Context,
    ) -> Result<Response<Body>, ErrorResponse> {
        let connection = request.extensions().get::<Slot>().cloned();
        let plan = request::check(served, request, trace, &self.load_budget, begun).await?;
        self.bytes_in.fetch_add(plan.body_bytes, Relaxed);

        let calls = self
            .load_budget
            .take(plan.shards.len(), plan.end().into())
            .await?;

        let result = Box::pin(self.gather_and_merge(&plan)).await;
        let memory = &plan.memory;
        memory.complete();
        if let Some(connection) = connection {
            memory.set_recipient(connection, served.route.timeout);
        }
        let mut response = match result {
            Ok(response) => outcome::count_response(served, response),
            Err(mut error) => {
                outcome::count_error(&plan, &error);
                if error.code == ErrorCode::LeavesBusy && memory.lost_to_contention() {
                    error = ErrorResponse::busy(error.detail);
                }
                error.exceeds_budget = memory.exceeds_budget();
                return Err(error);
            }
        };
        drop(calls);

        if plan.shards.len() < served.route.shards || plan.policy != served.route.policy {
            // A cache must not give this response to clients that want all shards.
            response
                .headers_mut()
                .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        Ok(response)
    }
}

/// A response with status 200 and this `Content-Type`. If `kind` is empty, the response has no such header.
fn typed(kind: &str, body: Bytes) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    if !kind.is_empty()
        && let Ok(kind) = HeaderValue::try_from(kind)
    {
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
    }
    response
}
