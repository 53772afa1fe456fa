//! Creates the parts of the management interface, and gives each one the other parts that it uses.

use std::net::SocketAddr;
use std::sync::Arc;

use http_server::Access;
use http_server::token::Tokens;
use lifecycle::{Health, Lifecycle, Reloader, SignalActions, StateStore};
use operator_tools::api::{ApiParts, LogReaders};
use operator_tools::inspect::Inspector;
use operator_tools::replicate::Replicator;
use operator_tools::{ConfigEndpoint, NetworkEndpoint, ProcessInfo, WrappedProgram};
use telemetry::logging::Logging;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::{Builder, Role};

/// One reference to each part. Only the handle and the management thread have this list; no part does.
pub(super) struct Parts {
    /// The parts that the probe port and the admin port use too.
    pub(super) api: ApiParts,
    pub(super) logs: Logging,
    pub(super) signals: Arc<SignalActions>,
}

impl Parts {
    /// `started` is the time just before the runtime of the management thread was built.
    pub(super) fn new(
        builder: &Builder,
        probe_addr: SocketAddr,
        admin_addr: SocketAddr,
        tokens: Option<Tokens>,
        started: Instant,
    ) -> Self {
        let image = builder.image;
        let shared = &builder.shared;
        let logs = builder.logs.clone();
        let process = Arc::new(ProcessInfo {
            image,
            git: crate::commit::get(),
            probe_addr,
            admin_addr,
        });
        let access = Access {
            image: image.name,
            is_loopback: admin_addr.ip().is_loopback(),
            is_in_pod: shared.kubernetes,
            tokens,
        };

        let lifecycle = Arc::new(Lifecycle::new(
            image.name,
            shared.plan(),
            shared.kubernetes,
            started,
        ));
        let health = Arc::new(Health::new(Arc::clone(&lifecycle), builder.live_stall));
        let reloader = Arc::new(Reloader::new(
            Arc::clone(&health),
            builder.effective.clone(),
        ));
        let store = Arc::new(StateStore::new(image, shared.save_dir.clone()));

        let wrapped = Arc::new(WrappedProgram::default());
        let network = Arc::new(NetworkEndpoint::new(Arc::clone(&wrapped)));
        let inspector = Inspector::new(Arc::clone(&wrapped), builder.role != Role::Detached);
        let replicator = shared
            .replicate
            .clone()
            .map(|settings| Replicator::new(image, settings));

        Self {
            signals: Arc::new(SignalActions::new(Arc::clone(&lifecycle), logs.clone())),
            api: ApiParts {
                access: Arc::new(access),
                config: Arc::new(ConfigEndpoint::new(Arc::clone(&reloader))),
                facts: Arc::default(),
                health,
                image_calls: Arc::default(),
                inspector: Arc::new(inspector),
                lifecycle,
                logs: Arc::new(LogReaders::new(logs.clone())),
                metrics: Arc::default(),
                network,
                process,
                reloader,
                replicator: replicator.map(Arc::new),
                store,
                tasks: TaskTracker::new(),
                verdict: Arc::default(),
                wrapped,
            },
            logs,
        }
    }
}
