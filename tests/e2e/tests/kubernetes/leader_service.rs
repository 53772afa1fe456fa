//! The Service `leader`, which reaches only the pod that leads.

use anyhow::{Result, ensure};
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
