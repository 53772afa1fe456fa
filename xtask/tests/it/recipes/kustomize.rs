//! Builds kustomizations with kubectl, which needs no cluster for that.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use testing::skip;

/// Whether kubectl is installed. Without it, the running test is counted as skipped.
pub(super) fn has_kubectl() -> bool {
    let version = Command::new(kubectl())
        .args(["version", "--client"])
        .output();
    if version.is_err() {
        skip::because("kubectl is not installed");
    }
    version.is_ok()
}

/// The objects that `kubectl apply -k` would send. A warning of kustomize fails the test.
pub(super) fn build(dir: &Path) -> Vec<Value> {
    try_build(dir).unwrap_or_else(|errors| panic!("{}: {errors}", dir.display()))
}

/// Like [`build`], but returns the errors and warnings of kustomize.
pub(super) fn try_build(dir: &Path) -> Result<Vec<Value>, String> {
    let output = Command::new(kubectl())
        .arg("kustomize")
        .arg(dir)
        .output()
        .expect("kubectl starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() || !errors.is_empty() {
        return Err(errors.into_owned());
    }
    Ok(serde_saphyr::from_multiple(&String::from_utf8_lossy(&output.stdout)).expect("YAML"))
}

/// The object of this kind and name.
pub(super) fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    objects
        .iter()
        .find(|it| it["kind"] == kind && it["metadata"]["name"] == name)
        .unwrap_or_else(|| panic!("there is no {kind} {name}"))
}

/// The items of a list, which may be missing.
pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The containers of a pod in the order of their start.
pub(super) fn containers(pod: &Value) -> Vec<Value> {
    items(&pod["initContainers"])
        .chain(items(&pod["containers"]))
        .cloned()
        .collect()
}

/// The kubectl that `cargo xtask setup` installs, or else that of the machine.
fn kubectl() -> PathBuf {
    let installed = testing::cache_dir().join("kubectl/bin/kubectl");
    if installed.exists() {
        installed
    } else {
        "kubectl".into()
    }
}
