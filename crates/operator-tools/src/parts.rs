//! The parts of the process that the endpoints use. Each handler names those that it needs.

use std::sync::Arc;

use axum::extract::FromRef;
use http_server::Access;
use lifecycle::{Health, Lifecycle, Reloader, StateStore};
use tokio_util::task::TaskTracker;

use crate::config_endpoint::ConfigEndpoint;
use crate::fact_sources::FactSources;
use crate::image_calls::ImageCalls;
use crate::inspect::Inspector;
use crate::last_verdict::LastVerdict;
use crate::log_readers::LogReaders;
use crate::metrics_endpoint::MetricsEndpoint;
use crate::network_endpoint::NetworkEndpoint;
use crate::process_info::ProcessInfo;
use crate::replicate::Replicator;
use crate::wrapped::WrappedProgram;

/// The state of the routers: one reference to each part.
#[derive(Clone)]
#[expect(
    missing_docs,
    reason = "each field is the part that its type describes"
)]
pub struct ApiParts {
    pub access: Arc<Access>,
    pub config: Arc<ConfigEndpoint>,
    pub facts: Arc<FactSources>,
    pub health: Arc<Health>,
    pub image_calls: Arc<ImageCalls>,
    pub inspector: Arc<Inspector>,
    pub lifecycle: Arc<Lifecycle>,
    pub logs: Arc<LogReaders>,
    pub metrics: Arc<MetricsEndpoint>,
    pub network: Arc<NetworkEndpoint>,
    pub process: Arc<ProcessInfo>,
    pub reloader: Arc<Reloader>,
    /// `None` unless `--replicate` is set.
    pub replicator: Option<Arc<Replicator>>,
    pub store: Arc<StateStore>,
    /// Runs the work that continues when its client disconnects.
    pub tasks: TaskTracker,
    pub verdict: Arc<LastVerdict>,
    pub wrapped: Arc<WrappedProgram>,
}

/// The extractor that gives a handler one part.
pub(crate) type Part<T> = axum::extract::State<Arc<T>>;

/// Lets handlers extract these fields by their types.
macro_rules! extractable {
    ($($field:ident: $part:ty,)*) => {$(
        impl FromRef<ApiParts> for $part {
            fn from_ref(parts: &ApiParts) -> Self {
                parts.$field.clone()
            }
        }
    )*};
}

extractable! {
    access: Arc<Access>,
    config: Arc<ConfigEndpoint>,
    health: Arc<Health>,
    image_calls: Arc<ImageCalls>,
    inspector: Arc<Inspector>,
    lifecycle: Arc<Lifecycle>,
    logs: Arc<LogReaders>,
    network: Arc<NetworkEndpoint>,
    replicator: Option<Arc<Replicator>>,
    store: Arc<StateStore>,
    tasks: TaskTracker,
}
