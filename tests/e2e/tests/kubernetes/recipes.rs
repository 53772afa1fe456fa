//! Each recipe does its job, and again after what operators do next.

mod container_init;
mod leader_election;
mod log_saver;
mod metrics;
mod redis_cluster;
mod scatter_gather;
mod sharded_cache;
mod workqueue;

use anyhow::{Result, ensure};
use e2e::kubernetes::{Namespace, Pod};
use serde_json::json;

/// Waits until the only pod of an application is ready.
fn only_pod(namespace: &Namespace, app: &str) -> Result<Pod> {
    Ok(namespace.ready_pods(&format!("app={app}"), 1)?.remove(0))
}

/// Gives one key of a Secret another text.
fn replace_secret(namespace: &Namespace, name: &str, key: &str, text: &str) -> Result<()> {
    let patch = json!({"stringData": {key: text}}).to_string();
    namespace.kubectl(&["patch", "secret", name, "--patch", &patch])?;
    Ok(())
}

/// Replaces a part of one file in a ConfigMap.
fn edit_config_map(
    namespace: &Namespace,
    name: &str,
    file: &str,
    old: &str,
    new: &str,
) -> Result<()> {
    let config_map = namespace.object(&format!("configmaps/{name}"))?;
    let text = config_map["data"][file].as_str().unwrap_or_default();
    ensure_has(text, old)?;

    let patch = json!({"data": {file: text.replace(old, new)}}).to_string();
    namespace.kubectl(&["patch", "configmap", name, "--patch", &patch])?;
    Ok(())
}

fn ensure_has(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "{part:?} is not in {text:?}");
    Ok(())
}
