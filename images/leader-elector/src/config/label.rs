//! Checks the settings of the label that the leader's pod gets.

use management::{ConfigError, Environment};

use super::backend::{self, BackendConfig};
use super::{Flags, values};
use crate::backend::kubernetes::KubernetesConfig;
use crate::names::is_dns_name;

/// Settings for the label on the leader's pod.
#[derive(Clone, Debug)]
pub struct LabelConfig {
    /// Key of the label. Its value is `true`.
    pub key: String,
    /// Name of this sidecar's pod.
    pub pod: String,
    /// The API server, with the namespace of the pod.
    pub server: KubernetesConfig,
    /// Describes where the leases are stored, equally for all candidates of an election. The id of a Raft group or the
    /// name of a namespace follows it at run time.
    pub store: String,
}

/// Returns `None` without `--leader-label`.
pub(super) fn config(
    flags: &Flags<'_>,
    backend: &BackendConfig,
    env: &dyn Environment,
    warnings: &mut Vec<String>,
) -> Result<Option<LabelConfig>, ConfigError> {
    let Some(key) = flags.args.leader_label.clone() else {
        return Ok(None);
    };
    if !is_label_key(&key) {
        let expected = "the key of a Kubernetes label without a value, such as example.com/leader";
        return Err(flags.invalid_value("leader-label", &key, expected));
    }
    let pod = values::pod_name(env);
    if !is_dns_name(&pod) {
        let message = format!("{pod:?} is not the name of a pod; set the variable POD_NAME");
        return Err(flags.error("leader-label", message));
    }
    if !flags.is_set("mode") {
        warnings.push(
            "no pod gets the label of --leader-label until the application or `exec` acquires the \
             lease; set `mode: auto` for an unmodified application, or else `mode: managed`"
                .to_owned(),
        );
    }

    let mut server = backend::api_server(flags, env)?;
    // Lease objects may be in another namespace than the pod.
    if let Some(namespace) = backend::pod_namespace().filter(|_| server.kubeconfig.is_none()) {
        server.namespace = namespace;
    }
    if let Some(account) = &mut server.late_account {
        account.namespace_file = Some(backend::pod_namespace_file());
    }
    let store = match backend {
        BackendConfig::Raft(_) => "the Raft group".to_owned(),
        BackendConfig::Etcd(etcd) => {
            let mut endpoints = etcd.endpoints.clone();
            endpoints.sort();
            // A URL may contain a password, which must not become an annotation.
            let hosts = endpoints.iter().filter_map(|url| url.rsplit('@').next());
            format!("{} at {}", etcd.prefix, Vec::from_iter(hosts).join(","))
        }
        BackendConfig::Kubernetes(_) => "the namespace".to_owned(),
        BackendConfig::Single { .. } => format!("the pod {pod}"),
    };
    Ok(Some(LabelConfig {
        key,
        pod,
        server,
        store,
    }))
}

/// Whether Kubernetes accepts the key: a name of up to 63 characters, optionally behind a domain and a slash.
fn is_label_key(key: &str) -> bool {
    let name = match key.split_once('/') {
        Some((domain, name)) if is_dns_name(domain) => name,
        Some(_) => return false,
        None => key,
    };
    let is_alphanumeric = |it: char| it.is_ascii_alphanumeric();
    name.len() <= 63
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && name
            .chars()
            .all(|it| is_alphanumeric(it) || "-_.".contains(it))
}
