//! The flags that let an image change its number of replicas.

use std::path::PathBuf;

use clap::{Args, value_parser};
use replicas::{ApiServer, Kind, is_name};
use settings::secret::redact_one;
use settings::{ConfigError, Effective, Environment, Secret};

const DOCKER_SOCKET: &str = "/var/run/docker.sock";
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const EXPECTED: &str = "the URL of a webhook, docker:CONTAINER, kubernetes:deployment/NAME or \
                        kubernetes:statefulset/NAME; a namespace may follow kubernetes:, as in \
                        kubernetes:shop/deployment/web";

/// The platform that starts replicas, and their highest number.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(super) executor: Executor,
    pub(super) max: u64,
}

/// The platform that starts replicas.
#[derive(Clone, Debug)]
pub(super) enum Executor {
    Webhook {
        url: Secret,
        secret_file: Option<PathBuf>,
    },
    Kubernetes {
        server: ApiServer,
        namespace: Option<String>,
        kind: Kind,
        name: String,
    },
    Docker {
        container: String,
        socket: PathBuf,
    },
}

/// The flags that configure `ctl replicate`.
// The ID of each flag is its long name.
#[derive(Args, Debug)]
#[group(skip)]
pub struct Flags {
    /// Enable `ctl replicate` with this target: a webhook URL, docker:CONTAINER or kubernetes:deployment/NAME
    #[arg(id = "replicate", long, value_name = "PLATFORM")]
    platform: Option<String>,
    /// Maximum number of replicas for `ctl replicate`
    #[arg(id = "replicate-max", long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..), default_value = "10")]
    max: u64,
    /// Docker socket or Kubernetes API URL for --replicate. Default: /var/run/docker.sock, or the in-cluster API server
    #[arg(id = "replicate-api", long, value_name = "ADDRESS")]
    api: Option<String>,
    /// File with the secret that signs --replicate webhook requests
    #[arg(id = "replicate-secret-file", long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

impl Settings {
    /// Whether the value of `--replicate` must be hidden. The path or the query of a webhook often is a secret.
    pub fn is_secret(&self) -> bool {
        matches!(self.executor, Executor::Webhook { .. })
    }
}

impl Flags {
    /// Checks the flags. Returns `None` without `--replicate`.
    ///
    /// # Errors
    /// `--replicate` names no known platform, or the file with the secret cannot be read.
    pub fn into_settings(
        self,
        effective: &Effective,
        env: &dyn Environment,
    ) -> Result<Option<Settings>, ConfigError> {
        let Some(text) = &self.platform else {
            return Ok(None);
        };
        if let Some(path) = &self.secret_file
            && let Err(error) = Secret::read(path)
        {
            let path = redact_one(&path.display().to_string());
            let location = effective.location("replicate-secret-file");
            return Err(ConfigError::message(
                location,
                format!("reading {path}: {error}"),
            ));
        }

        let (scheme, target) = text.split_once(':').unwrap_or_default();
        let executor = match scheme.to_ascii_lowercase().as_str() {
            "http" | "https" if reqwest::Url::parse(text).is_ok() => Some(Executor::Webhook {
                url: text.clone().into(),
                secret_file: self.secret_file,
            }),
            "docker" if is_name(target) => {
                let socket = self.api.as_deref().unwrap_or(DOCKER_SOCKET);
                Some(Executor::Docker {
                    container: target.to_owned(),
                    socket: socket.trim_prefix("unix://").into(),
                })
            }
            "kubernetes" => kubernetes(target, self.api.unwrap_or_else(|| server_of_pod(env))),
            _ => None,
        };
        let Some(executor) = executor else {
            let location = effective.location("replicate");
            return Err(ConfigError::new(
                location,
                None,
                &redact_one(text),
                EXPECTED,
            ));
        };
        Ok(Some(Settings {
            executor,
            max: self.max,
        }))
    }
}

/// Reads `KIND/NAME` or `NAMESPACE/KIND/NAME`.
fn kubernetes(target: &str, url: String) -> Option<Executor> {
    let parts: Vec<&str> = target.split('/').collect();
    let (namespace, kind, name) = match parts[..] {
        [kind, name] => (None, kind, name),
        [namespace, kind, name] => (Some(namespace.to_owned()), kind, name),
        _ => return None,
    };
    let kind = match kind.to_ascii_lowercase().as_str() {
        "deployment" | "deployments" | "deploy" => Kind::Deployment,
        "statefulset" | "statefulsets" | "sts" => Kind::StatefulSet,
        _ => return None,
    };
    parts
        .iter()
        .all(|part| is_name(part))
        .then(|| Executor::Kubernetes {
            server: ApiServer {
                url,
                service_account: SERVICE_ACCOUNT.into(),
            },
            namespace,
            kind,
            name: name.to_owned(),
        })
}

/// The URL of the API server that Kubernetes gives to each container.
fn server_of_pod(env: &dyn Environment) -> String {
    let variable = |name| env.get(name).filter(|value| !value.is_empty());
    let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
    match variable("KUBERNETES_SERVICE_HOST") {
        Some(host) if host.contains(':') => format!("https://[{host}]:{port}"),
        Some(host) => format!("https://{host}:{port}"),
        None => "https://kubernetes.default.svc".to_owned(),
    }
}

impl Executor {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Webhook { .. } => "webhook",
            Self::Kubernetes { .. } => "kubernetes",
            Self::Docker { .. } => "docker",
        }
    }
}
