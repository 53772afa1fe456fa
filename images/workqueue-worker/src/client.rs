//! The queue of another process, over HTTP.

mod failover;
mod limits;
mod routes;
mod transfers;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::Result;
use http_client::Error;
use parking_lot::Mutex;
use queue::ask::Ask;
use queue::{Reply, Request};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

pub(crate) use self::failover::may_be_repeated;
use self::limits::{ClaimTimeouts, ResponseLimits};
use self::routes::{Route, Routes};
use crate::protocol::calls::{BUCKETS, INCLUDE_HEADER, QUEUE_HEADER, USAGE, pairs, sent};
use crate::protocol::reply::{ReplyReceiver, ReplyTo, UNAVAILABLE, Unavailable, typed};
use crate::protocol::source::Source;
use crate::protocol::tokens::Tokens;
use crate::protocol::traffic::QueueTraffic;
use crate::storage::blobs::with_retries;

/// Sends requests to the queue at one or more URLs.
#[derive(Clone)]
pub(crate) struct Client {
    routes: Arc<Routes>,
    tokens: Tokens,
    /// Why the queue has refused the token in its last response. Only set in a client that waits for a valid token.
    token_refusal: Option<Arc<Mutex<Option<String>>>>,
    last_failure: Arc<Mutex<Option<String>>>,
    /// Whether the queue has ever accepted a request of this client.
    was_accepted: Arc<AtomicBool>,
    claim_timeouts: Arc<ClaimTimeouts>,
    /// Value of the header [`QUEUE_HEADER`].
    queue_name: Option<String>,
    runtime: Handle,
    pub(crate) traffic: Arc<QueueTraffic>,
}

// === impl Client ===

impl Client {
    pub(crate) fn new(urls: &str, tokens: &Tokens, runtime: Handle) -> Result<Self> {
        let traffic = Arc::new(QueueTraffic::default());
        let routes = Routes::new(urls, Arc::clone(&traffic))?;
        Ok(Self {
            routes: Arc::new(routes),
            tokens: tokens.clone(),
            token_refusal: None,
            last_failure: Arc::default(),
            was_accepted: Arc::default(),
            claim_timeouts: Arc::default(),
            queue_name: None,
            runtime,
            traffic,
        })
    }

    /// Treats a refused token like a queue that does not respond, so that callers keep their results and try again.
    /// The token files of a queue and of its workers never change at the same moment.
    pub(crate) fn waiting_for_valid_token(mut self) -> Self {
        self.token_refusal = Some(Arc::default());
        self
    }

    /// Makes the processes of all other queues refuse the requests of this client.
    pub(crate) fn only_for_queue(mut self, name: Option<String>) -> Self {
        self.queue_name = name;
        self
    }

    /// Why the queue has refused the token in its last response.
    pub(crate) fn token_refusal(&self) -> Option<String> {
        self.token_refusal.as_ref()?.lock().clone()
    }

    /// Why the last request has failed at all addresses of the queue. `None` if it got a reply.
    pub(crate) fn last_failure(&self) -> Option<String> {
        self.last_failure.lock().clone()
    }

    fn request(
        &self,
        route: &Route,
        method: Method,
        path: &[impl AsRef<str>],
        query: &[(String, String)],
    ) -> RequestBuilder {
        let mut url = route.url.clone();
        if let Ok(mut parts) = url.path_segments_mut() {
            // Ids and keys contain file names, so any character must be encoded.
            parts.pop_if_empty().extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let request = route.http.request(method, url);
        let mut request = request
            .header(INCLUDE_HEADER, USAGE)
            .header(INCLUDE_HEADER, BUCKETS);
        if let Some(name) = &self.queue_name {
            request = request.header(QUEUE_HEADER, name);
        }
        match self.tokens.best() {
            Some(token) => request.bearer_auth(token.expose()),
            None => request,
        }
    }

    /// Sends an HTTP request, and counts it.
    async fn execute(&self, request: RequestBuilder) -> reqwest::Result<Response> {
        let (http, request) = request.build_split();
        let request = request?;
        let traffic = &self.traffic;
        let body_bytes = request
            .body()
            .and_then(reqwest::Body::as_bytes)
            .map_or(0, <[u8]>::len);

        let _waiting = traffic.begin();
        let response = http.execute(request).await.inspect_err(|_| {
            traffic.errors.fetch_add(1, Relaxed);
        })?;
        traffic.bytes.add_sent(body_bytes);
        traffic.responses.fetch_add(1, Relaxed);
        if response.status().is_server_error() {
            traffic.errors.fetch_add(1, Relaxed);
        }
        if let Some(peer) = response.remote_addr() {
            traffic.peer.get_or_init(|| peer);
        }
        Ok(response)
    }

    /// The URL in use, without its password.
    pub(crate) fn shown(&self) -> String {
        self.routes.current().shown()
    }

    /// Sends a request, and waits for the reply.
    pub(crate) async fn ask<A: Ask>(&self, request: A) -> ReplyTo<A> {
        typed::<A>(self.relay(request.into()).await?)
    }

    /// Does the same as [`Client::ask`] for a request of any type.
    async fn relay(&self, request: Request) -> Result<Reply, Unavailable> {
        let reply = self.call_any(request).await;
        *self.last_failure.lock() = reply.as_ref().err().map(ToString::to_string);
        reply
    }

    /// Adds the URL of the queue to an error of [`Client::call`].
    pub(crate) fn unavailable(&self, error: &Error) -> Unavailable {
        Unavailable::new(failover::describe(&self.routes.current(), error))
    }

    /// Sends a request once. The error says whether the queue may have received it.
    pub(crate) async fn call(&self, request: Request) -> Result<Reply, Error> {
        self.call_at(&self.routes.current(), request).await
    }

    async fn call_at(&self, route: &Route, request: Request) -> Result<Reply, Error> {
        let limits = ResponseLimits::of(&request, &self.claim_timeouts);
        let is_claim = matches!(request, Request::Claim(_));
        let headers = crate::protocol::headers::of_request(&request);
        let Some((method, path, value)) = sent(request) else {
            return Err(Error::Lost(
                "this request is only possible inside the process of the queue".to_owned(),
            ));
        };
        let http_request = match method {
            "get" => self.request(route, Method::GET, &path, &pairs(&value)),
            _ if value.is_null() => self.request(route, Method::POST, &path, &[]),
            _ => self.request(route, Method::POST, &path, &[]).json(&value),
        };
        let http_request = http_request.headers(headers);
        let Ok(response) = timeout(limits.wait, self.execute(http_request)).await else {
            self.traffic.errors.fetch_add(1, Relaxed);
            if is_claim {
                self.claim_timeouts.count();
            }
            return Err(limits::timed_out());
        };
        let response = response?;
        let status = response.status();
        let body = limits.read_body(response).await?;
        self.traffic.bytes.add_received(body.len());
        if let Some(refusal) = &self.token_refusal {
            let reason = refuses_token(status).then(|| problem_detail(status, &body));
            refusal.lock().clone_from(&reason);
            if let Some(reason) = reason {
                return Err(Error::NotSent(reason));
            }
        }
        let is_token_replaced =
            status == StatusCode::UNAUTHORIZED && self.was_accepted.load(Relaxed);
        if is_token_replaced || status == StatusCode::MISDIRECTED_REQUEST {
            return Err(Error::NotSent(problem_detail(status, &body)));
        }
        if status.is_success() {
            self.was_accepted.store(true, Relaxed);
            let reply =
                serde_json::from_slice(&body).map_err(|error| Error::Lost(error.to_string()))?;
            if is_claim {
                self.claim_timeouts.reset_after(&reply);
            }
            return Ok(reply);
        }
        let detail = problem_detail(status, &body);
        match status.is_client_error() {
            true => Ok(Reply::Refused(detail)),
            false => Err(Error::Lost(
                detail.trim_start_matches(UNAVAILABLE).to_owned(),
            )),
        }
    }
}

fn refuses_token(status: StatusCode) -> bool {
    [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status)
}

/// The reason in the body of an error.
fn problem_detail(status: StatusCode, body: &[u8]) -> String {
    let problem: Value = serde_json::from_slice(body).unwrap_or_default();
    let detail = problem["detail"].as_str().unwrap_or(status.as_str());
    detail.to_owned()
}

impl Source for Client {
    fn send(&self, request: Request) -> ReplyReceiver {
        let (response, receiver) = oneshot::channel();
        let client = self.clone();
        self.runtime.spawn(async move {
            // The caller may have gone.
            let _ = response.send(client.relay(request).await);
        });
        receiver
    }

    fn fetch(&self, key: &str, to: &Path) -> Result<()> {
        self.runtime.block_on(with_retries(async || {
            let mut file = tokio::fs::File::create(to).await?;
            self.download(key, &mut file).await
        }))
    }

    fn store(&self, from: &Path, key: &str) -> Result<()> {
        self.runtime.block_on(self.upload(from, key))
    }
}
