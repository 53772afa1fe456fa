//! The flags of this image.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::trace::traces_url;

/// The flags of this image. The flags that all images have are defined in `management`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Address where clients send their requests
    #[arg(long, value_name = "ADDR", default_value = "0.0.0.0:8080")]
    pub(crate) listen: SocketAddr,
    /// PEM file with the certificate of this server, for clients that send their requests over TLS.
    /// Requests without TLS are then refused
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM file with the private key of the certificate in --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Maximum number of requests in progress, on all routes together. Further requests are refused
    /// with status 429, and no leaf is called for them
    #[arg(long, value_name = "N", default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) in_flight_max: u64,
    /// Maximum number of calls to leaves in progress, for all requests together. Further requests wait for a
    /// while, and are then refused with status 429 [default: 1536, or less if the container has little memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1 << 24))]
    pub(crate) calls_max: Option<u32>,
    /// Memory for the bodies of requests, and for reading, decompressing and merging the answers of leaves, for all
    /// requests together. Further requests wait for a while, and are then refused with status 429 [default: 256MiB,
    /// or less if the container has little memory]
    #[arg(long, value_name = "SIZE", value_parser = management::bytes::within(1 << 20..=u64::MAX))]
    pub(crate) answers_max: Option<u64>,
    /// URL of an OpenTelemetry collector that accepts OTLP over HTTP, such as http://127.0.0.1:4318. It gets a
    /// span for each request and for each call to a leaf
    #[arg(long, value_name = "URL", value_parser = collector)]
    pub(crate) otlp: Option<String>,
}

/// Checks the URL of an OTLP collector. An empty text is valid and means that there is no collector, as in
/// `SCATTER_GATHER_OTLP=""`.
fn collector(url: &str) -> Result<String, String> {
    if !url.is_empty() {
        traces_url(url)?;
    }
    Ok(url.to_owned())
}
