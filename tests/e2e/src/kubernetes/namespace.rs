//! The namespace of one test, and what an operator does in it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::node::{API, Node, read_api};
use super::{Pod, TOOLS_IMAGE, WITHIN, until};
use crate::docker::output;
use crate::helm::Chart;

/// A namespace that enforces the restricted Pod Security Standard.
///
/// All methods fail if kubectl or the API server does, and those that wait fail after three minutes.
pub struct Namespace {
    node: Node,
    name: String,
}

// === impl Namespace ===

impl Namespace {
    pub(super) fn create(node: Node) -> Result<Self> {
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos();
        let name = format!("test-{}-{nanos}", std::process::id());
        let namespace = Self { node, name };

        namespace.kubectl(&["create", "namespace", &namespace.name])?;
        namespace.enforce("restricted")?;
        // Without this account, the first pod would be refused.
        until("the default service account", || {
            namespace.object("serviceaccounts/default")
        })?;
        Ok(namespace)
    }

    /// The name of the namespace.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Chooses another Pod Security Standard, such as `privileged`.
    pub fn enforce(&self, standard: &str) -> Result<()> {
        let enforce = format!("pod-security.kubernetes.io/enforce={standard}");
        let warn = format!("pod-security.kubernetes.io/warn={standard}");
        let namespace = format!("namespace/{}", self.name);
        self.kubectl(&["label", "--overwrite", &namespace, &enforce, &warn])?;
        Ok(())
    }

    /// Runs kubectl in this namespace and in the root directory of the workspace, and returns its output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let mut kubectl = self.node.kubectl();
        kubectl.current_dir(crate::root());
        output(kubectl.args(["--namespace", &self.name]).args(arguments))
    }

    /// Runs a shell script of the workspace that passes its arguments on to kubectl. They name this namespace.
    pub fn run_script(&self, script: &str) -> Result<String> {
        let kubectl = self.node.kubectl();
        let dir = Path::new(kubectl.get_program())
            .parent()
            .context("cannot add kubectl to PATH: its path names no directory")?;
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = format!("{}:{}", dir.display(), inherited.display());

        let mut shell = Command::new("sh");
        shell.current_dir(crate::root()).env("PATH", path);
        output(shell.args([script, "--namespace", &self.name]))
    }

    /// Loads the images of a kustomization into the node, and runs `kubectl apply -k`. A relative path begins at the
    /// root of the workspace. A warning of the API server is an error.
    pub fn apply(&self, dir: impl AsRef<Path>) -> Result<()> {
        let dir = dir.as_ref().to_string_lossy();
        self.load_images(&self.kubectl(&["kustomize", &dir])?)?;
        self.kubectl(&["apply", "--warnings-as-errors", "-k", &dir])?;
        Ok(())
    }

    /// Loads the images that these manifests name into the node.
    pub fn load_images(&self, manifests: &str) -> Result<()> {
        for image in images_in(manifests) {
            if image != TOOLS_IMAGE {
                self.node.load(image)?;
            }
        }
        Ok(())
    }

    /// Runs Helm for a chart in this namespace.
    pub fn helm(&self, chart: &Chart, arguments: &[&str]) -> Result<String> {
        let kubeconfig = format!("--kubeconfig={}", self.node.kubeconfig().display());
        chart.helm(&[arguments, &[&kubeconfig, "--namespace", &self.name]].concat())
    }

    /// Installs or upgrades a release, without waiting for its pods.
    pub fn install(&self, chart: &Chart, release: &str, values: &str) -> Result<()> {
        self.load_images(&chart.template(release, values)?)?;
        self.helm(
            chart,
            &[
                "upgrade",
                "--install",
                release,
                "shop",
                "--values=values.yaml",
            ],
        )
        .map(drop)
    }

    /// Applies a user's directory with these files, each a name and a text. One of them is `kustomization.yaml`, in which
    /// `patterns/` is the root of the workspace.
    pub fn apply_files(&self, files: &[(&str, &str)]) -> Result<()> {
        let dir = tempfile::tempdir()?;
        std::os::unix::fs::symlink(crate::root(), dir.path().join("patterns"))?;
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap_or(dir.path()))?;
            std::fs::write(path, text)?;
        }
        self.apply(dir.path())
    }

    /// Reads an object of the core API group, such as `services/web`.
    pub fn object(&self, path: &str) -> Result<Value> {
        read_api(&format!("/api/v1/namespaces/{}/{path}", self.name))
    }

    /// The address of a port of a Service that is not headless.
    pub fn service(&self, name: &str, port: u16) -> Result<SocketAddr> {
        let service = self.object(&format!("services/{name}"))?;
        let ip = service["spec"]["clusterIP"].as_str().unwrap_or_default();
        let ip = ip
            .parse()
            .with_context(|| format!("the Service {name} has no cluster IP address"))?;
        Ok(SocketAddr::new(ip, port))
    }

    /// The pods that match a selector such as `app=web`, sorted by name. An empty selector matches all.
    pub fn pods(&self, selector: &str) -> Result<Vec<Pod>> {
        Pod::list(&self.name, selector)
    }

    /// Waits until exactly `count` pods match a selector and all are ready, and returns them.
    pub fn ready_pods(&self, selector: &str, count: usize) -> Result<Vec<Pod>> {
        until(&format!("{count} ready pods with {selector}"), || {
            let pods = self.pods(selector)?;
            let ready = pods.iter().filter(|pod| pod.is_ready()).count();
            ensure!(
                pods.len() == count && ready == count,
                "{ready} of {} pods are ready",
                pods.len()
            );
            Ok(pods)
        })
    }

    /// Waits until a workload such as `deployment/web` is rolled out.
    pub fn rolled_out(&self, workload: &str) -> Result<()> {
        let timeout = format!("--timeout={}s", WITHIN.as_secs());
        self.kubectl(&["rollout", "status", workload, &timeout])?;
        Ok(())
    }

    /// Replaces all pods of a workload with `kubectl rollout restart`, and waits for the end of the rollout.
    pub fn restart(&self, workload: &str) -> Result<()> {
        self.kubectl(&["rollout", "restart", workload])?;
        self.rolled_out(workload)
    }

    /// Sets the number of replicas of a workload, without waiting for them.
    pub fn scale(&self, workload: &str, replicas: usize) -> Result<()> {
        self.kubectl(&["scale", workload, &format!("--replicas={replicas}")])?;
        Ok(())
    }

    /// Evicts a pod as `kubectl drain` does, and tries again while a disruption budget forbids that.
    pub fn evict(&self, pod: &Pod) -> Result<()> {
        let path = format!(
            "/api/v1/namespaces/{}/pods/{}/eviction",
            self.name, pod.name
        );
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}});
        until(&format!("the eviction of {}", pod.name), || {
            let response = testing::http::post(API, &path, &eviction.to_string())?;
            ensure!(
                response.status == 201,
                "Kubernetes refused the eviction: {}",
                response.text()
            );
            Ok(())
        })
    }

    /// Runs a command in a container, and returns its output.
    pub fn exec(&self, pod: &Pod, container: &str, command: &[&str]) -> Result<String> {
        self.kubectl(&[&["exec", &pod.name, "-c", container, "--"], command].concat())
    }

    /// Sends a signal such as `KILL` or `STOP` to the first process of a container.
    pub fn signal(&self, pod: &Pod, container: &str, signal: &str) -> Result<()> {
        let id = pod.container(container)?["containerID"]
            .as_str()
            .with_context(|| {
                format!("cannot send {signal} to the container {container}: it has not started")
            })?;
        self.node
            .signal(id.trim_start_matches("containerd://"), signal)
    }

    /// Kills a container, waits until the kubelet has started it again and the pod is ready, and returns that pod.
    pub fn kill(&self, pod: &Pod, container: &str) -> Result<Pod> {
        let killed_id = &pod.container(container)?["containerID"];
        self.signal(pod, container, "KILL")?;

        until(&format!("the restart of {container}"), || {
            let same_pod = self
                .pods("")?
                .into_iter()
                .find(|it| it.uid() == pod.uid())
                .with_context(|| format!("the pod {} is gone", pod.name))?;
            let status = same_pod.container(container)?;
            let is_new = status["containerID"] != *killed_id && status["ready"] == true;
            ensure!(
                is_new && same_pod.is_ready(),
                "the container has not restarted, or its pod is not ready: {status}"
            );
            Ok(same_pod)
        })
    }

    pub(super) fn print_events_and_logs(&self) {
        let print = |arguments: &[&str]| {
            let text = self
                .kubectl(arguments)
                .unwrap_or_else(|error| format!("{error:#}"));
            println!("\n$ kubectl {}\n{text}", arguments.join(" "));
        };
        print(&["get", "pods", "--output=wide", "--show-labels"]);
        print(&["events"]);

        for pod in self.pods("").unwrap_or_default() {
            for container in pod.containers() {
                let name = container["name"].as_str().unwrap_or_default();
                if container["restartCount"] != 0 {
                    print(&["logs", &pod.name, name, "--tail=30", "--previous"]);
                }
                print(&["logs", &pod.name, name, "--tail=60"]);
            }
        }
    }

    /// Frees the node for the next tests.
    pub(super) fn delete(&self) {
        // Whatever stays is removed with the node.
        let _ = self.kubectl(&["delete", "namespace", &self.name, "--wait=false"]);
        let _ = self.kubectl(&["delete", "pods", "--all", "--now", "--wait=false"]);
    }
}

/// The images in the output of `kubectl kustomize`.
fn images_in(manifests: &str) -> BTreeSet<&str> {
    manifests
        .lines()
        .filter_map(|line| line.trim_start_matches([' ', '-']).strip_prefix("image: "))
        .map(|image| image.trim_matches('"'))
        .collect()
}
