//! Creates the parts of the management interface, and gives each one the other parts that it uses.

use std::net::SocketAddr;
use std::sync::Arc;

use http_server::Access;
use http_server::token::Tokens;
use lifecycle::{Health, Lifecycle, Reloader, SignalActions, StateStore, Watchdog};
use operator_tools::api::{ApiParts, ImageCalls, LogReaders};
use operator_tools::inspect::Inspector;
use operator_tools::replicate::Replicator;
use operator_tools::{
    ConfigPage, FactSources, MetricSources, MetricsPage, NetworkPage, ProcessInfo, WrappedProgram,
};
use telemetry::logging::Logging;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::{Builder, Role};

/// One reference to each part. Only the handle and the management thread have this list; no part does.
pub(super) struct Parts {
    pub(super) access: Arc<Access>,
    pub(super) config: Arc<ConfigPage>,
    pub(super) facts: Arc<FactSources>,
    pub(super) health: Arc<Health>,
    pub(super) image_calls: Arc<ImageCalls>,
    pub(super) inspector: Arc<Inspector>,
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) logs: Logging,
    pub(super) metrics: Arc<MetricsPage>,
    pub(super) network: Arc<NetworkPage>,
    pub(super) process: Arc<ProcessInfo>,
    pub(super) reloader: Arc<Reloader>,
    pub(super) replicator: Option<Arc<Replicator>>,
    pub(super) signals: Arc<SignalActions>,
    pub(super) store: Arc<StateStore>,
    pub(super) tasks: TaskTracker,
    pub(super) watchdog: Arc<Watchdog>,
    pub(super) wrapped: Arc<WrappedProgram>,
}

impl Parts {
    /// `started` is the time just before the runtime of the management thread was built.
    pub(super) fn new(
        builder: Builder,
        probe_addr: SocketAddr,
        admin_addr: SocketAddr,
        tokens: Option<Tokens>,
        started: Instant,
    ) -> Self {
        let Builder {
            image,
            shared,
            logs,
            effective,
            live_stall,
            role,
            ..
        } = builder;
        let process = Arc::new(ProcessInfo {
            image,
            git: option_env!("BUILD_GIT_COMMIT").unwrap_or("unknown"),
            probe_addr,
            admin_addr,
        });
        let access = Access {
            image: image.name,
            is_loopback: admin_addr.ip().is_loopback(),
            tokens,
        };

        let lifecycle = Arc::new(Lifecycle::new(
            image.name,
            shared.plan(),
            shared.kubernetes,
            started,
        ));
        let health = Arc::new(Health::new(Arc::clone(&lifecycle), live_stall));
        let reloader = Arc::new(Reloader::new(Arc::clone(&health), effective));
        let store = Arc::new(StateStore::new(image, shared.save_dir));

        let wrapped = Arc::new(WrappedProgram::default());
        let network = Arc::new(NetworkPage::new(Arc::clone(&wrapped)));
        let inspector = Inspector::new(Arc::clone(&wrapped), role != Role::Detached);
        let replicator = shared
            .replicate
            .map(|settings| Replicator::new(image, settings));
        let metrics = MetricsPage::new(MetricSources {
            process: Arc::clone(&process),
            lifecycle: Arc::clone(&lifecycle),
            health: Arc::clone(&health),
            reloader: Arc::clone(&reloader),
            logs: logs.clone(),
            store: Arc::clone(&store),
            network: Arc::clone(&network),
            wrapped: Arc::clone(&wrapped),
        });

        Self {
            access: Arc::new(access),
            config: Arc::new(ConfigPage::new(Arc::clone(&reloader))),
            facts: Arc::default(),
            image_calls: Arc::default(),
            inspector: Arc::new(inspector),
            metrics: Arc::new(metrics),
            replicator: replicator.map(Arc::new),
            signals: Arc::new(SignalActions::new(Arc::clone(&lifecycle), logs.clone())),
            tasks: TaskTracker::new(),
            watchdog: Arc::new(Watchdog::new(Arc::clone(&health))),
            health,
            lifecycle,
            logs,
            network,
            process,
            reloader,
            store,
            wrapped,
        }
    }

    /// The parts that the probe port and the admin port use.
    pub(super) fn for_api(&self) -> ApiParts {
        ApiParts {
            access: Arc::clone(&self.access),
            config: Arc::clone(&self.config),
            facts: Arc::clone(&self.facts),
            health: Arc::clone(&self.health),
            image_calls: Arc::clone(&self.image_calls),
            inspector: Arc::clone(&self.inspector),
            lifecycle: Arc::clone(&self.lifecycle),
            logs: Arc::new(LogReaders::new(self.logs.clone())),
            metrics: Arc::clone(&self.metrics),
            network: Arc::clone(&self.network),
            process: Arc::clone(&self.process),
            replicator: self.replicator.clone(),
            store: Arc::clone(&self.store),
            tasks: self.tasks.clone(),
        }
    }
}
