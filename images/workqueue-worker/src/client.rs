//! The queue of another process, over HTTP.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use http_client::Error;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tower::util::MapResponseLayer;

use crate::api::Tokens;
use crate::api::calls::sent;
use crate::blobs::{chunks, patiently};
use crate::broker::{UNAVAILABLE, Unavailable};
use crate::queue::{Reply, Request};
use crate::source::{Answer, Source};
use crate::traffic::QueueTraffic;

/// Longest time for a request. Workers may wait for an item for a shorter time.
const TIMEOUT: Duration = Duration::from_secs(90);
const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;
const CHUNK_BYTES: usize = 64 * 1024;

/// Sends requests to the queue at a URL.
#[derive(Clone)]
pub(crate) struct Client {
    http: reqwest::Client,
    url: Url,
    token: Option<management::Secret>,
    runtime: Handle,
    pub(crate) traffic: Arc<QueueTraffic>,
}

// === impl Client ===

impl Client {
    pub(crate) fn new(url: &str, tokens: &Tokens, runtime: Handle) -> Result<Self> {
        let traffic = Arc::new(QueueTraffic::default());
        let counted_traffic = Arc::clone(&traffic);
        let count_connection = MapResponseLayer::new(move |connection| {
            counted_traffic.connections.fetch_add(1, Relaxed);
            connection
        });
        let http = http_client::builder(&[url])
            .connect_timeout(Duration::from_secs(10))
            .connector_layer(count_connection);
        let http = http_client::build(http)?;
        let url: Url = url
            .parse()
            .context("invalid --url: expected a URL such as http://127.0.0.1:8650")?;
        ensure!(
            !url.cannot_be_a_base(),
            "invalid --url: expected a URL such as http://127.0.0.1:8650"
        );
        Ok(Self {
            http,
            url,
            token: tokens.best().cloned(),
            runtime,
            traffic,
        })
    }

    fn request(
        &self,
        method: Method,
        path: &[impl AsRef<str>],
        query: &[(String, String)],
    ) -> RequestBuilder {
        let mut url = self.url.clone();
        if let Ok(mut parts) = url.path_segments_mut() {
            // Ids and keys contain file names, so any character must be encoded.
            parts.pop_if_empty().extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let request = self.http.request(method, url);
        match &self.token {
            Some(token) => request.bearer_auth(token.expose()),
            None => request,
        }
    }

    /// Sends an HTTP request, and counts it.
    async fn execute(&self, request: RequestBuilder) -> reqwest::Result<Response> {
        let request = request.build()?;
        let traffic = &self.traffic;
        let body = request.body().and_then(reqwest::Body::as_bytes);
        let body_bytes = body.map_or(0, <[u8]>::len);

        let _waiting = traffic.begin();
        let answer = self.http.execute(request).await;
        let answer = answer.inspect_err(|_| {
            traffic.errors.fetch_add(1, Relaxed);
        })?;
        traffic.bytes.add_sent(body_bytes);
        traffic.answers.fetch_add(1, Relaxed);
        if answer.status().is_server_error() {
            traffic.errors.fetch_add(1, Relaxed);
        }
        if let Some(peer) = answer.remote_addr() {
            traffic.peer.get_or_init(|| peer);
        }
        Ok(answer)
    }

    /// The URL without its password.
    pub(crate) fn shown(&self) -> String {
        management::secret::redact_text(self.url.as_str())
    }

    /// Sends a request, and returns the answer.
    pub(crate) async fn ask(&self, request: Request) -> Result<Reply, Unavailable> {
        let without_usage = match &request {
            Request::Report(reports) if reports.iter().any(|report| report.usage.is_some()) => {
                let mut reports = reports.clone();
                reports.iter_mut().for_each(|report| report.usage = None);
                Some(Request::Report(reports))
            }
            _ => None,
        };
        let reply = self.ask_once(request).await?;
        match (reply, without_usage) {
            // The queue was replaced by an earlier version while the command was running.
            (Reply::Refused(reason), Some(request)) if reason.contains("`usage`") => {
                self.ask_once(request).await
            }
            (reply, _) => Ok(reply),
        }
    }

    async fn ask_once(&self, request: Request) -> Result<Reply, Unavailable> {
        let reply = self.call(request).await;
        reply.map_err(|error| self.unavailable(&error))
    }

    /// Adds the URL of the queue to an error of [`Client::call`].
    pub(crate) fn unavailable(&self, error: &Error) -> Unavailable {
        Unavailable(format!("{}: {error}", self.shown()))
    }

    /// Sends a request once. The error says whether the queue may have received it.
    pub(crate) async fn call(&self, request: Request) -> Result<Reply, Error> {
        let Some((method, path, value)) = sent(request) else {
            return Err(Error::Lost(
                "this request is only possible inside the process of the queue".to_owned(),
            ));
        };
        let asked = match method {
            "get" => self.request(Method::GET, &path, &pairs(&value)),
            _ if value.is_null() => self.request(Method::POST, &path, &[]),
            _ => self.request(Method::POST, &path, &[]).json(&value),
        };
        let answer = self.execute(asked.timeout(TIMEOUT)).await?;
        let status = answer.status();
        let body = http_client::body(answer, ANSWER_BYTES_MAX).await?;
        self.traffic.bytes.add_received(body.len());
        if status.is_success() {
            return serde_json::from_slice(&body).map_err(|error| Error::Lost(error.to_string()));
        }
        let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
        let detail = problem["detail"]
            .as_str()
            .unwrap_or(status.as_str())
            .to_owned();
        match status.is_client_error() {
            true => Ok(Reply::Refused(detail)),
            false => Err(Error::Lost(
                detail.trim_start_matches(UNAVAILABLE).to_owned(),
            )),
        }
    }

    /// Stores a file as a blob.
    pub(crate) async fn upload(&self, from: &Path, key: &str) -> Result<()> {
        patiently(async || {
            let file = tokio::fs::File::open(from).await?;
            // From the length, the queue chooses the size of parts for the object store.
            let length = file.metadata().await?.len();
            let body = reqwest::Body::wrap_stream(chunks(file.take(length)));
            let request = self.blob(Method::PUT, key);
            let request = request.header(CONTENT_LENGTH, length).body(body);
            let answer = self.execute(request).await;
            if answer.is_ok() {
                self.traffic.bytes.add_sent(usize::try_from(length)?);
            }
            match answer {
                // No other client uses this key, so an earlier try has succeeded and its answer was lost.
                Ok(answer) if answer.status() == StatusCode::CONFLICT => Ok(()),
                answer => well(answer).await.map(drop),
            }
        })
        .await
    }

    fn blob(&self, method: Method, key: &str) -> RequestBuilder {
        let path: Vec<&str> = ["v1", "blobs"].into_iter().chain(key.split('/')).collect();
        self.request(method, &path, &[])
    }

    /// Writes the content of a blob to `to`.
    pub(crate) async fn download(
        &self,
        key: &str,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<()> {
        let answer = self.execute(self.blob(Method::GET, key)).await;
        let mut answer = well(answer).await?;
        while let Some(chunk) = answer.chunk().await.map_err(away)? {
            self.traffic.bytes.add_received(chunk.len());
            to.write_all(&chunk).await?;
        }
        Ok(to.flush().await?)
    }
}

/// The fields of an object as parameters of a URL. A list becomes several parameters with the same name.
pub(crate) fn pairs(fields: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let mut pairs = Vec::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        match value {
            Value::Null => {}
            Value::Array(values) => {
                pairs.extend(values.iter().map(|value| (name.clone(), text(value))));
            }
            value => pairs.push((name.clone(), text(value))),
        }
    }
    pairs
}

async fn well(answer: reqwest::Result<Response>) -> Result<Response> {
    let answer = answer.map_err(away)?;
    let status = answer.status();
    if status.is_success() {
        return Ok(answer);
    }
    let body = http_client::body(answer, CHUNK_BYTES)
        .await
        .unwrap_or_default();
    let said = format!("it answered {status}: {}", String::from_utf8_lossy(&body));
    match status.is_server_error() {
        true => Err(Unavailable(said).into()),
        false => bail!("the queue refused to store or return a file: {said}"),
    }
}

fn away(error: reqwest::Error) -> Unavailable {
    Unavailable(Error::from(error).to_string())
}

impl Source for Client {
    fn send(&self, request: Request) -> Answer {
        let (answer, receiver) = oneshot::channel();
        let client = self.clone();
        self.runtime.spawn(async move {
            // The caller may have gone.
            let _ = answer.send(client.ask(request).await);
        });
        receiver
    }

    fn fetch(&self, key: &str, to: &Path) -> Result<()> {
        self.runtime.block_on(patiently(async || {
            let mut file = tokio::fs::File::create(to).await?;
            self.download(key, &mut file).await
        }))
    }

    fn store(&self, from: &Path, key: &str) -> Result<()> {
        self.runtime.block_on(self.upload(from, key))
    }
}
