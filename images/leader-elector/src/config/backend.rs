//! Checks the settings of the backend that stores the leases, and refuses flags of the others.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kube::config::Kubeconfig;
use management::{ConfigError, Environment};
use raft_leases::FencingToken;

use super::raft::{self, RaftConfig};
use super::values::http_url;
use super::{BackendKind, Flags, TTL_MIN, files};
use crate::backend::etcd::EtcdConfig;
use crate::backend::kubernetes::{KubernetesConfig, LateAccount};
use crate::names::{is_dns_name, join_host_port};

/// Directory in which Kubernetes gives a pod its credentials.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Maximum length of the prefix, which is part of every request.
const PREFIX_BYTES_MAX: usize = 256;
/// Maximum number of etcd endpoints.
const ENDPOINTS_MAX: usize = 16;
/// Flags that have an effect only with `--backend raft`.
const RAFT_FLAGS: [&str; 23] = [
    "group",
    "peer-listen",
    "advertise",
    "peers",
    "peers-template",
    "peers-dns",
    "peers-file",
    "expect",
    "max-voters",
    "min-voters",
    "dead-after",
    "follow-pods",
    "witness",
    "peer-secret-file",
    "peer-cert",
    "peer-key",
    "peer-ca",
    "insecure-peers",
    "storage",
    "data-dir",
    "tick",
    "election-ticks",
    "heartbeat-ticks",
];
const ETCD_FLAGS: [&str; 7] = [
    "etcd-endpoints",
    "etcd-prefix",
    "etcd-ca",
    "etcd-cert",
    "etcd-key",
    "etcd-user",
    "etcd-password-file",
];
const KUBERNETES_FLAGS: [&str; 4] = [
    "kubeconfig",
    "kubernetes-url",
    "kubernetes-token-file",
    "kubernetes-ca",
];
/// Flags that manifests of the Kubernetes leader-elector have. They are accepted with every
/// backend.
const COMPATIBLE_FLAGS: [&str; 2] = ["election-namespace", "use-cluster-credentials"];

/// The place where leases are stored, with its settings.
#[derive(Clone, Debug)]
pub enum BackendConfig {
    /// In the group of sidecars.
    Raft(Box<RaftConfig>),
    Etcd(EtcdConfig),
    /// In Lease objects of Kubernetes.
    Kubernetes(KubernetesConfig),
    /// In the memory of this process.
    Single {
        /// Lowest token that may be given.
        token_floor: FencingToken,
    },
}

// === impl BackendConfig ===

impl BackendConfig {
    /// Shortest time to live that leases can have with this backend.
    pub(super) fn ttl_min(&self) -> Duration {
        match self {
            Self::Raft(raft) => TTL_MIN.max(2 * raft.election_timeout()),
            _ => TTL_MIN,
        }
    }
}

/// Checks the settings of the chosen backend.
pub(super) fn config(
    flags: &Flags<'_>,
    id: &Arc<str>,
    elections: &[Arc<str>],
    env: &dyn Environment,
    warnings: &mut Vec<String>,
) -> Result<BackendConfig, ConfigError> {
    let backend = match flags.args.backend {
        BackendKind::Raft => BackendConfig::Raft(Box::new(raft::config(flags, id, warnings)?)),
        BackendKind::Etcd => BackendConfig::Etcd(etcd(flags)?),
        BackendKind::Kubernetes => BackendConfig::Kubernetes(kubernetes(flags, elections, env)?),
        BackendKind::Single => BackendConfig::Single {
            token_floor: FencingToken(flags.args.token_floor),
        },
    };
    refuse_foreign(flags, warnings)?;
    Ok(backend)
}

// === etcd ===

fn etcd(flags: &Flags<'_>) -> Result<EtcdConfig, ConfigError> {
    let args = flags.args;
    let mut endpoints = Vec::new();
    for text in &args.etcd_endpoints {
        http_url(flags, "etcd-endpoints", text)?;
        endpoints.push(text.trim_end_matches('/').to_owned());
    }
    if endpoints.is_empty() || endpoints.len() > ENDPOINTS_MAX {
        let message =
            format!("--backend etcd needs 1 to {ENDPOINTS_MAX} URLs, such as http://etcd-0:2379");
        return Err(flags.error("etcd-endpoints", message));
    }
    let mut prefix = args.etcd_prefix.clone();
    if !prefix.ends_with('/') {
        prefix.push('/');
    }
    if prefix.len() > PREFIX_BYTES_MAX {
        let expected = format!("at most {PREFIX_BYTES_MAX} bytes");
        return Err(flags.invalid_value("etcd-prefix", &prefix, expected));
    }
    if let Some(ca) = &args.etcd_ca {
        files::pem(flags, "etcd-ca", ca)?;
    }
    let identity = match (&args.etcd_cert, &args.etcd_key) {
        (None, None) => None,
        (Some(cert), Some(key)) => {
            files::pem(flags, "etcd-cert", cert)?;
            files::pem(flags, "etcd-key", key)?;
            Some((cert.clone(), key.clone()))
        }
        (Some(_), None) => return Err(flags.error("etcd-cert", "needs --etcd-key")),
        (None, Some(_)) => return Err(flags.error("etcd-key", "needs --etcd-cert")),
    };
    let login = match (&args.etcd_user, &args.etcd_password_file) {
        (None, None) => None,
        (Some(user), Some(file)) => {
            check_readable(flags, "etcd-password-file", file)?;
            Some((user.clone(), file.clone()))
        }
        (Some(_), None) => return Err(flags.error("etcd-user", "needs --etcd-password-file")),
        (None, Some(_)) => return Err(flags.error("etcd-password-file", "needs --etcd-user")),
    };
    Ok(EtcdConfig {
        endpoints,
        prefix,
        ca: args.etcd_ca.clone(),
        identity,
        login,
        token_floor: FencingToken(args.token_floor),
    })
}

// === Kubernetes ===

fn kubernetes(
    flags: &Flags<'_>,
    elections: &[Arc<str>],
    env: &dyn Environment,
) -> Result<KubernetesConfig, ConfigError> {
    if let Some(name) = elections.iter().find(|name| !is_dns_name(name)) {
        let expected = "a name of a Lease in Kubernetes: lower-case letters, digits, - and .";
        return Err(flags.invalid_value("election", name, expected));
    }
    let config = api_server(flags, env)?;
    check_namespace(flags, &config.namespace, pod_namespace().as_deref())?;
    Ok(config)
}

/// Refuses a namespace from `--kubeconfig` that differs from the pod's. Sidecars without that file use the pod's
/// namespace, so each of the two namespaces would get a leader.
fn check_namespace(
    flags: &Flags<'_>,
    namespace: &str,
    of_pod: Option<&str>,
) -> Result<(), ConfigError> {
    let is_from_kubeconfig =
        flags.args.kubeconfig.is_some() && flags.args.election_namespace.is_none();
    match of_pod {
        Some(of_pod) if is_from_kubeconfig && of_pod != namespace => Err(flags.error(
            "election-namespace",
            format!(
                "is required, because the context of --kubeconfig has the namespace {namespace}, and the pod is in \
                 {of_pod}; set it to the one that has the election's Lease"
            ),
        )),
        _ => Ok(()),
    }
}

/// Checks how the API server is reached, and finds the namespace of the Lease objects.
pub(super) fn api_server(
    flags: &Flags<'_>,
    env: &dyn Environment,
) -> Result<KubernetesConfig, ConfigError> {
    let args = flags.args;
    let account = Path::new(SERVICE_ACCOUNT);
    let url = match &args.kubernetes_url {
        Some(url) => {
            http_url(flags, "kubernetes-url", url)?;
            url.trim_end_matches('/').to_owned()
        }
        None if args.kubeconfig.is_some() => String::new(),
        None => url_of_pod(env).ok_or_else(|| {
            let message =
                "the API server is unknown outside of a pod: set --kubernetes-url or --kubeconfig";
            flags.error("kubernetes-url", message)
        })?,
    };

    let is_in_pod = args.kubernetes_url.is_none() || account.is_dir();
    // A plain HTTP URL is a proxy that has its own credentials.
    let needs_account = is_in_pod
        && url.starts_with("https:")
        && args.kubeconfig.is_none()
        && args.kubernetes_token_file.is_none();
    let has_token = std::fs::metadata(account.join("token")).is_ok_and(|file| file.len() > 0);
    let is_late = needs_account && !has_token;
    let late_account = is_late.then(|| LateAccount {
        namespace_file: args.election_namespace.is_none().then(pod_namespace_file),
    });

    let context_namespace = match &args.kubeconfig {
        Some(path) => {
            check_readable(flags, "kubeconfig", path)?;
            namespace_of_context(path)
        }
        None => None,
    };
    let namespace = args
        .election_namespace
        .clone()
        .or(context_namespace)
        .or_else(|| pod_namespace().filter(|_| !is_late))
        .unwrap_or_else(|| "default".to_owned());
    if namespace.len() > 63 || namespace.contains('.') || !is_dns_name(&namespace) {
        let expected = "the name of a Kubernetes namespace";
        return Err(flags.invalid_value("election-namespace", &namespace, expected));
    }
    let token_file = match &args.kubernetes_token_file {
        Some(path) => {
            check_readable(flags, "kubernetes-token-file", path)?;
            Some(path.clone())
        }
        None => Some(account.join("token")).filter(|path| is_late || path.exists()),
    };
    let ca = match &args.kubernetes_ca {
        Some(path) => {
            files::pem(flags, "kubernetes-ca", path)?;
            Some(path.clone())
        }
        None => Some(account.join("ca.crt")).filter(|path| is_late || path.exists()),
    };
    let (_, ttl) = flags.ttl();
    Ok(KubernetesConfig {
        kubeconfig: args.kubeconfig.clone(),
        url,
        namespace,
        token_file,
        ca,
        late_account,
        token_floor: FencingToken(args.token_floor),
        ttl,
    })
}

pub(super) fn pod_namespace_file() -> PathBuf {
    Path::new(SERVICE_ACCOUNT).join("namespace")
}

/// The namespace of the pod in which this process runs.
pub(super) fn pod_namespace() -> Option<String> {
    let text = std::fs::read_to_string(pod_namespace_file()).ok()?;
    Some(text.trim().to_owned())
}

/// The namespace in the current context of a kubeconfig file. If the file has errors, the start of
/// the backend reports them.
fn namespace_of_context(path: &Path) -> Option<String> {
    let kubeconfig = Kubeconfig::read_from(path).ok()?;
    let current = kubeconfig.current_context?;
    let context = kubeconfig
        .contexts
        .into_iter()
        .find(|context| context.name == current)?;
    let namespace = context.context?.namespace?;
    Some(namespace).filter(|namespace| !namespace.is_empty())
}

/// The URL of the API server, from the variables that Kubernetes sets in a pod.
fn url_of_pod(env: &dyn Environment) -> Option<String> {
    let variable = |name| env.get(name).filter(|value| !value.is_empty());
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let port: u16 = variable("KUBERNETES_SERVICE_PORT")?.parse().ok()?;
    Some(format!("https://{}", join_host_port(&host, port)))
}

/// Checks that a file can be read.
fn check_readable(flags: &Flags<'_>, flag: &str, path: &PathBuf) -> Result<(), ConfigError> {
    match std::fs::File::open(path)
        .map_err(|error| management::settings::explain_denied(path, error))
    {
        Ok(_) => Ok(()),
        Err(error) => Err(flags.error(flag, format!("reading {} failed: {error}", path.display()))),
    }
}

// === flags of one backend ===

/// Refuses flags that have no effect with the chosen backend. Flags from manifests of the
/// Kubernetes leader-elector only cause a warning.
fn refuse_foreign(flags: &Flags<'_>, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    let kind = flags.args.backend;
    let groups: [(BackendKind, &str, &[&str]); 3] = [
        (BackendKind::Raft, "raft", &RAFT_FLAGS),
        (BackendKind::Etcd, "etcd", &ETCD_FLAGS),
        (BackendKind::Kubernetes, "kubernetes", &KUBERNETES_FLAGS),
    ];
    for (backend, name, backend_flags) in groups {
        let is_for_label = backend == BackendKind::Kubernetes && flags.args.leader_label.is_some();
        if backend != kind
            && !is_for_label
            && let Some(flag) = backend_flags.iter().find(|flag| flags.is_set(flag))
        {
            return Err(flags.error(flag, format!("is used only with --backend {name}")));
        }
    }
    if kind != BackendKind::Kubernetes {
        for flag in COMPATIBLE_FLAGS.iter().filter(|flag| flags.is_set(flag)) {
            warnings.push(format!(
                "--{flag} does nothing without --backend kubernetes"
            ));
        }
    }
    Ok(())
}
