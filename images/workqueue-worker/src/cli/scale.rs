//! Starts and stops workers as the queue needs them, for the command `scale`.
//!
//! `policy` decides on the number, and the crate `replicas` changes it. A worker is stopped with `SIGTERM`, after which
//! it finishes its items or returns them to the queue, so no attempt is lost.

mod failed_starts;
mod policy;

use std::time::Instant;

use anyhow::{Result, bail};
use queue::{ScaleQuery, ask};
use replicas::{ApiServer, Copies, CopyRules, Kind, Workload};
use tracing::info;

use self::failed_starts::FailedStarts;
use self::policy::Policy;
use crate::IMAGE;
use crate::client::Client;
use crate::config::ScaleArgs;
use crate::protocol::reply::AskError;

const LOG_TARGET: &str = "workqueue_worker::scale";

/// Keeps the number of workers at what the queue needs.
pub(crate) struct Scaler {
    queue: Client,
    query: ScaleQuery,
    policy: Policy,
    workers: Workers,
    failed_starts: FailedStarts,
}

enum Workers {
    Docker(Box<Copies>),
    Kubernetes(Workload),
}

// === impl Scaler ===

impl Scaler {
    pub(crate) fn new(config: &ScaleArgs, queue: Client) -> Result<Self> {
        let workers = if let Some((namespace, name)) = &config.deployment {
            management::needs_restart_on_change(&config.service_account.join("ca.crt"));
            let server = ApiServer {
                url: config.kubernetes_url.clone(),
                service_account: config.service_account.clone(),
            };
            let workload = Workload::new(&server, namespace.as_deref(), Kind::Deployment, name)?;
            Workers::Kubernetes(workload)
        } else {
            // The command line requires either --deployment or --container.
            let container = config.container.as_deref().unwrap_or_default();
            let copies = Copies::new(container, &config.docker_socket, copy_rules())?;
            Workers::Docker(Box::new(copies))
        };
        Ok(Self {
            queue,
            query: ScaleQuery {
                stage: config.stage.clone(),
                slots: config.slots,
            },
            policy: Policy::new(config.min..=config.max, config.down_after),
            workers,
            failed_starts: FailedStarts::default(),
        })
    }

    /// Polls the queue once, and changes the number of workers if that is necessary.
    ///
    /// # Errors
    /// The queue or the platform does not respond, and no worker is stopped then. Or new workers do not run.
    pub(crate) async fn adjust(&mut self) -> Result<()> {
        let needed = self.needed_workers().await;
        let current = match &mut self.workers {
            Workers::Docker(copies) => copies.count().await?,
            Workers::Kubernetes(deployment) => deployment.replicas().await?,
        };
        let now = Instant::now();
        let mut target = self
            .policy
            .decide(needed.as_ref().ok().copied(), current, now);

        let mut has_outdated = false;
        let mut unhealthy = None;
        if let Workers::Docker(copies) = &mut self.workers {
            if let Some(failure) = copies.take_failed_start() {
                self.failed_starts.add(failure, now);
            } else if target <= current && !copies.has_starting() {
                self.failed_starts = FailedStarts::default();
            }
            has_outdated = copies.has_outdated();
            unhealthy = copies.unhealthy();
        }
        if self.failed_starts.is_pausing(now) {
            target = target.min(current);
        }

        if target != current || has_outdated {
            let reached = match &mut self.workers {
                Workers::Docker(copies) => copies.set_count(target).await?,
                Workers::Kubernetes(deployment) => {
                    deployment.set_replicas(target).await?;
                    target
                }
            };
            if reached != current {
                info!(
                    target: LOG_TARGET,
                    from = current,
                    to = reached,
                    "changed the number of workers"
                );
            }
        }
        needed?;
        if let Some(error) = self.failed_starts.error() {
            bail!(error);
        }
        if let Some(name) = unhealthy {
            bail!("the health check of the copy {name} fails; `docker logs {name}` may say why");
        }
        Ok(())
    }

    async fn needed_workers(&self) -> Result<u64> {
        match self.queue.ask(ask::Scale(self.query.clone())).await {
            Ok(scale) => Ok(scale.desired),
            Err(AskError::Refused(reason)) => {
                bail!("the queue refused to count its items: {reason}")
            }
            Err(AskError::Unexpected) => bail!(
                "the queue sent an unexpected response when asked to count its items; check that \
                 it has the same version as this program"
            ),
            Err(error) => Err(error.into()),
        }
    }

    /// Stops the copies of a container, because no program would remove them later. A Deployment stays as it is.
    pub(crate) async fn end(&mut self) -> Result<()> {
        if let Workers::Docker(copies) = &mut self.workers {
            copies.count().await?;
            copies.set_count(0).await?;
        }
        Ok(())
    }
}

/// Copies of a worker use its volumes, but each needs its own state directory and its own ports.
fn copy_rules() -> CopyRules {
    let addresses = ["probe-addr", "admin-addr"].map(|flag| IMAGE.variable(flag));
    CopyRules {
        image: IMAGE.name,
        word: "copy",
        shares_volumes: true,
        dir_variable: Some(IMAGE.variable("state")),
        address_variables: addresses.into(),
    }
}
