//! Starts and stops workers as the queue needs them, for the command `scale`.
//!
//! `policy` decides on the number, and the crate `replicas` changes it. A worker is stopped with `SIGTERM`, after which
//! it finishes its items or returns them to the queue, so no attempt is lost.

mod policy;

use std::time::Instant;

use anyhow::{Result, bail};
use replicas::{ApiServer, Copies, CopyRules, Kind, Workload};
use tracing::info;

use self::policy::Policy;
use crate::IMAGE;
use crate::client::Client;
use crate::config::{Platform, ScaleConfig};
use crate::queue::{Reply, Request};

/// Keeps the number of workers at what the queue needs.
pub(crate) struct Scaler {
    queue: Client,
    /// The request for the number of workers that are needed.
    request: Request,
    policy: Policy,
    workers: Workers,
}

enum Workers {
    Docker(Box<Copies>),
    Kubernetes(Workload),
}

// === impl Scaler ===

impl Scaler {
    pub(crate) fn new(config: &ScaleConfig, queue: Client) -> Result<Self> {
        let workers = match &config.platform {
            Platform::Docker { container, socket } => {
                Workers::Docker(Box::new(Copies::new(container, socket, copy_rules())?))
            }
            Platform::Kubernetes {
                namespace,
                deployment,
                url,
                service_account,
            } => {
                let server = ApiServer {
                    url: url.clone(),
                    service_account: service_account.clone(),
                };
                let namespace = namespace.as_deref();
                Workers::Kubernetes(Workload::new(
                    &server,
                    namespace,
                    Kind::Deployment,
                    deployment,
                )?)
            }
        };
        Ok(Self {
            queue,
            request: Request::Scale {
                stage: config.stage.clone(),
                slots: config.slots,
            },
            policy: Policy::new(config.min..=config.max, config.down_after),
            workers,
        })
    }

    /// Asks the queue once, and changes the number of workers if that is necessary.
    ///
    /// # Errors
    /// The queue or the platform does not answer. No worker is stopped then.
    pub(crate) async fn adjust(&mut self) -> Result<()> {
        let needed = self.ask_queue().await;
        let current = match &mut self.workers {
            Workers::Docker(copies) => copies.count().await?,
            Workers::Kubernetes(deployment) => deployment.replicas().await?,
        };
        let target = self
            .policy
            .decide(needed.as_ref().ok().copied(), current, Instant::now());

        if target != current {
            let reached = match &mut self.workers {
                Workers::Docker(copies) => copies.set_count(target).await?,
                Workers::Kubernetes(deployment) => {
                    deployment.set_replicas(target).await?;
                    target
                }
            };
            if reached != current {
                info!(
                    from = current,
                    to = reached,
                    "changed the number of workers"
                );
            }
        }
        needed.map(drop)
    }

    async fn ask_queue(&self) -> Result<u64> {
        match self.queue.ask(self.request.clone()).await? {
            Reply::Scale(scale) => Ok(scale.desired),
            Reply::Refused(reason) => bail!("the queue refused to count its items: {reason}"),
            _ => bail!("the queue sent an unexpected answer"),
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

/// Copies of a worker use its volumes, but each needs its own state folder and its own ports.
fn copy_rules() -> CopyRules {
    let addresses = ["probe-addr", "admin-addr"].map(|flag| IMAGE.variable(flag));
    CopyRules {
        image: IMAGE.name,
        word: "copy",
        shares_volumes: true,
        folder_variable: Some(IMAGE.variable("state")),
        address_variables: addresses.into(),
    }
}
