//! Starts and stops workers as the queue needs them, for the command `scale`.
//!
//! `policy` decides on the number. `docker` and `kubernetes` change it. Both stop a worker with `SIGTERM`, after which
//! the worker finishes its items or returns them to the queue, so no attempt is lost.

mod docker;
mod kubernetes;
mod policy;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use reqwest::RequestBuilder;
use serde_json::Value;
use tracing::info;

use self::docker::Copies;
use self::kubernetes::Deployment;
use self::policy::Policy;
use crate::client::Client;
use crate::config::{Platform, ScaleConfig};
use crate::queue::{Reply, Request};

/// Time limit for a request to Docker or Kubernetes.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Longest answer of Docker or Kubernetes.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Keeps the number of workers at what the queue needs.
pub(crate) struct Scaler {
    queue: Client,
    /// The request for the number of workers that are needed.
    request: Request,
    policy: Policy,
    workers: Workers,
}

enum Workers {
    Docker(Copies),
    Kubernetes(Deployment),
}

/// Error: Docker or Kubernetes has answered with this status and message.
#[derive(Debug, thiserror::Error)]
#[error("status {status}: {message}")]
struct Refused {
    status: u16,
    message: String,
}

// === impl Scaler ===

impl Scaler {
    pub(crate) fn new(config: &ScaleConfig, queue: Client) -> Result<Self> {
        let workers = match &config.platform {
            Platform::Docker { container, socket } => {
                Workers::Docker(Copies::new(container, socket)?)
            }
            Platform::Kubernetes {
                namespace,
                deployment,
                url,
                service_account,
            } => {
                let namespace = namespace.as_deref();
                Workers::Kubernetes(Deployment::new(
                    url,
                    service_account,
                    namespace,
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
                Workers::Kubernetes(deployment) => deployment.set_replicas(target).await?,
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

/// Sends a request to Docker or Kubernetes, and returns its answer. Both explain errors in the member `message`.
async fn call(request: RequestBuilder) -> Result<Value> {
    let answer = request.timeout(ANSWER_WITHIN).send().await;
    let answer = answer.map_err(http_client::Error::from)?;
    let status = answer.status();
    let body = http_client::body(answer, ANSWER_BYTES_MAX).await?;
    if !status.is_success() {
        let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
        bail!(Refused {
            status: status.as_u16(),
            message: problem["message"]
                .as_str()
                .unwrap_or("no reason")
                .to_owned(),
        });
    }
    if body.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&body).context("the answer is not JSON")
}
