//! Reads inputs over HTTP, with one client for each and a limit on the size of a response.

use std::time::Duration;

use anyhow::Context;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use reqwest::{Client, RequestBuilder, Response, Url};

use crate::config::{Addressing, Remote, size};
use crate::memory::{Account, Usage};
use crate::scrape_failure::Failure;

/// The header with the timeout of a scraper.
pub(crate) const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
const USER_AGENT: &str = concat!("metrics-adapter/", env!("CARGO_PKG_VERSION"));
const REDIRECTS_MAX: usize = 10;
/// Maximum size of an error response that is searched for a reason.
const ERROR_BYTES_MAX: usize = 256 << 10;
/// Longest wait for a connection.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Maximum length of the reason in an error.
const ERROR_CHARS_MAX: usize = 200;

/// An HTTP endpoint that is scraped repeatedly.
#[derive(Debug)]
pub(crate) struct HttpSource {
    client: Client,
    remote: Remote,
    body_bytes_max: usize,
}

/// Where the memory of a response is counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BodyCost<'a> {
    pub(crate) account: &'a Account,
    /// Parsing the body needs this many times its length.
    pub(crate) growth: usize,
}

// === impl BodyCost ===

impl BodyCost<'_> {
    fn of(self, length: usize) -> Usage {
        Usage {
            kept: 0,
            transient: length * self.growth,
        }
    }
}

// === impl HttpSource ===

impl HttpSource {
    /// Nothing is connected yet.
    ///
    /// # Errors
    /// The client cannot be made.
    pub(crate) fn new(remote: &Remote, body_bytes_max: usize) -> anyhow::Result<Self> {
        let mut headers = HeaderMap::new();
        for (name, value) in &remote.headers {
            headers.insert(HeaderName::try_from(name)?, HeaderValue::try_from(value)?);
        }
        let mut builder = http_client::builder(&[&remote.url])
            .connect_timeout(CONNECT_MAX)
            .pool_max_idle_per_host(1)
            .user_agent(USER_AGENT)
            .default_headers(headers);
        if let Addressing::Replica(address) = remote.addressing
            && let Some(host) = Url::parse(&remote.url)?.domain()
        {
            // The URL keeps its name, which the header `Host` and the certificate need.
            builder = builder.resolve(host, address);
        }
        if let Some(tls) = &remote.tls {
            builder = builder.tls_backend_preconfigured(tls.as_ref().clone());
        }
        let client =
            http_client::build(builder).context("cannot set up the HTTP client of an input")?;
        Ok(Self {
            client,
            remote: remote.clone(),
            body_bytes_max,
        })
    }

    /// The document at the URL.
    ///
    /// # Errors
    /// The server does not respond, the status is not 200, or the body is too large.
    pub(crate) async fn get(&self, cost: BodyCost<'_>) -> Result<Vec<u8>, Failure> {
        self.send(self.client.get(&self.remote.url), cost).await
    }

    /// Posts a JSON document, and returns the body of the response.
    ///
    /// # Errors
    /// As [`HttpSource::get`].
    pub(crate) async fn post(&self, json: String, cost: BodyCost<'_>) -> Result<Vec<u8>, Failure> {
        let request = self.client.post(&self.remote.url).body(json);
        self.send(request.header("content-type", "application/json"), cost)
            .await
    }

    async fn send(&self, request: RequestBuilder, cost: BodyCost<'_>) -> Result<Vec<u8>, Failure> {
        let mut response = successful(self.begin(request).await?).await?;
        let announced = size(response.content_length().unwrap_or_default());
        self.expect_length(announced, cost).await?;

        let mut body = Vec::with_capacity(announced);
        while let Some(chunk) = response.chunk().await.map_err(http_client::Error::from)? {
            let length = body.len() + chunk.len();
            if let Err(failure) = self.expect_length(length, cost).await {
                drop(body);
                if failure.is_eviction() && !cost.account.is_optional() {
                    let length = length + self.count_rest(response).await;
                    cost.account.report_need(cost.of(length));
                }
                return Err(failure);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    /// Reads the rest of a body without keeping it, and returns its length.
    async fn count_rest(&self, mut response: Response) -> usize {
        let mut length = 0;
        while length < self.body_bytes_max
            && let Ok(Some(chunk)) = response.chunk().await
        {
            length += chunk.len();
        }
        length
    }

    async fn expect_length(&self, length: usize, cost: BodyCost<'_>) -> Result<(), Failure> {
        if length > self.body_bytes_max {
            return Err(Failure(format!(
                "the response is longer than {} bytes",
                self.body_bytes_max
            )));
        }
        Ok(cost.account.charge(cost.of(length)).await?)
    }

    /// Sends a GET request that announces a timeout, and returns as soon as the headers have arrived.
    pub(crate) async fn response(&self, timeout: Duration) -> Result<Response, Failure> {
        let mut request = self.client.get(&self.remote.url);
        let mut configured = self.remote.headers.iter();
        if !configured.any(|(name, _)| name.eq_ignore_ascii_case(TIMEOUT_HEADER)) {
            request = request.header(TIMEOUT_HEADER, timeout.as_secs_f64().to_string());
        }
        self.begin(request).await
    }

    /// Follows redirects, but never to another origin, which would get the credentials and headers.
    async fn begin(&self, request: RequestBuilder) -> Result<Response, Failure> {
        let request = match &self.remote.credentials {
            Some((name, password)) => request.basic_auth(name, Some(password.expose())),
            None => request,
        };
        let mut request = request.build().map_err(http_client::Error::from)?;
        for _ in 0..=REDIRECTS_MAX {
            let copy = request.try_clone().expect("the body is in memory");
            let response = self
                .client
                .execute(copy)
                .await
                .map_err(http_client::Error::from)?;
            let Some(target) = redirect_target(&response, request.method()) else {
                return Ok(response);
            };
            if target.origin() != request.url().origin() {
                return Err(Failure(format!(
                    "the server responded with status {} to another origin, {:.ERROR_CHARS_MAX$}; if you trust it, put it into `url`",
                    response.status(),
                    target.origin().ascii_serialization()
                )));
            }
            *request.url_mut() = target;
        }
        Err(Failure(format!(
            "the server redirects more than {REDIRECTS_MAX} times; put the final address into `url`"
        )))
    }
}

/// The URL at which the server asks to repeat a request unchanged.
fn redirect_target(response: &Response, method: &Method) -> Option<Url> {
    match response.status().as_u16() {
        307 | 308 => {}
        301..=303 if method == Method::GET => {}
        _ => return None,
    }
    let location = response.headers().get(header::LOCATION)?;
    response
        .url()
        .join(str::from_utf8(location.as_bytes()).ok()?)
        .ok()
}

/// Turns any status but 200 into an error.
pub(crate) async fn successful(response: Response) -> Result<Response, Failure> {
    let status = response.status();
    if status == 200 {
        return Ok(response);
    }
    let body = http_client::body(response, ERROR_BYTES_MAX)
        .await
        .unwrap_or_default();
    let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let error = body["error"].as_str().unwrap_or_default();
    let detail: String = error.chars().take(ERROR_CHARS_MAX).collect();
    let colon = if detail.is_empty() { "" } else { ": " };
    Err(Failure(format!(
        "the server responded with status {status}{colon}{detail}"
    )))
}
