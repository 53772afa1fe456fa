//! The Service `leader`, which reaches only the pod that leads.

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};
use testing::http;

use crate::shop::{PORT, Shop};
use crate::sidecars::only_leader;

/// Keeps the kubelet from restarting a frozen sidecar, which would then remove its label itself.
const WITHOUT_RESTARTS: &str = "
patches:
  - target: {kind: Deployment, name: shop}
    patch: '- {op: remove, path: /spec/template/spec/initContainers/0/livenessProbe}'
";

/// Lets the application of a deleted pod run for longer than a test waits.
const LONG_DRAIN: &str = "
patches:
  - target: {kind: Deployment, name: shop}
    patch: |
      - {op: add, path: /spec/template/spec/terminationGracePeriodSeconds, value: 300}
      - {op: add, path: /spec/template/spec/containers/0/lifecycle, value: {preStop: {sleep: {seconds: 300}}}}
";

#[test]
fn the_label_of_a_dead_leader_is_removed() -> Result<()> {
    kubernetes::test(|namespace| {
        let shop = Shop::with_lease(namespace, WITHOUT_RESTARTS);
        let mut pods = shop.apply()?;
        let leader = only_leader(&shop, &pods)?;
        reaches_only(namespace, &leader)?;

        namespace.signal(&leader, "leader-elector", "STOP")?;
        pods.retain(|pod| pod.name != leader.name);
        let successor = only_leader(&shop, &pods)?;
        reaches_only(namespace, &successor)?;

        // A leader that wakes up must not take the label back.
        namespace.signal(&leader, "leader-elector", "CONT")?;
        reaches_only(namespace, &only_leader(&shop, &shop.pods()?)?)
    })
}

#[test]
fn with_handover_another_pod_leads_while_the_deleted_leader_drains() -> Result<()> {
    kubernetes::test(|namespace| {
        let handover =
            include_str!("../../../../kubernetes/components/leader-handover/sidecar.yaml");
        let patches = format!(
            "{LONG_DRAIN}  - {{target: {{kind: Deployment, name: shop}}, patch: {handover:?}}}"
        );
        let shop = Shop::with_lease(namespace, &patches);
        let leader = only_leader(&shop, &shop.apply()?)?;
        reaches_only(namespace, &leader)?;

        namespace.kubectl(&["delete", "pod", &leader.name, "--wait=false"])?;
        let successor = until("another pod to get the label", || {
            namespace
                .pods("container-patterns/leader=true")?
                .into_iter()
                .find(|pod| pod.name != leader.name)
                .context("no other pod has the label")
        })?;
        reaches_only(namespace, &successor)?;
        let name = leader.get(PORT, "/cgi-bin/name")?;
        ensure!(name == leader.name, "the deleted pod has stopped draining");

        namespace.kubectl(&["delete", shop.workload(), "--wait=false"])?;
        namespace.kubectl(&["delete", "pods", "--all", "--now", "--wait=false"])?;
        Ok(())
    })
}

/// Waits until only this pod has the leader's label, and the Service leads to it.
pub(crate) fn reaches_only(namespace: &Namespace, leader: &Pod) -> Result<()> {
    let service = namespace.service("leader", PORT)?;
    until(&format!("the Service to reach {}", leader.name), || {
        has_only_label(namespace, leader)?;
        for _ in 0..10 {
            let name = http::get(service, "/cgi-bin/name")?.text();
            ensure!(name == leader.name, "{name} has responded");
        }
        Ok(())
    })
}

/// Checks that this pod has the leader's label, and no other pod has.
pub(crate) fn has_only_label(namespace: &Namespace, leader: &Pod) -> Result<()> {
    let labelled = namespace.pods("container-patterns/leader=true")?;
    let names: Vec<&str> = labelled.iter().map(|pod| pod.name.as_str()).collect();
    ensure!(names == [&leader.name], "{names:?} have the label");
    Ok(())
}
