//! Sends the HTTP requests of `object_store`, and applies an idle timeout to them.
//!
//! A request may take any time while bytes are transferred. Errors name the server, and have advice for the user.

use std::collections::BTreeSet;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Method, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    ClientConfigKey, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpResponse, HttpResponseBody, HttpService,
};
use parking_lot::Mutex;
use reqwest::{Proxy, Url};
use telemetry::{Traffic, TrafficKind, TrafficSource};

use crate::idle_timer::IdleTimer;
use crate::listing::Format;
use crate::network_advice::NetworkAdvice;
use crate::problem::{IdleTimeout, NoCredentials, Refusal, TransportError};

/// Connect timeout for the metadata service of a cloud. If that service exists, it is close by.
const METADATA_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Larger uploads may leave megabytes in the buffers of the system, which a slow line needs minutes
/// to send. The upload looks idle meanwhile.
const LARGE_BYTES: u64 = 64 * 1024;
/// After each large upload that timed out, the idle timeout of the next one doubles, up to this factor.
const TIMEOUT_FACTOR_MAX: u32 = 32;

/// Longest response with an error that is read.
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// Path at which Amazon's metadata service gives tokens. The library reads the status of its responses.
const METADATA_TOKEN_PATH: &str = "/latest/api/token";

/// Address at which Amazon ECS gives credentials.
const ECS_CREDENTIALS_HOST: &str = "169.254.170.2";

/// Client of one store, and of the services that give credentials for it.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    client: http_client::Client,
    counters: Arc<Counters>,
    timeout: Duration,
    /// The current factor for the idle timeout of large uploads.
    timeout_factor: Arc<AtomicU32>,
    credentials: Credentials,
    advice: Arc<NetworkAdvice>,
    role: Role,
}

/// How to get credentials that the environment does not have.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    /// Which variables a user can set.
    pub(crate) advice: &'static str,
    /// Whether the metadata service of the cloud may be queried.
    pub(crate) may_query_cloud: bool,
    /// Longest time without a response of the metadata service.
    pub(crate) metadata_timeout: Duration,
    /// Amazon's container credentials endpoint.
    pub(crate) container_url: Option<Url>,
    /// The token for that endpoint, if it does not come from a file.
    pub(crate) container_token: Option<HeaderValue>,
}

/// Which server a client talks to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Role {
    Store,
    Metadata,
}

/// Requests to a store and their bytes.
#[derive(Debug, Default)]
pub struct Counters {
    address: String,
    requests: AtomicU64,
    responses: AtomicU64,
    errors: AtomicU64,
    sent: AtomicU64,
    received: AtomicU64,
    /// Milliseconds for which a request has been idle; 0 after each response.
    silent_ms: AtomicU64,
    unusable_keys: Mutex<BTreeSet<String>>,
}

/// A body that counts its bytes when they are sent or received.
struct CountingBody<B> {
    body: B,
    moved: Arc<AtomicU64>,
    counters: Arc<Counters>,
    count: fn(&Counters) -> &AtomicU64,
    /// Server that must continue sending; `None` for the body of a request.
    sender: Option<Sender>,
}

/// Server that sends the body of a response.
struct Sender {
    server: String,
    idle_timer: IdleTimer,
}

// === impl Service ===

impl Service {
    pub(crate) fn new(
        address: &str,
        timeout: Duration,
        credentials: Credentials,
        proxy: Option<Proxy>,
        advice: NetworkAdvice,
    ) -> anyhow::Result<Self> {
        // The idle timeout also covers connecting, so there is no connect timeout.
        let client = http_client::Client::new(move |builder| match &proxy {
            Some(proxy) => builder.proxy(proxy.clone()),
            None => builder,
        })?;
        let counters = Counters {
            address: address.to_owned(),
            ..Counters::default()
        };
        Ok(Self {
            client,
            counters: Arc::new(counters),
            timeout,
            timeout_factor: Arc::new(AtomicU32::new(1)),
            credentials,
            advice: Arc::new(advice),
            role: Role::Store,
        })
    }

    pub(crate) fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut parts, body) = request.into_parts();
        let url = parts.uri.to_string();
        let url: Url = url
            .parse()
            .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        let server = url.origin().ascii_serialization();
        let path = url.path().to_owned();
        let identity_service = self.identity_service(&parts.method, &url);
        if let Some(token) = &self.credentials.container_token
            && self.credentials.container_url.as_ref() == Some(&url)
        {
            parts.headers.insert(AUTHORIZATION, token.clone());
        }

        // Services that give credentials may need TLS where the store does not.
        let client = self
            .client
            .for_url(url.as_str())
            .map_err(|error| self.unreachable(&server, error))?;
        let is_large = body.size_hint().lower() > LARGE_BYTES;
        let moved = Arc::new(AtomicU64::new(0));
        let body = self.counted(body, &moved, |counters| &counters.sent, None);
        let mut request = reqwest::Request::new(parts.method, url);
        *request.headers_mut() = parts.headers;
        *request.body_mut() = Some(reqwest::Body::wrap(body));

        let response = self.wait(client.execute(request), &moved, is_large).await;
        let response = response
            .map_err(|waited| silent(&server, waited, self.advice.for_silence()))?
            .map_err(|error| self.unreachable(&server, error.into()))?;

        let is_token = path == METADATA_TOKEN_PATH;
        if is_error(response.status()) && !is_token {
            return read_error(response, &server, identity_service).await;
        }
        let (parts, body) = http::Response::<reqwest::Body>::from(response).into_parts();
        let sender = Sender {
            server: server.clone(),
            idle_timer: IdleTimer::new(self.timeout),
        };
        let body = body.map_err(move |error| broken(&server, error.into(), ""));
        let body = self.counted(body, &moved, |counters| &counters.received, Some(sender));
        Ok(HttpResponse::from_parts(parts, HttpResponseBody::new(body)))
    }

    fn unreachable(&self, server: &str, error: http_client::Error) -> HttpError {
        let advice = self.advice.for_error(&error);
        broken(server, error, advice)
    }

    /// Names the service from which a request fetches credentials. `None` for a request to the store.
    fn identity_service(&self, method: &Method, url: &Url) -> Option<&'static str> {
        let is_container = self.credentials.container_url.as_ref() == Some(url)
            || url.host_str() == Some(ECS_CREDENTIALS_HOST);
        match url.query() {
            _ if self.role == Role::Metadata => Some("the metadata service"),
            _ if is_container => Some("the container credentials endpoint"),
            Some(query) if query.starts_with("Action=AssumeRole") => Some("STS"),
            // Each POST to a store has a query.
            None if method == Method::POST => Some("the token service"),
            _ => None,
        }
    }

    /// Waits for the head of a response.
    ///
    /// # Errors
    /// The idle timeout has expired. The error is the idle time.
    async fn wait<T>(
        &self,
        response: impl Future<Output = T>,
        moved: &AtomicU64,
        is_large: bool,
    ) -> Result<T, Duration> {
        let timeout_factor = match is_large {
            true => self.timeout_factor.load(Ordering::Relaxed),
            false => 1,
        };
        let mut response = pin!(response);
        let mut idle_timer = IdleTimer::new(self.timeout * timeout_factor);
        let mut moved_before = 0;
        loop {
            let waited = tokio::select! {
                response = &mut response => {
                    self.counters.silent_ms.store(0, Ordering::Relaxed);
                    if is_large {
                        self.timeout_factor.store(1, Ordering::Relaxed);
                    }
                    return Ok(response);
                }
                waited = std::future::poll_fn(|context| idle_timer.poll_tick(context)) => waited,
            };

            let moved = moved.load(Ordering::Relaxed);
            if moved != moved_before {
                moved_before = moved;
                idle_timer.reset();
                continue;
            }
            let waited_ms = settings::duration::millis(waited);
            self.counters.silent_ms.store(waited_ms, Ordering::Relaxed);
            if idle_timer.has_expired() {
                if is_large {
                    let timeout_factor = TIMEOUT_FACTOR_MAX.min(2 * timeout_factor);
                    self.timeout_factor.store(timeout_factor, Ordering::Relaxed);
                }
                return Err(waited);
            }
        }
    }

    fn counted<B>(
        &self,
        body: B,
        moved: &Arc<AtomicU64>,
        count: fn(&Counters) -> &AtomicU64,
        sender: Option<Sender>,
    ) -> CountingBody<B> {
        CountingBody {
            body,
            moved: Arc::clone(moved),
            counters: Arc::clone(&self.counters),
            count,
            sender,
        }
    }
}

impl HttpConnector for Service {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library sets a short connect timeout only where it looks for a metadata service.
        let connect_timeout = options.get_config_value(&ClientConfigKey::ConnectTimeout);
        if connect_timeout.as_deref() != Some("1s") {
            return Ok(HttpClient::new(self.clone()));
        }

        let client = http_client::Client::new(|it| it.connect_timeout(METADATA_CONNECT_TIMEOUT))
            .map_err(|error| object_store::Error::Generic {
                store: "metadata service",
                source: error.into(),
            })?;
        Ok(HttpClient::new(Self {
            client,
            timeout: self.credentials.metadata_timeout,
            // Requests to a metadata service never pass a proxy.
            advice: Arc::default(),
            role: Role::Metadata,
            ..self.clone()
        }))
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if self.role == Role::Metadata {
            return self.query_metadata(request).await;
        }

        let counters = &self.counters;
        counters.requests.fetch_add(1, Ordering::Relaxed);
        let result = match Format::of(request.uri()) {
            Some(format) => self.list(request, format).await,
            None => self.send(request).await,
        };
        let outcome = match &result {
            Ok(_) => &counters.responses,
            Err(_) => &counters.errors,
        };
        outcome.fetch_add(1, Ordering::Relaxed);
        result
    }
}

impl Service {
    async fn list(&self, request: HttpRequest, format: Format) -> Result<HttpResponse, HttpError> {
        let (parts, body) = self.send(request).await?.into_parts();
        let (listing, unusable) = format.filter(&String::from_utf8_lossy(&body.bytes().await?));
        self.counters.unusable_keys.lock().extend(unusable);
        Ok(HttpResponse::from_parts(parts, listing.into()))
    }

    /// Requests credentials from the metadata service of a cloud, which exists only on machines of that cloud.
    async fn query_metadata(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Credentials {
            advice,
            may_query_cloud,
            ..
        } = self.credentials;
        let missing = |reason: String| {
            HttpError::new(HttpErrorKind::Unknown, NoCredentials { advice, reason })
        };
        if !may_query_cloud {
            return Err(missing(
                "the metadata service of the cloud is turned off".to_owned(),
            ));
        }
        self.send(request).await.map_err(|error| {
            let cause = std::error::Error::source(&error);
            match cause.and_then(|cause| cause.downcast_ref::<NoCredentials>()) {
                Some(refusal) => missing(refusal.reason.clone()),
                None => missing(cause.map_or_default(ToString::to_string)),
            }
        })
    }
}

/// Whether a response is an error, apart from the failures of conditional requests.
fn is_error(status: StatusCode) -> bool {
    let is_condition = [StatusCode::NOT_MODIFIED, StatusCode::PRECONDITION_FAILED];
    !status.is_success() && !is_condition.contains(&status)
}

/// Reads a response with an error. The library gets it if it only reports whether an object exists.
async fn read_error(
    response: reqwest::Response,
    server: &str,
    identity_service: Option<&str>,
) -> Result<HttpResponse, HttpError> {
    let status = response.status();
    let headers = response.headers().clone();
    let body = http_client::body(response, ERROR_BYTES_MAX).await;
    let body = match &body {
        Ok(body) => String::from_utf8_lossy(body),
        // The status is sufficient.
        Err(_) => "".into(),
    };

    let refusal = Refusal::new(status, &headers, &body);
    if let Some(service) = identity_service {
        // The text of a refusal begins with a verdict about the store, which has not seen this request.
        let text = refusal.to_string();
        let (_, details) = text.split_once(": ").unwrap_or_default();
        let reason = format!("{service} at {server} responded with {details}");
        if matches!(status.as_u16(), 408 | 425 | 429 | 500..) {
            return Err(HttpError::new(
                HttpErrorKind::Unknown,
                std::io::Error::other(reason),
            ));
        }
        let advice = "check the token, and that the role or account trusts this identity";
        return Err(HttpError::new(
            HttpErrorKind::Unknown,
            NoCredentials { advice, reason },
        ));
    }
    if refusal.is_about_existence() {
        let mut response = HttpResponse::new(HttpResponseBody::from(body.into_owned()));
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        return Ok(response);
    }
    tracing::debug!(server, %refusal, "the store refused a request");
    Err(HttpError::new(HttpErrorKind::Unknown, refusal))
}

fn silent(server: &str, waited: Duration, advice: &str) -> HttpError {
    let timeout = IdleTimeout {
        server: server.to_owned(),
        waited,
        advice: advice.to_owned(),
    };
    HttpError::new(HttpErrorKind::Timeout, timeout)
}

fn broken(server: &str, error: http_client::Error, advice: &str) -> HttpError {
    let kind = match error {
        http_client::Error::NotSent(_) => HttpErrorKind::Connect,
        http_client::Error::Lost(_) => HttpErrorKind::Interrupted,
    };
    let error = TransportError {
        server: server.to_owned(),
        error,
        advice: advice.to_owned(),
    };
    HttpError::new(kind, error)
}

// === impl CountingBody ===

impl<B: Body<Data = Bytes, Error = HttpError> + Unpin> Body for CountingBody<B> {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let this = &mut *self;
        let frame = Pin::new(&mut this.body).poll_frame(context);
        if let Some(Sender { server, idle_timer }) = &mut this.sender {
            if frame.is_ready() {
                idle_timer.reset();
            }
            while frame.is_pending()
                && let Poll::Ready(waited) = idle_timer.poll_tick(context)
            {
                if idle_timer.has_expired() {
                    return Poll::Ready(Some(Err(silent(server, waited, ""))));
                }
            }
        }

        if let Poll::Ready(Some(Ok(frame))) = &frame {
            let length = frame.data_ref().map_or(0, Bytes::len) as u64;
            this.moved.fetch_add(length, Ordering::Relaxed);
            (this.count)(&this.counters).fetch_add(length, Ordering::Relaxed);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

// === impl Counters ===

impl Counters {
    /// The keys that were left out of listings since the last call, because no request can address them.
    pub fn take_unusable_keys(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.unusable_keys.lock())
    }

    /// Where the store is, as messages name it.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// For how long the store has not responded to a pending request.
    #[must_use]
    pub fn silent_for(&self) -> Duration {
        Duration::from_millis(self.silent_ms.load(Ordering::Relaxed))
    }
}

impl TrafficSource for Counters {
    fn snapshot(&self) -> Vec<Traffic> {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        vec![Traffic {
            kind: TrafficKind::Upstream,
            name: "store".to_owned(),
            address: self.address.clone(),
            // The HTTP client does not report its number of connections.
            open: 0,
            connections: 0,
            bytes_in: read(&self.received),
            bytes_out: read(&self.sent),
            messages_in: read(&self.responses),
            messages_out: read(&self.requests),
            errors: read(&self.errors),
        }]
    }
}
