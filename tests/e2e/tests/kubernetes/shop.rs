//! The application in `workloads/shop/`, which was not written for any sidecar.
//!
//! The application has its own ServiceAccount and user. For each order, it writes to two logs, sends a statsd line
//! and sets a key in a Redis on localhost.

use anyhow::Result;
use e2e::kubernetes::{Namespace, Pod};

use crate::sidecars::Sidecar;

pub(crate) const SELECTOR: &str = "app=shop";
pub(crate) const PORT: u16 = 8000;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Deployment,
    StatefulSet,
    Job,
}

/// The manifests of the application, as its operator would write them.
pub(crate) struct Shop<'a> {
    pub(crate) namespace: &'a Namespace,
    pub(crate) sidecars: &'a [Sidecar],
    /// Version of the sidecars' configuration: 1 or 2.
    pub(crate) edition: u8,
    kind: Kind,
    /// Directories in `kubernetes/components/`.
    components: Vec<&'a str>,
    /// Further lines of the kustomization.
    patches: &'a str,
    is_raft: bool,
}

// === impl Shop ===

impl<'a> Shop<'a> {
    /// A workload of two pods, or a Job of one.
    pub(crate) fn new(namespace: &'a Namespace, kind: Kind, sidecars: &'a [Sidecar]) -> Self {
        Self {
            namespace,
            sidecars,
            edition: 1,
            kind,
            components: sidecars.iter().map(|sidecar| sidecar.name()).collect(),
            patches: "",
            is_raft: false,
        }
    }

    /// A Deployment of two pods with the Lease backend, whose leader has the Service `leader`.
    pub(crate) fn with_lease(namespace: &'a Namespace, patches: &'a str) -> Self {
        Self {
            components: vec!["leader-elector", "leader-label"],
            patches,
            ..Self::new(namespace, Kind::Deployment, &[Sidecar::LeaderElector])
        }
    }

    /// A Deployment of three pods that form a Raft group.
    pub(crate) fn with_raft(namespace: &'a Namespace) -> Self {
        Self {
            components: vec!["leader-elector-raft", "leader-label"],
            is_raft: true,
            ..Self::new(namespace, Kind::Deployment, &[Sidecar::LeaderElector])
        }
    }

    /// The name of the workload for kubectl.
    pub(crate) fn workload(&self) -> &'static str {
        match self.kind {
            Kind::Deployment => "deployment/shop",
            Kind::StatefulSet => "statefulset/shop",
            Kind::Job => "job/shop",
        }
    }

    /// Applies the manifests, and returns the pods when all are ready.
    pub(crate) fn apply(&self) -> Result<Vec<Pod>> {
        self.namespace.apply_files(&[
            ("kustomization.yaml", &self.kustomization()),
            ("workload.yaml", &self.workload_manifest()),
            ("configuration.yaml", &self.configuration()),
        ])?;
        self.namespace.ready_pods("app=database", 1)?;
        self.pods()
    }

    /// Waits until the workload has its first number of pods, and all are ready.
    pub(crate) fn pods(&self) -> Result<Vec<Pod>> {
        self.namespace.ready_pods(SELECTOR, self.replicas())
    }

    fn replicas(&self) -> usize {
        match self.kind {
            Kind::Job => 1,
            _ if self.is_raft => 3,
            _ => 2,
        }
    }

    fn kustomization(&self) -> String {
        let components = self.components.iter();
        let components: Vec<String> = components
            .map(|name| format!("patterns/kubernetes/components/{name}"))
            .collect();
        format!(
            "resources: [workload.yaml, configuration.yaml, patterns/{}/shop]\ncomponents: [{}]\n{}",
            crate::WORKLOADS,
            components.join(", "),
            self.patches
        )
    }

    fn workload_manifest(&self) -> String {
        let labels: Vec<String> = self
            .sidecars
            .iter()
            .map(|sidecar| format!("container-patterns/{}: enabled", sidecar.name()))
            .collect();

        let replicas = self.replicas();
        let mut settings =
            format!("replicas: {replicas}\n  selector: {{matchLabels: {{app: shop}}}}");
        let (api_version, kind, restart_policy) = match self.kind {
            Kind::Deployment => ("apps/v1", "Deployment", "Always"),
            Kind::StatefulSet => ("apps/v1", "StatefulSet", "Always"),
            Kind::Job => ("batch/v1", "Job", "Never"),
        };
        match self.kind {
            // A Raft group must cope with the default strategy. Otherwise all pods are replaced at once, to save time.
            Kind::Deployment if self.is_raft => {}
            Kind::Deployment => settings += "\n  strategy: {rollingUpdate: {maxSurge: 100%}}",
            Kind::StatefulSet => settings += "\n  serviceName: shop",
            Kind::Job => settings = "backoffLimit: 0".to_owned(),
        }

        template("workload.yaml")
            .replace("$API_VERSION", api_version)
            .replace("$KIND", kind)
            .replace("$LABELS", &labels.join(", "))
            .replace("$SETTINGS", &settings)
            .replace("$RESTART_POLICY", restart_policy)
    }

    fn configuration(&self) -> String {
        let members = if self.is_raft {
            "peers-dns: shop:4041\n    expect: 3"
        } else {
            ""
        };
        template("configuration.yaml")
            .replace("$EDITION", &self.edition.to_string())
            .replace("$MEMBERS", members)
    }
}

fn template(name: &str) -> String {
    let dir = e2e::root().join(crate::WORKLOADS).join("shop");
    std::fs::read_to_string(dir.join(name)).unwrap()
}
