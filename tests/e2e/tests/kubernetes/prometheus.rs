//! Runs a Prometheus with the scrape job of docs/alerts.md.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{Namespace, Node, until};
use serde_json::Value;
use tempfile::TempDir;
use testing::{Child, child, free_address, http};

use crate::manual::block;

pub(crate) struct Prometheus {
    address: SocketAddr,
    _process: Child,
    _dir: TempDir,
}

impl Prometheus {
    pub(crate) fn start(program: &Path, namespace: &Namespace) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        std::fs::write(dir.path().join("prometheus.yml"), scrape_config(namespace)?)?;
        let address = free_address();
        let mut command = child::command(program, &[format!("--web.listen-address={address}")]);
        command.current_dir(&dir);
        Ok(Self {
            address,
            _process: Child::start(command),
            _dir: dir,
        })
    }

    /// Waits until the manual's query for Jobs has this result.
    pub(crate) fn wait_for_failed_rows(&self, expected: &str) -> Result<()> {
        let query = block("promql", "failed_rows")?;
        let query = query.trim().replace('[', "%5B").replace(']', "%5D");
        until("the counter in Prometheus", || {
            let response = http::get(self.address, &format!("/api/v1/query?query={query}"))?;
            let response: Value = serde_json::from_str(&response.text())?;
            let value = &response["data"]["result"][0]["value"][1];
            ensure!(value == expected, "{response}");
            Ok(())
        })
    }
}

/// Returns the path of a Prometheus that can discover pods, which Debian's build cannot. With a node, it is installed.
pub(crate) fn install() -> Result<PathBuf> {
    let prefix = testing::cache_dir().join("prometheus");
    let program = prefix.join("bin/prometheus");
    if std::env::var_os(Node::VARIABLE).is_some() && !program.exists() {
        let mut create = testing::needs::command("micromamba");
        create.args(["create", "--yes", "--prefix"]).arg(&prefix);
        create.args(["--override-channels", "--channel", "conda-forge"]);
        testing::python::checked(create.arg("prometheus=2.34"))?;
    }
    Ok(program)
}

/// The manual's scrape job, with the default interval of one minute. It finds only the pods of this namespace.
fn scrape_config(namespace: &Namespace) -> Result<String> {
    let page = testing::readme::read("docs/alerts.md");
    let config = page
        .split("```")
        .filter_map(|it| it.strip_prefix("yaml\n"))
        .find(|it| it.contains("kubernetes_sd_configs"))
        .context("docs/alerts.md has no scrape job for Kubernetes")?;

    let node = std::env::var_os(Node::VARIABLE).context("there is no node")?;
    let discovery = format!(
        "role: pod, kubeconfig_file: '{}/kubeconfig', namespaces: {{names: [{}]}}",
        node.display(),
        namespace.name()
    );
    Ok(config.replace("role: pod", &discovery))
}
