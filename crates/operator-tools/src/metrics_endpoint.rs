//! The state of the `/metrics` endpoint.

use std::sync::atomic::AtomicU64;

use http_server::LargeResponses;
use telemetry::metrics::ImageMetrics;

/// The metrics that no other part keeps, and the responses of `/metrics`.
#[derive(Default)]
pub struct MetricsEndpoint {
    /// The image's own metrics.
    pub of_image: ImageMetrics,
    pub(crate) requests: RequestCounts,
    /// Renders and sends the responses, with one entry for each format.
    pub(crate) responses: [LargeResponses; 2],
}

/// How many requests the probe listener and the admin listener have received.
#[derive(Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) probe: AtomicU64,
    pub(crate) admin: AtomicU64,
}
