//! Reads the `/metrics` endpoint of another program.

use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::sync::{Arc, LazyLock};

use axum::http::{HeaderMap, StatusCode, header};
use exposition::source::{Options, Source};
use flate2::read::MultiGzDecoder;

use crate::config::{PullLimits, Remote, size};
use crate::http_source::HttpSource;
use crate::scrape::{Failure, Scraped, blocking};

/// The family that says whether each input's scrape has succeeded.
pub(crate) const UP: &str = "metrics_adapter_input_up";
/// Protobuf is not requested, so sources send no native histograms.
const ACCEPT: &str = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8,\
    text/plain;version=1.0.0;escaping=allow-utf-8;q=0.6,text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
/// Such a page takes some 30 ms to parse. On further threads, each would keep an arena of the allocator.
const INLINE_BYTES_MAX: usize = 4 << 20;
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
    labels: Vec<(String, String)>,
    limits: PullLimits,
    is_sidecar: bool,
}

impl Prometheus {
    pub(crate) fn new(
        remote: &Remote,
        labels: &[(String, String)],
        is_sidecar: bool,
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
            labels: labels.to_vec(),
            limits,
            is_sidecar,
        })
    }

    pub(crate) async fn scrape(self: &Arc<Self>) -> Result<Scraped, Failure> {
        let response = self.http.response().await?;
        match response.status() {
            StatusCode::UNAUTHORIZED if self.is_sidecar => return Ok(Scraped::default()),
            StatusCode::LOOP_DETECTED => {
                return Err(Failure(
                    "the URL leads to this metrics-adapter itself".to_owned(),
                ));
            }
            _ => {}
        }
        let headers = response.headers().clone();
        let body = self.http.body(response).await?;
        let page =
            if body.len() <= INLINE_BYTES_MAX && !headers.contains_key(header::CONTENT_ENCODING) {
                self.parse(&headers, body)?
            } else {
                let input = Arc::clone(self);
                blocking(move || input.parse(&headers, body)).await??
            };
        Ok(Scraped {
            page: Some(Arc::new(page)),
            ..Scraped::default()
        })
    }

    fn parse(&self, headers: &HeaderMap, body: Vec<u8>) -> Result<Source, Failure> {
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
            "gzip" | "x-gzip" => self.decompress(&body)?,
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
            labels: &self.labels,
            series_max: size(self.limits.pulled_series_max),
        };
        let mut page = Source::parse(&text, options)
            .map_err(|error| Failure(format!("{error} (Content-Type: {content_type:.40})")))?;
        if self.is_sidecar {
            // The merged page has these series with their own label `input`, which the alerts need.
            page.remove(UP);
        }
        Ok(page)
    }

    fn decompress(&self, body: &[u8]) -> Result<Vec<u8>, Failure> {
        let bytes_max = self.limits.body_bytes_max;
        let mut text = Vec::new();
        MultiGzDecoder::new(body)
            .take(bytes_max + 1)
            .read_to_end(&mut text)
            .map_err(|error| Failure(format!("the page cannot be decompressed: {error}")))?;
        if text.len() as u64 > bytes_max {
            return Err(Failure(format!(
                "the decompressed page is longer than {bytes_max} bytes"
            )));
        }
        Ok(text)
    }
}
