//! Changes the number of replicas of this container, on the platform of `--replicate`.

use std::time::{Duration, SystemTime};

use anyhow::Context;
use axum::http::StatusCode;
use http_server::Problem;
use replicas::{Copies, CopyRules, Webhook, Workload};
use serde_json::{Value, json};
use settings::{Image, Secret};
use tokio::sync::Mutex;

use flags::Executor;
pub use flags::{Flags, Settings};
use messages::{Replicas, Replicate};

mod flags;
pub(crate) mod messages;

/// Time limit for all requests to the platform together.
const TIME_MAX: Duration = Duration::from_mins(2);
/// How long new copies in Docker must run before the response is sent.
const WATCH_TIME: Duration = Duration::from_secs(3);

/// Passes on one request at a time.
pub struct Replicator {
    image: Image,
    settings: Settings,
    /// Held during a request. With Docker, it remembers the copies that are stopping.
    copies: Mutex<Option<Copies>>,
}

/// Error: an autoscaler would undo the change.
#[derive(Debug, thiserror::Error)]
#[error(
    "the autoscaler {0} controls the number of replicas and would undo the change; change its limits instead"
)]
struct Autoscaled(String);

impl Replicator {
    /// Creates a replicator for the platform in `settings`.
    pub fn new(image: Image, settings: Settings) -> Self {
        Self {
            image,
            settings,
            copies: Mutex::default(),
        }
    }

    /// Returns status 202 if the platform has accepted a change, and 200 if nothing was changed.
    pub(crate) async fn replicate(
        &self,
        request: Replicate,
    ) -> Result<(StatusCode, Replicas), Problem> {
        let max = self.settings.max;
        if !(1..=max).contains(&request.replicas) {
            return Err(Problem::unprocessable(format!(
                "replicas: found {}, expected a number from 1 to {max}; --replicate-max sets the upper limit",
                request.replicas
            )));
        }
        let Ok(mut copies) = self.copies.try_lock() else {
            return Err(Problem::conflict(
                "another request for replicas is in progress; try again later",
            ));
        };

        let executor = self.settings.executor.name();
        let to = request.replicas;
        let result = tokio::time::timeout(TIME_MAX, self.scale(&request, &mut copies)).await.with_context(|| {
            format!(
                "the platform ({executor}) did not respond in time to the request for {to} replicas; unless this was \
                 a dry run, it may still scale"
            )
});
        let from = match result.flatten() {
            Ok(from) => from,
            Err(error) if error.is::<Autoscaled>() => {
                return Err(Problem::conflict(error.to_string()));
            }
            Err(error) => return Err(Problem::new(StatusCode::BAD_GATEWAY, format!("{error:#}"))),
        };

        let response = Replicas {
            executor: executor.to_owned(),
            from,
            to,
            dry_run: request.dry_run,
        };
        if request.dry_run || from == Some(to) {
            return Ok((StatusCode::OK, response));
        }
        tracing::info!(target: "management", executor, from, to, reason = request.reason, "requested a different number of replicas");
        Ok((StatusCode::ACCEPTED, response))
    }

    /// Carries out a request. Returns the previous number of replicas, if the platform reports it.
    async fn scale(
        &self,
        request: &Replicate,
        copies: &mut Option<Copies>,
    ) -> anyhow::Result<Option<u64>> {
        match &self.settings.executor {
            Executor::Webhook { url, secret_file } => {
                let secret = secret_file.as_deref().map(|path| {
                    Secret::read(path).with_context(|| {
                        format!("cannot read --replicate-secret-file {}", path.display())
                    })
                });
                let secret = secret.transpose()?;
                let webhook = Webhook::new(url.expose())?;
                if !request.dry_run {
                    let body = self.webhook_body(request);
                    webhook
                        .post(&body, secret.as_ref().map(Secret::expose))
                        .await?;
                }
                Ok(None)
            }
            Executor::Kubernetes {
                server,
                namespace,
                kind,
                name,
            } => {
                let workload = Workload::new(server, namespace.as_deref(), *kind, name)?;
                let from = workload.replicas().await?;
                if let Some(autoscaler) = workload.autoscaler().await? {
                    return Err(Autoscaled(autoscaler).into());
                }
                if !request.dry_run && from != request.replicas {
                    workload.set_replicas(request.replicas).await?;
                }
                Ok(Some(from))
            }
            Executor::Docker { container, socket } => {
                let rules = CopyRules {
                    image: self.image.name,
                    word: "replica",
                    ..CopyRules::default()
                };
                let copies = match copies {
                    Some(copies) => copies,
                    None => copies.insert(Copies::new(container, socket, rules)?),
                };
                let from = copies.count().await?;
                if !request.dry_run {
                    // Failures after earlier requests are in the log.
                    copies.take_failed_start();
                    copies.set_count(request.replicas).await?;
                    if let Some(failure) = copies.watch_starts(WATCH_TIME).await {
                        anyhow::bail!(failure);
                    }
                }
                Ok(Some(from))
            }
        }
    }

    fn webhook_body(&self, request: &Replicate) -> Value {
        json!({
            "image": self.image.name,
            "host": rustix::system::uname().nodename().to_string_lossy(),
            "replicas": request.replicas,
            "reason": request.reason,
            "time": telemetry::rfc3339(SystemTime::now()),
        })
    }
}
