//! Installs the programs of the Kubernetes node in `tests/e2e/cluster/`.
//!
//! containerd and runc come with every Docker engine. They are never installed here, because Debian's packages would
//! replace those of an engine from another source.

use anyhow::{Context, Result};

use super::{apt, conda, on_path, packages};

const CLIENT: &str = "kubernetes-client=1.34";
/// Packages of conda-forge, and a program of each.
const FROM_CONDA: [(&str, &str); 5] = [
    ("kubernetes-server=1.34", "kube-apiserver"),
    ("kubernetes-node=1.34", "kubelet"),
    (CLIENT, "kubectl"),
    ("etcd=3.4", "etcd"),
    ("coredns=1.8", "coredns"),
];

/// Installs what it can, and names the rest. Without a node, only the tests that need one are skipped.
pub(super) fn install() {
    install_helm();
    let from_debian = apt::install(&[packages::KUBERNETES_NODE]);
    for error in [from_debian.err(), install_from_conda().err()]
        .into_iter()
        .flatten()
    {
        println!("setup: the tests on a Kubernetes node will be skipped: {error:#}");
    }
}

/// Installs kubectl alone, with which tests build the manifests. Without micromamba, the machine's own kubectl serves.
pub(super) fn install_kubectl() {
    let prefix = testing::cache_dir().join("kubectl");
    if !prefix.join("bin/kubectl").exists()
        && let Err(error) = conda::create(&prefix, &[CLIENT])
        && !on_path("kubectl")
    {
        println!(
            "setup: kubectl is missing, so the tests of the Kubernetes manifests cannot run: {error:#}"
        );
    }
}

/// Installs each version of Helm that the chart supports. Without micromamba, the machine's own Helm serves.
pub(super) fn install_helm() {
    for version in e2e::helm::VERSIONS {
        let prefix = e2e::helm::prefix(version);
        if !prefix.join("bin/helm").exists()
            && let Err(error) = conda::create(&prefix, &[&format!("kubernetes-helm={version}")])
        {
            println!(
                "setup: Helm {version} is missing, so the chart is tested only with a helm on PATH: {error:#}"
            );
        }
    }
}

fn install_from_conda() -> Result<()> {
    // `cluster.sh` looks for the programs in this directory.
    let prefix = testing::cache_dir().join("kubernetes");
    let is_installed = |(_, program): &(&str, &str)| prefix.join("bin").join(program).exists();
    if FROM_CONDA.iter().all(is_installed) {
        println!("setup: found Kubernetes");
        return Ok(());
    }

    let packages = FROM_CONDA.map(|(package, _)| package);
    conda::create(&prefix, &packages).with_context(|| {
        let names = packages.join(" ");
        format!(
            "{} lacks these packages of conda-forge: {names}",
            prefix.display()
        )
    })
}
