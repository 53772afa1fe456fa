//! Uploads and downloads blobs.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, bail};
use http_client::Error;
use queue::ask;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::limits::TIMEOUT;
use super::routes::Route;
use super::{Client, failover};
use crate::protocol::blobs::{BlobExists, BlobKeys, MissingBlob};
use crate::protocol::reply::{Outage, REJECTED_CREDENTIALS_CODE, Unavailable};
use crate::storage::blobs::{chunks, with_retries};

/// How much of an error response is read.
const ERROR_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of keys in one request.
const KEYS_MAX: usize = 10_000;

impl Client {
    /// Stores a file as a blob.
    pub(crate) async fn upload(&self, from: &Path, key: &str) -> Result<()> {
        let open = async || {
            let file = tokio::fs::File::open(from).await?;
            let length = file.metadata().await?.len();
            let body = reqwest::Body::wrap_stream(chunks(file.take(length)));
            Ok((length, body))
        };
        self.upload_from(open, key).await
    }

    /// Stores a blob. `open` returns its length and its content, for each try. If the key is taken, the error is
    /// [`BlobExists`].
    pub(crate) async fn upload_from(
        &self,
        open: impl AsyncFn() -> Result<(u64, reqwest::Body)>,
        key: &str,
    ) -> Result<()> {
        with_retries(async || {
            let route = self.routes.current();
            self.transfer(&route, self.put(&route, &open, key)).await
        })
        .await
    }

    async fn put(
        &self,
        route: &Route,
        open: &impl AsyncFn() -> Result<(u64, reqwest::Body)>,
        key: &str,
    ) -> Result<()> {
        let response = loop {
            let (length, body) = open().await?;
            // From the length, the queue chooses the size of parts for the object store.
            let request = self
                .blob(route, Method::PUT, key)
                .header(CONTENT_LENGTH, length);
            let response = self.execute(request.body(body)).await;
            if response.is_ok() {
                self.traffic.bytes.add_sent(usize::try_from(length)?);
            }
            // The queue reads nothing of an upload that waits for memory. That wait uses up no try.
            let has_waited = response.as_ref().is_err_and(is_send_timeout)
                && self.call_at(route, ask::Pipeline.into()).await.is_ok();
            if !has_waited {
                break response;
            }
        };
        match response {
            Ok(response) if response.status() == StatusCode::CONFLICT => {
                bail!(BlobExists(key.to_owned()))
            }
            response => ensure_success(response).await.map(drop),
        }
    }

    fn blob(&self, route: &Route, method: Method, key: &str) -> RequestBuilder {
        let path: Vec<&str> = ["v1", "blobs"].into_iter().chain(key.split('/')).collect();
        self.request(route, method, &path, &[])
    }

    /// Writes the content of a blob to `to`.
    pub(crate) async fn download(
        &self,
        key: &str,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<()> {
        let route = self.routes.current();
        let download = async {
            let response = self.execute(self.blob(&route, Method::GET, key)).await;
            if response
                .as_ref()
                .is_ok_and(|it| it.status() == StatusCode::NOT_FOUND)
            {
                bail!(MissingBlob(key.to_owned()));
            }
            let mut response = ensure_success(response).await?;
            while let Some(chunk) = response.chunk().await.map_err(connection_error)? {
                self.traffic.bytes.add_received(chunk.len());
                to.write_all(&chunk).await?;
            }
            Ok(to.flush().await?)
        };
        self.transfer(&route, download).await
    }

    /// Returns the keys whose blobs the queue reports as missing. If a request fails, the unchecked blobs count as
    /// present, so that resubmitting known files works during an outage of the store.
    pub(crate) async fn missing_blobs(&self, keys: &[&str]) -> BTreeSet<String> {
        let mut missing = BTreeSet::new();
        for batch in keys.chunks(KEYS_MAX) {
            let keys = batch.iter().map(|&key| key.to_owned()).collect();
            let route = self.routes.current();
            let request = self.request(&route, Method::POST, &["v1", "missing-blobs"], &[]);
            let query = async {
                let response = self
                    .execute(request.json(&BlobKeys { keys }).timeout(TIMEOUT))
                    .await;
                let body: BlobKeys = ensure_success(response).await?.json().await?;
                missing.extend(body.keys);
                Ok(())
            };
            if self.transfer(&route, query).await.is_err() {
                break;
            }
        }
        missing
    }

    /// Uploads or downloads a blob. If the address fails, the next try uses another one.
    async fn transfer(
        &self,
        route: &Arc<Route>,
        transfer: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let result = match self.unless_hanging(route, transfer).await {
            Ok(result) => result,
            Err(error) => Err(Unavailable::new(failover::describe(route, &error)).into()),
        };
        if result.as_ref().is_err_and(anyhow::Error::is::<Unavailable>) {
            self.leave(route);
        }
        result
    }
}

async fn ensure_success(response: reqwest::Result<Response>) -> Result<Response> {
    let response = response.map_err(connection_error)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let body = http_client::body(response, ERROR_BYTES_MAX)
        .await
        .unwrap_or_default();
    let reason = format!(
        "it responded with status {status}: {}",
        String::from_utf8_lossy(&body)
    );
    // The token was accepted for the request that has led here, so it is being replaced.
    match status.is_server_error() || status == StatusCode::UNAUTHORIZED {
        true if are_credentials_rejected(&body) => {
            let outage = Outage::RejectedCredentials;
            Err(Unavailable { reason, outage }.into())
        }
        true => Err(Unavailable::new(reason).into()),
        false => bail!("the queue refused to store or return a file: {reason}"),
    }
}

/// Whether the body of an error response says that the blob store rejects the queue's credentials.
fn are_credentials_rejected(body: &[u8]) -> bool {
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    problem["code"] == REJECTED_CREDENTIALS_CODE
}

fn connection_error(error: reqwest::Error) -> Unavailable {
    Unavailable::new(Error::from(error).to_string())
}

/// Whether the kernel has closed a connection, because the other side took no data for a long time.
fn is_send_timeout(error: &reqwest::Error) -> bool {
    let mut causes =
        anyhow::Chain::new(error).filter_map(|cause| cause.downcast_ref::<io::Error>());
    !error.is_connect() && causes.any(|cause| cause.kind() == io::ErrorKind::TimedOut)
}
