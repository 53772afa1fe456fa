//! Reads the `/metrics` endpoint of another program.

use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, header};
use exposition::source::{Options, Reader};
use flate2::read::MultiGzDecoder;
use reqwest::Response;
use tokio::task::yield_now;

use crate::config::{PullLimits, PulledConfig, Remote, size};
use crate::http_source::{HttpSource, successful};
use crate::memory::{BUDGET, Slot, Turn};
use crate::scrape::Scraped;
use crate::scrape_failure::Failure;

/// The family that says whether each input's scrape has succeeded.
pub(crate) const UP: &str = "metrics_adapter_input_up";
/// Protobuf is not requested, so sources send no native histograms.
const ACCEPT: &str = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8,\
    text/plain;version=1.0.0;escaping=allow-utf-8;q=0.6,text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
/// Bytes that are decompressed before other tasks have a turn.
const SLICE_BYTES: u64 = 256 << 10;
/// A connection keeps a read buffer of up to this size.
const CONNECTION_BYTES_MAX: usize = 512 << 10;
/// With this header, the process recognises its own requests under any address.
const SENDER: &str = "x-metrics-adapter";
static OWN_ID: LazyLock<String> =
    LazyLock::new(|| format!("{:016x}", RandomState::new().hash_one(())));

pub(crate) fn is_own_request(headers: &HeaderMap) -> bool {
    headers.get(SENDER).is_some_and(|id| id == OWN_ID.as_str())
}

#[derive(Debug)]
pub(crate) struct Prometheus {
    http: HttpSource,
    config: PulledConfig,
    limits: PullLimits,
}

impl Prometheus {
    pub(crate) fn new(
        remote: &Remote,
        config: &PulledConfig,
        limits: PullLimits,
    ) -> anyhow::Result<Self> {
        let mut remote = remote.clone();
        // A later header of the user replaces this one.
        remote
            .headers
            .insert(0, ("accept".to_owned(), ACCEPT.to_owned()));
        remote.headers.push((SENDER.to_owned(), OWN_ID.clone()));
        Ok(Self {
            http: HttpSource::new(&remote, size(limits.body_bytes_max))?,
            config: config.clone(),
            limits,
        })
    }

    pub(crate) async fn scrape(&self, timeout: Duration) -> Result<Scraped, Failure> {
        let response = self.http.response(timeout).await?;
        match response.status() {
            StatusCode::UNAUTHORIZED if self.config.kind.is_sidecar() => {
                return Ok(Scraped::default());
            }
            StatusCode::LOOP_DETECTED => {
                return Err(Failure(
                    "the URL leads to this metrics-adapter itself".to_owned(),
                ));
            }
            _ => {}
        }
        let headers = response.headers().clone();
        let slot = BUDGET.slot(&self.config.title());
        self.receive(successful(response).await?, &slot).await?;
        self.parse(&headers, &slot).await?;
        Ok(Scraped {
            page: Some(slot),
            ..Scraped::default()
        })
    }

    async fn receive(&self, mut response: Response, slot: &Slot) -> Result<(), Failure> {
        let announced = size(response.content_length().unwrap_or_default());
        self.expect_length(announced, "response", slot)?;
        BUDGET.make_room().await;
        slot.with(|it| it.body.reserve_exact(announced))?;

        let mut length = 0;
        while let Some(chunk) = response.chunk().await.map_err(http_client::Error::from)? {
            length += chunk.len();
            self.expect_length(length, "response", slot)?;
            BUDGET.make_room().await;
            slot.with(|it| it.body.extend_from_slice(&chunk))?;
        }
        Ok(())
    }

    fn expect_length(&self, length: usize, what: &str, slot: &Slot) -> Result<(), Failure> {
        let bytes_max = self.limits.body_bytes_max;
        if length > size(bytes_max) {
            return Err(Failure(format!(
                "the {what} is longer than {bytes_max} bytes; raise --body-bytes-max"
            )));
        }
        Ok(slot.with(|it| it.expect_length(length))?)
    }

    /// Works in slices on this thread, because each further thread would keep an arena of the allocator.
    async fn parse(&self, headers: &HeaderMap, slot: &Slot) -> Result<(), Failure> {
        let turn = BUDGET.turn().await;
        let body = slot.with(|it| std::mem::take(&mut it.body))?;
        let value = |name| {
            headers
                .get(name)
                .and_then(|it| it.to_str().ok())
                .unwrap_or_default()
                .to_ascii_lowercase()
        };
        let has_known_length = headers.contains_key(header::CONTENT_LENGTH)
            || headers.contains_key(header::TRANSFER_ENCODING);
        let content_type = value(header::CONTENT_TYPE);
        let is_open_metrics = content_type.starts_with("application/openmetrics-text");

        let body = match value(header::CONTENT_ENCODING).as_str() {
            "gzip" | "x-gzip" => self.decompress(body, slot, &turn).await?,
            "" | "identity"
                if has_known_length
                    || is_open_metrics
                    || body.last().is_none_or(|last| *last == b'\n') =>
            {
                body
            }
            "" | "identity" => {
                return Err(Failure(
                    "the page is cut short: the connection closed in the middle of a line"
                        .to_owned(),
                ));
            }
            other => {
                return Err(Failure(format!(
                    "the page has the encoding {other:.20}, expected gzip or none"
                )));
            }
        };
        let text = String::from_utf8(body)
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
        let options = Options {
            is_open_metrics,
            labels: &self.config.labels,
            is_replica: self.config.replica().is_some(),
            series_max: size(self.limits.pulled_series_max),
        };
        let invalid = |error| Failure(format!("{error} (Content-Type: {content_type:.40})"));
        let mut reader = Reader::new(&text, options).map_err(invalid)?;
        slot.with(|it| it.body_bytes = text.len())?;
        while reader.step().map_err(invalid)? {
            slot.with(|it| it.page_bytes = reader.memory_bytes())?;
            turn.make_room();
            yield_now().await;
        }

        slot.with(|it| it.writing_bytes = reader.writing_bytes())?;
        let mut page = reader.finish();
        if self.config.kind.is_sidecar() {
            // The merged page has these series with their own label `input`, which the alerts need.
            page.remove(UP);
        }
        Ok(slot.with(|it| {
            it.page = Arc::new(page);
            it.body_bytes = it.length.min(CONNECTION_BYTES_MAX);
        })?)
    }

    async fn decompress(
        &self,
        body: Vec<u8>,
        slot: &Slot,
        turn: &Turn<'_>,
    ) -> Result<Vec<u8>, Failure> {
        let mut decoder = MultiGzDecoder::new(&body[..]);
        let mut text = Vec::new();
        loop {
            let length = (&mut decoder)
                .take(SLICE_BYTES)
                .read_to_end(&mut text)
                .map_err(|error| Failure(format!("the page cannot be decompressed: {error}")))?;
            if length == 0 {
                return Ok(text);
            }
            self.expect_length(text.len(), "decompressed page", slot)?;
            turn.make_room();
            yield_now().await;
        }
    }
}
