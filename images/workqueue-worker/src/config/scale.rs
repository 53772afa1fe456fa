//! Flags of `scale`.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::ArgGroup;
use management::{ConfigError, Location};
use queue::StageName;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("platform").args(["container", "deployment"]).required(true))]
pub(crate) struct ScaleArgs {
    /// Minimum number of workers
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) min: u64,
    /// Maximum number of workers
    #[arg(long, value_name = "N")]
    pub(crate) max: u64,
    /// Count only the items of this stage [default: all stages]
    #[arg(long, value_name = "STAGE")]
    pub(crate) stage: Option<StageName>,
    /// Concurrent items per worker (its --jobs)
    #[arg(long, value_name = "N", default_value = "1")]
    pub(crate) slots: NonZeroU64,
    /// How often to poll the queue
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = management::duration::parse)]
    pub(crate) every: Duration,
    /// Scale down only after workers were not needed for this long
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = management::duration::parse)]
    pub(crate) down_after: Duration,
    /// With Docker: name of the worker container to clone
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    pub(crate) container: Option<String>,
    /// Unix socket of the Docker Engine
    #[arg(long, value_name = "SOCKET", default_value = "/var/run/docker.sock")]
    pub(crate) docker_socket: PathBuf,
    /// With Kubernetes: the worker Deployment to scale
    #[arg(long, value_name = "[NAMESPACE/]NAME", value_parser = deployment_name)]
    pub(crate) deployment: Option<(Option<String>, String)>,
    /// URL of the Kubernetes API server, or of `kubectl proxy`
    #[arg(long, value_name = "URL", default_value = "https://kubernetes.default.svc", value_parser = super::store::http_url)]
    pub(crate) kubernetes_url: String,
    /// Directory with the files `token`, `ca.crt` and `namespace` of the pod's service account
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    pub(crate) service_account: PathBuf,
}

impl ScaleArgs {
    /// Checks what clap cannot check.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let wrong =
            |flag: &str, message| ConfigError::message(Location::Flag(flag.into()), message);
        if self.max < self.min {
            let message = format!("found {}, expected at least {} (--min)", self.max, self.min);
            return Err(wrong("max", message).into());
        }
        if self.every.is_zero() {
            return Err(wrong("every", "found 0, expected a time such as 5s".to_owned()).into());
        }

        Ok(())
    }
}

/// Reads `NAME` or `NAMESPACE/NAME`.
fn deployment_name(text: &str) -> anyhow::Result<(Option<String>, String)> {
    match text.split_once('/') {
        // `kubectl` puts the kind of an object before its name.
        Some(("deployment" | "deploy", name)) => Ok((None, object_name(name)?)),
        Some((namespace, name)) => Ok((Some(object_name(namespace)?), object_name(name)?)),
        None => Ok((None, object_name(text)?)),
    }
}

/// Reads a name that becomes a part of a URL.
fn object_name(text: &str) -> anyhow::Result<String> {
    let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "_.-".contains(sign);
    if text.starts_with(|first: char| first.is_ascii_alphanumeric()) && text.chars().all(is_allowed)
    {
        return Ok(text.to_owned());
    }
    bail!("expected a name of letters, digits, '-', '_' and '.'")
}
