//! Serves the queue over HTTP: the calls in [`crate::protocol::calls`], blobs, a stream of events, and the web UI.

mod bodies;
mod buckets;
mod garbage;
mod masking;
mod members;
mod openapi;
mod page;
mod results;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use axum::body::Body;
use axum::extract::{
    Extension, Path as Named, Query, RawPathParams, Request as HttpRequest, State,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, on, post, put};
use axum::{Json, Router};
use futures_util::stream;
use management::secret::redact_text;
use management::{Peer, Problem, Slot, refuse_browsers};
use queue::{
    CauseList, Checked, Content, Reply, Request, StageStatus, Submission, SubmissionList,
    UnusedEdit, ask,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use tokio::sync::watch;

use crate::inputs::deps::DepsError;
use crate::protocol::blobs::{BlobExists, BlobKeys, call_of};
use crate::protocol::calls::{
    ENDPOINTS, Endpoint, INCLUDE_HEADER, QUEUE_HEADER, Received, SUBMITTED,
};
use crate::protocol::outcome::CallOutcome;
use crate::protocol::reply::{Outage, REJECTED_CREDENTIALS_CODE, Unavailable};
use crate::protocol::tokens::{Scope, Tokens};
use crate::protocol::worker_name::own_file_system;
use crate::server::broker::{Broker, WorkerList, release};
use crate::storage::blobs::{Blobs, Inherited, OriginalInUse};
use crate::transfer_pool::Sender;

const LOG_TARGET: &str = "workqueue_worker::api";
/// How long a request for the causes of dead-lettered items may take. After this time, the response has the causes
/// that were found so far.
const CAUSES_WITHIN: Duration = Duration::from_millis(500);
/// Submissions in one response.
const SUBMISSIONS_LISTED_MAX: usize = 50;

/// The queue, as its HTTP API uses it.
pub(crate) struct Api {
    pub(crate) broker: Broker,
    /// The configuration file, which is checked before each submission.
    pub(crate) pipeline_file: Option<super::pipeline_file::PipelineFile>,
    pub(crate) deps_reader: Option<Arc<super::deps_reader::DepsReader>>,
    pub(crate) blobs: Blobs,
    pub(crate) tokens: Tokens,
    /// Whether only programs on this machine can reach the API.
    pub(crate) loopback: bool,
    /// Time after which finished items are removed, in milliseconds.
    pub(crate) retention: Duration,
    /// The result of `run --each`, as soon as it has ended. Other queues do not end.
    pub(crate) outcome: Option<watch::Receiver<Option<CallOutcome>>>,
}

/// Permissions of the token of a request.
#[derive(JsonSchema, Serialize)]
struct Access {
    /// `submit`, `work` or `admin`. Queues without tokens allow everything, which is `admin`.
    rights: String,
    /// Whether the queue belongs to `run --each`, and ends when all files were processed.
    ends: bool,
}

/// Result of `run --each` with the last state of its queue, which cannot be asked any more.
#[derive(JsonSchema, Serialize)]
struct LastState {
    #[serde(flatten)]
    outcome: CallOutcome,
    /// The stage of the run, as in `/v1/status`.
    stages: Vec<StageStatus>,
    /// Why files failed, as in `/v1/causes`.
    failures: CauseList,
}

/// The permissions that a route needs.
#[derive(Clone, Copy)]
enum Needs {
    Scope(Scope),
    /// Clients store submitted files, and workers all other blobs.
    ByBlobKey,
}

// === impl Api ===

impl Api {
    /// Checks whether a request may do what needs these permissions.
    fn admit(&self, headers: &HeaderMap, scope: Scope) -> Result<(), Problem> {
        let refused = if is_from_own_page(headers) {
            let mut without_origin = headers.clone();
            without_origin.remove(header::ORIGIN);
            refuse_browsers(&without_origin, self.loopback)
        } else {
            refuse_browsers(headers, self.loopback)
        };
        refused.map_err(|(status, detail)| Problem::new(status, detail))?;

        if self.tokens.admit(headers, scope) {
            return Ok(());
        }
        if self.tokens.admit(headers, Scope::Submit) {
            let detail = format!(
                "the token is valid, but does not allow this request; use a token for `{}`",
                scope.as_str()
            );
            return Err(Problem::new(StatusCode::FORBIDDEN, detail));
        }
        Err(Problem::new(
            StatusCode::UNAUTHORIZED,
            "missing or unknown token; set --token-file, or send `Authorization: Bearer TOKEN`",
        ))
    }

    async fn call(
        &self,
        call: &Endpoint,
        headers: &HeaderMap,
        received: Received,
    ) -> Result<Response, Problem> {
        self.ensure_same_queue(headers)?;
        let mut request =
            (call.handler)(&received).map_err(|error| Problem::bad_request(error.to_string()))?;
        drop(received.body);
        refuse_dangerous(&request)?;
        crate::protocol::headers::add_to_request(headers, &mut request);
        if let Request::Claim(claim) = &mut request {
            buckets::limit(self, claim, headers).await?;
        }

        let unused_edit = self.check_file(&request, headers).await;
        let reads_deps = self.check_deps(&request).await?;
        let is_claim = matches!(request, Request::Claim(_));
        let reply = match request {
            // The worker must learn of a revoked token even if no item comes, or it would stay ready.
            Request::Claim(_) => tokio::select! {
                biased;
                reply = self.broker.relay(request) => reply.map_err(Into::into),
                refusal = self.until_refused(headers, call.scope) => return Err(refusal),
            },
            request if self.broker.is_elsewhere() => {
                self.broker.relay(request).await.map_err(Into::into)
            }
            Request::Collect => self.collect().await.map(Reply::Collected),
            Request::AdoptBlobs(adoption) => self.adopt_blobs(adoption).await.map(Reply::Collected),
            Request::Leftovers => self
                .leftovers(Inherited::IfAdopted)
                .await
                .map(Reply::Leftovers),
            Request::LeftoversIfAdopted(adoption) => self
                .leftovers_if_adopted(adoption)
                .await
                .map(Reply::Leftovers),
            Request::Check => self.check().await.map(Reply::Checked),
            Request::Causes => self.causes().await.map(Reply::Causes),
            Request::Submissions(_) => self.latest_submissions().await.map(Reply::Submissions),
            request => self.broker.relay(request).await.map_err(Into::into),
        };
        match reply {
            Ok(Reply::Refused(reason)) if !received.name.is_empty() => {
                Err(Problem::new(StatusCode::NOT_FOUND, reason))
            }
            Ok(Reply::Refused(reason)) => Err(Problem::unprocessable(reason)),
            Ok(mut reply) => {
                if let Reply::Known(known) = &mut reply {
                    known.reads_deps |= reads_deps;
                    known.unused_edit = unused_edit.or(known.unused_edit.take());
                }
                if let Reply::Pipeline(pipeline) = &mut reply {
                    pipeline.file_system = Some(own_file_system());
                }
                if let Reply::Pipeline(pipeline) = &mut reply
                    && !self.tokens.admit(headers, Scope::Work)
                {
                    let is_masked = masking::mask(pipeline);
                    // Our workers send this header. One that gets a better token later must fetch the real commands.
                    if is_masked && headers.contains_key(INCLUDE_HEADER) {
                        pipeline.version.push_str("-masked");
                    }
                }
                // A claim may have waited for long, and its token may have been revoked meanwhile.
                if is_claim && let Err(refusal) = self.admit(headers, call.scope) {
                    if let Reply::Items(page) = reply {
                        // If this fails, the leases of the items end by themselves.
                        let _ = self.broker.relay(release(&page.items)).await;
                    }
                    return Err(refusal);
                }
                let reply = members::hide_spellings(reply, headers, is_claim);
                Ok(Json(reply).into_response())
            }
            Err(error) if error.is::<OriginalInUse>() => Err(Problem::conflict(error.to_string())),
            Err(error) => Err(failed(&error)),
        }
    }

    /// Reads the configuration file before a submission, and before the empty query with which `submit` begins.
    async fn check_file(&self, request: &Request, headers: &HeaderMap) -> Option<UnusedEdit> {
        let file = self.pipeline_file.as_ref()?;
        match request {
            Request::Submit(_) => {
                file.reload_if_edited(&self.broker).await;
                None
            }
            Request::Known(ids) if ids.is_empty() => {
                // A forwarded request has the token of another process instead of the client's.
                let is_admin =
                    self.tokens.admit(headers, Scope::Admin) && !headers.contains_key(QUEUE_HEADER);
                file.unused_edit(&self.broker, is_admin).await
            }
            _ => None,
        }
    }

    /// Reads the `deps` before submissions and reports. Returns whether that is still going on.
    async fn check_deps(&self, request: &Request) -> Result<bool, Problem> {
        /// A client gets a response after this time, and asks again.
        const WAIT_MAX: Duration = Duration::from_secs(10);
        /// Programs may send thousands of submissions in this time.
        const AGE_MAX: Duration = Duration::from_secs(1);

        let Some(reader) = self
            .deps_reader
            .as_ref()
            .filter(|_| !self.broker.is_elsewhere())
        else {
            return Ok(false);
        };
        match request {
            Request::Submit(_) => match reader.refresh(&self.broker, AGE_MAX).await {
                Err(error) if error.is::<DepsError>() => Err(Problem::unprocessable(format!(
                    "the queue takes no files until it can read the `deps`: {error}"
                ))),
                result => result.map(|()| false).map_err(|error| failed(&error)),
            },
            Request::Known(ids) if ids.is_empty() => {
                // The submission that follows reports an error.
                let refresh = reader.refresh(&self.broker, Duration::ZERO);
                Ok(tokio::time::timeout(WAIT_MAX, refresh).await.is_err())
            }
            Request::Report(_) => {
                reader.before_report(&self.broker).await;
                Ok(false)
            }
            _ => Ok(false),
        }
    }

    /// Waits until the token of a request has lost these permissions.
    async fn until_refused(&self, headers: &HeaderMap, scope: Scope) -> Problem {
        const CHECK_EVERY: Duration = Duration::from_secs(1);
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if let Err(refusal) = self.admit(headers, scope) {
                return refusal;
            }
        }
    }

    /// Refuses a request that a process of another queue has passed on.
    fn ensure_same_queue(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let own_name = self.broker.shared_name.as_deref().map(str::trim);
        match headers.get(QUEUE_HEADER) {
            Some(name) if name.to_str().ok() != own_name => Err(Problem::new(
                StatusCode::MISDIRECTED_REQUEST,
                "the process at this address serves another queue",
            )),
            _ => Ok(()),
        }
    }

    /// Lists the causes of dead-lettered items. The queue reads many items in parts, so that workers get their
    /// responses in between.
    async fn causes(&self) -> Result<CauseList> {
        let start = Instant::now();
        let mut counted = 0;
        loop {
            let list = self.broker.ask(ask::Causes).await?;
            let is_complete = list.counted >= list.dead || list.counted == counted;
            if is_complete || start.elapsed() > CAUSES_WITHIN {
                return Ok(list);
            }
            counted = list.counted;
        }
    }

    /// Lists the latest submissions, unfinished ones first.
    async fn latest_submissions(&self) -> Result<SubmissionList> {
        let mut submissions = Vec::new();
        let mut after = None;
        loop {
            let part = self.broker.ask(ask::Submissions(after)).await?;
            submissions.extend(part.submissions);
            submissions.sort_by_key(|it| {
                let is_finished = !it.run.open && it.run.left == 0;
                (is_finished, std::cmp::Reverse(it.run.created_at))
            });
            submissions.truncate(SUBMISSIONS_LISTED_MAX);

            after = part.next;
            if after.is_none() {
                return Ok(SubmissionList {
                    submissions,
                    next: None,
                });
            }
        }
    }

    /// Compares all records with each other, and with the blobs in the store.
    async fn check(&self) -> Result<Checked> {
        let mut checked = self.broker.ask(ask::Check).await?;
        // The blobs of an item with a damaged record are unknown.
        if checked.problems.is_empty() {
            let needed = self.broker.ask(ask::Blobs).await?;
            for key in self.blobs.missing(needed).await? {
                let problem =
                    format!("the blob {key} is missing in the store, and an item needs it");
                checked.problems.push(problem);
            }
        }
        Ok(checked)
    }
}

/// Refuses requests with which a client could do harm that its permissions or its intention do not cover.
fn refuse_dangerous(request: &Request) -> Result<(), Problem> {
    match request {
        // A client that may submit files must not read all files of a worker.
        Request::Submit(submission) if names_a_path(submission) => Err(Problem::unprocessable(
            "a submitted file needs `text` or `blob`; `path` is not allowed, because it could name any \
             file of a worker",
        )),
        // A forgotten field must not cancel all items.
        Request::Cancel(choice) if choice.is_all() => Err(Problem::bad_request(
            "no items chosen; expected ids, stage, run, state or error",
        )),
        _ => Ok(()),
    }
}

fn names_a_path(submission: &Submission) -> bool {
    submission
        .items
        .iter()
        .flat_map(|item| &item.files)
        .any(|file| matches!(file.content, Content::Path(_)))
}

/// Whether a request comes from the page that this queue serves. Browsers add `Origin` to requests that
/// change something, also on the same site.
fn is_from_own_page(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name)?.to_str().ok();
    // A reverse proxy may have changed `Host`. Scripts of other sites cannot set this header.
    if text(header::HeaderName::from_static("sec-fetch-site")) == Some("same-origin") {
        return true;
    }
    let origin = text(header::ORIGIN).and_then(|origin| origin.split_once("://"));
    match (origin, text(header::HOST)) {
        (Some((_, origin_host)), Some(host)) => origin_host.eq_ignore_ascii_case(host),
        _ => false,
    }
}

fn failed(error: &impl ToString) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

/// The response when the blob store has an error. Workers repeat a request only after status 503, so other errors,
/// such as missing permissions, must have another status.
fn blob_problem(error: &anyhow::Error) -> Problem {
    let detail = redact_text(&format!("{error:#}"));
    match error.downcast_ref::<Unavailable>().map(|it| it.outage) {
        Some(Outage::Transient) => failed(&detail),
        Some(Outage::RejectedCredentials) => failed(&detail).code(REJECTED_CREDENTIALS_CODE),
        None => Problem::unprocessable(detail),
    }
}

/// Serves all paths.
pub(crate) fn router(api: &Arc<Api>) -> Router {
    let guard = |needs: Needs| from_fn_with_state((Arc::clone(api), needs), check_token);
    let mut router = Router::new()
        .merge(page::router())
        .route("/openapi.json", get(async || Json(openapi::description())))
        .route(
            "/v1/blobs/{*key}",
            put(store).route_layer(guard(Needs::ByBlobKey)),
        );
    for (path, handler) in [
        ("/v1/access", get(access)),
        ("/v1/workers", get(workers)),
        ("/v1/outcome", get(outcome)),
        ("/v1/results", get(results::fetch)),
        ("/v1/events", get(events)),
        ("/v1/blobs/{*key}", get(fetch)),
        ("/v1/missing-blobs", post(missing_blobs)),
    ] {
        router = router.route(
            path,
            handler.route_layer(guard(Needs::Scope(Scope::Submit))),
        );
    }

    let budget = Arc::new(bodies::Budget::new(management::memory_bytes()));
    for call in ENDPOINTS {
        let budget = Arc::clone(&budget);
        let handler = move |State(api): State<Arc<Api>>,
                            Extension(slot): Extension<Slot>,
                            names: RawPathParams,
                            Query(query): Query<Vec<(String, String)>>,
                            headers: HeaderMap,
                            body: Body| async move {
            // Heartbeats and reports must not wait for memory behind submissions.
            let (body, _reservation) = match call.scope {
                Scope::Submit => budget.read(body).await?,
                Scope::Work | Scope::Admin => (bodies::read(body).await?, None),
            };
            let name = names.iter().next().map_or("", |(_, name)| name).to_owned();
            // A worker may wait for a minute until there is an item.
            let _waiting = (call.path == "/v1/claim").then(|| slot.mark_long_poll());
            api.call(call, &headers, Received { name, query, body })
                .await
        };
        router = router.route(
            call.path,
            on(call.filter(), handler).route_layer(guard(Needs::Scope(call.scope))),
        );
    }
    router
        .layer(map_response(with_common_headers))
        .with_state(Arc::clone(api))
}

/// Refuses a request without the permissions of its route, before its body is read.
async fn check_token(
    State((api, needs)): State<(Arc<Api>, Needs)>,
    names: RawPathParams,
    request: HttpRequest,
    next: Next,
) -> Response {
    let scope = match needs {
        Needs::Scope(scope) => scope,
        Needs::ByBlobKey if names.iter().any(|(_, key)| key.starts_with(SUBMITTED)) => {
            Scope::Submit
        }
        Needs::ByBlobKey => Scope::Work,
    };
    let peer = request.extensions().get::<Peer>();
    let admitted = if api.tokens.are_required() || peer.is_some_and(|peer| peer.is_own_user()) {
        api.admit(request.headers(), scope)
    } else {
        Err(management::Stranger.refusal("--token-file"))
    };
    if let Err(refusal) = admitted {
        bodies::discard(request.into_body());
        return refusal.into_response();
    }
    next.run(request).await
}

/// Adds the headers that all responses need.
async fn with_common_headers(mut response: Response) -> Response {
    let status = response.status();
    let headers = response.headers_mut();
    // A browser must not take a file for a web UI because of its content.
    let no_sniffing = HeaderValue::from_static("nosniff");
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, no_sniffing);
    if status == StatusCode::SERVICE_UNAVAILABLE {
        // The client's next connection may reach another process, which still has its Redis server.
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    if status == StatusCode::UNAUTHORIZED {
        // RFC 9110, 15.5.2: some clients send their token only after this header.
        let challenge = HeaderValue::from_static("Bearer");
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Returns what the token of a request allows.
async fn access(State(api): State<Arc<Api>>, headers: HeaderMap) -> Json<Access> {
    let granted = [Scope::Admin, Scope::Work]
        .into_iter()
        .find(|scope| api.tokens.admit(&headers, *scope));
    Json(Access {
        rights: granted.unwrap_or(Scope::Submit).as_str().to_owned(),
        ends: api.outcome.is_some(),
    })
}

async fn workers(State(api): State<Arc<Api>>) -> Result<Json<WorkerList>, Problem> {
    api.broker
        .workers()
        .await
        .map(Json)
        .map_err(|error| failed(&error))
}

/// Waits until all files of `run --each` were processed, and sends the result.
async fn outcome(
    State(api): State<Arc<Api>>,
    Extension(slot): Extension<Slot>,
) -> Result<Json<LastState>, Problem> {
    let Some(mut outcome) = api.outcome.clone() else {
        let detail = "this queue does not end; only `run --each` has an outcome";
        return Err(Problem::new(StatusCode::NOT_FOUND, detail));
    };

    let waiting = slot.mark_long_poll();
    let result = match outcome.wait_for(Option::is_some).await {
        Ok(result) => result.clone(),
        Err(_) => None,
    };
    // From here on, the process waits until the response was sent.
    drop(waiting);
    drop(outcome);
    let Some(outcome) = result else {
        return Err(failed(&"the run was stopped"));
    };

    let failures = api.causes().await.unwrap_or_default();
    Ok(Json(LastState {
        outcome,
        stages: api.broker.statistics().status.stages,
        failures,
    }))
}

/// Sends the status after each change, at most four times a second.
async fn events(State(api): State<Arc<Api>>, headers: HeaderMap) -> Response {
    const PAUSE: Duration = Duration::from_millis(250);
    type Subscription = (Arc<Api>, HeaderMap, watch::Receiver<u64>);
    let transactions = api.broker.transactions();
    let next = async move |(api, headers, mut transactions): Subscription| {
        // The transactions of another process are not announced here.
        if !api.broker.is_elsewhere() {
            transactions.changed().await.ok()?;
        }
        tokio::time::sleep(PAUSE).await;
        // The token may have been revoked since the stream began.
        api.admit(&headers, Scope::Submit).ok()?;
        transactions.borrow_and_update();
        let status = if api.broker.is_elsewhere() {
            json!(api.broker.ask(ask::Status).await.ok()?)
        } else {
            json!(api.broker.statistics().status)
        };
        let event = Ok::<_, !>(format!("data: {status}\n\n"));
        Some((event, (api, headers, transactions)))
    };
    let kind = [(header::CONTENT_TYPE, "text/event-stream")];
    let events = stream::unfold((api, headers, transactions), next);
    (kind, Body::from_stream(events)).into_response()
}

async fn fetch(
    State(api): State<Arc<Api>>,
    Named(key): Named<String>,
) -> Result<Response, Problem> {
    let found = api.blobs.read(&key).await;
    let found = found.map_err(|error| blob_problem(&error))?;
    let absent = || Problem::new(StatusCode::NOT_FOUND, format!("there is no blob {key}"));
    let (length, content) = found.ok_or_else(absent)?;
    Ok(file_response(length, Body::from_stream(content)))
}

async fn missing_blobs(State(api): State<Arc<Api>>, body: Body) -> Result<Json<BlobKeys>, Problem> {
    let BlobKeys { keys } = serde_json::from_slice(&bodies::read(body).await?)
        .map_err(|error| Problem::bad_request(error.to_string()))?;
    let keys = api
        .blobs
        .missing_inputs(keys)
        .await
        .map_err(|error| failed(&redact_text(&format!("{error:#}"))))?;
    Ok(Json(BlobKeys { keys }))
}

/// The response with a file of a user.
fn file_response(length: u64, content: Body) -> Response {
    let headers = [
        (header::CONTENT_LENGTH, length.to_string()),
        // The file may be a web UI. Its scripts must not use the queue.
        (header::CONTENT_SECURITY_POLICY, "sandbox".to_owned()),
    ];
    (headers, content).into_response()
}

async fn store(
    State(api): State<Arc<Api>>,
    Named(key): Named<String>,
    peer: Option<Extension<Peer>>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Problem> {
    let host = match peer {
        Some(Extension(Peer::Tcp { address, .. })) => Some(address.ip()),
        _ => None,
    };
    let sender = Sender::remote(host, call_of(&key).unwrap_or_default());
    let mut content = body.into_data_stream();
    let length = headers.get(header::CONTENT_LENGTH);
    let length = length.and_then(|length| length.to_str().ok()?.parse().ok());

    // A worker must not be able to change the results of others.
    let stored = match api.blobs.read(&key).await.map(|blob| blob.is_some()) {
        Ok(true) => Err(Problem::new(
            StatusCode::CONFLICT,
            BlobExists(key).to_string(),
        )),
        Ok(false) if key.starts_with(SUBMITTED) && api.blobs.lacks_room(length.unwrap_or(0)) => {
            Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "the queue's disk has no room for this file; enlarge the volume of --state, shorten `retention`, or set \
             `blobs` to an object store",
            ))
        }
        Ok(false) => {
            let written = api.blobs.write(sender, &key, length, &mut content).await;
            written.map_err(|error| blob_problem(&error))
        }
        Err(error) => Err(blob_problem(&error)),
    };
    if stored.is_err() {
        // Clients read the response only after they have sent the whole body.
        bodies::drain(content).await;
    }
    stored.map(|()| StatusCode::CREATED)
}
