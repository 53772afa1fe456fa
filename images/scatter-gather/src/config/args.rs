//! The flags of this image.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use management::duration;
use management::settings::listen_address;

use crate::trace::traces_url;

/// The flags of this image. The flags that all images have are defined in `management`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// One URL for each shard, in place of a file. Each request goes to all of them
    #[arg(value_name = "URL")]
    pub(crate) urls: Vec<String>,
    /// Merger for URL arguments: concat, object, first, raw, or settings such as '{topk: {by: /score, n: 10}}'
    #[arg(long, value_name = "MERGER", default_value = "concat")]
    pub(crate) merge: String,
    /// Whether the CSV or TSV of URL arguments begins with a header row
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) table_header: Option<bool>,
    /// Deadline for each request to URL arguments
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// Replaces the default of --listen for URL arguments. The image cannot set --listen itself, because a variable
    /// would override that key of a user's file.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8080", value_parser = listen_address::parse, hide = true)]
    pub(crate) listen_without_file: SocketAddr,
    /// Address to listen on for client requests. :PORT serves both IPv4 and IPv6. With URL arguments and outside the
    /// image, the default is 127.0.0.1:8080
    #[arg(long, value_name = "ADDR", default_value = "[::]:8080", value_parser = listen_address::parse)]
    pub(crate) listen: SocketAddr,
    /// PEM certificate for serving clients over TLS. Plaintext requests are then rejected
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM private key for --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Maximum number of concurrent client requests. Excess requests get status 429 immediately
    #[arg(long, value_name = "N", default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) in_flight_max: u64,
    /// Maximum number of concurrent leaf requests. Excess client requests are queued briefly, then get status 429
    /// [default: 1536, or less in a container with little memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1 << 24))]
    pub(crate) calls_max: Option<u32>,
    /// Memory budget for request bodies, leaf responses and merging. Requests that do not fit are queued briefly, then
    /// get status 429 [default: 256MiB, or less in a container with little memory]
    #[arg(long, value_name = "SIZE", value_parser = management::bytes::within(1 << 20..=u64::MAX))]
    pub(crate) answers_max: Option<u64>,
    /// URL of an OpenTelemetry collector (OTLP over HTTP), such as http://127.0.0.1:4318. Each client request and leaf
    /// request is exported as a span
    #[arg(long, value_name = "URL", value_parser = collector)]
    pub(crate) otlp: Option<String>,
}

/// Checks the URL of an OTLP collector. An empty text is valid and means that there is no collector, as in
/// `SCATTER_GATHER_OTLP=""`.
fn collector(url: &str) -> anyhow::Result<String> {
    if !url.is_empty() {
        traces_url(url)?;
    }
    Ok(url.to_owned())
}
