//! Reads inputs over HTTP, with one client for each and a limit on the size of a response.

use std::time::Duration;

use anyhow::Context;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, RequestBuilder, Response};

use crate::config::Remote;
use crate::scrape::Failure;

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
            .default_headers(headers);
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
    pub(crate) async fn get(&self) -> Result<Vec<u8>, Failure> {
        self.send(self.client.get(&self.remote.url)).await
    }

    /// Posts a JSON document, and returns the body of the response.
    ///
    /// # Errors
    /// As [`HttpSource::get`].
    pub(crate) async fn post(&self, json: String) -> Result<Vec<u8>, Failure> {
        let request = self.client.post(&self.remote.url).body(json);
        self.send(request.header("content-type", "application/json"))
            .await
    }

    async fn send(&self, request: RequestBuilder) -> Result<Vec<u8>, Failure> {
        self.body(self.begin(request).await?).await
    }

    /// Sends a GET request, and returns as soon as the headers have arrived.
    pub(crate) async fn response(&self) -> Result<Response, Failure> {
        self.begin(self.client.get(&self.remote.url)).await
    }

    async fn begin(&self, request: RequestBuilder) -> Result<Response, Failure> {
        let request = match &self.remote.credentials {
            Some((name, password)) => request.basic_auth(name, Some(password.expose())),
            None => request,
        };
        Ok(request.send().await.map_err(http_client::Error::from)?)
    }

    /// Reads the body of a response with status 200.
    pub(crate) async fn body(&self, response: Response) -> Result<Vec<u8>, Failure> {
        let status = response.status();
        let body = http_client::body(response, self.body_bytes_max).await;
        if status == 200 {
            return Ok(body?);
        }
        let body = body.unwrap_or_default();
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let error = body["error"].as_str().unwrap_or_default();
        let detail: String = error.chars().take(ERROR_CHARS_MAX).collect();
        let colon = if detail.is_empty() { "" } else { ": " };
        Err(Failure(format!(
            "the server responded with status {status}{colon}{detail}"
        )))
    }
}
