//! The variants of the recipe `kubernetes/leader-election/`.

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};
use testing::http;

use super::{only_pod, replace_secret};

#[test]
fn a_lease_gives_one_leader_and_its_service() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/leader-election/lease")?;
        let leader = leader_behind_service(namespace, 2)?;
        let holder = [
            "get",
            "lease",
            "work",
            "--output=jsonpath={.spec.holderIdentity}",
        ];
        ensure!(namespace.kubectl(&holder)?.contains(&leader.name));

        namespace.kill(&leader, "leader-elector")?;
        leader_behind_service(namespace, 2)?;
        namespace.restart("deployment/app")?;
        leader_behind_service(namespace, 2)?;
        for count in [3, 1] {
            namespace.scale("deployment/app", count)?;
            leader_behind_service(namespace, count)?;
        }

        namespace.kubectl(&["delete", "rolebinding", "app"])?;
        let app = only_pod(namespace, "app")?;
        until("the revoked permission to end the lease", || {
            let status = http::get(app.address(8000)?, "/")?.json();
            ensure!(status["leading"] == false, "{status}");
            Ok(())
        })?;
        namespace.apply("kubernetes/leader-election/lease")?;
        leader_behind_service(namespace, 2)?;
        no_update_is_lost(namespace)
    })
}

#[test]
fn a_raft_group_outlasts_a_killed_sidecar_and_a_replaced_secret() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/leader-election")?;
        let leader = leader_behind_service(namespace, 3)?;

        namespace.kill(&leader, "leader-elector")?;
        leader_behind_service(namespace, 3)?;

        replace_secret(
            namespace,
            "leader-elector",
            "peer-secret",
            "another-secret-of-the-group",
        )?;
        namespace.restart("statefulset/app")?;
        leader_behind_service(namespace, 3)?;
        no_update_is_lost(namespace)
    })
}

#[test]
fn with_a_witness_one_of_two_instances_is_enough() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/leader-election/two-replicas")?;
        let leader = working_leader(namespace, 2)?;

        namespace.kill(&leader, "leader-elector")?;
        working_leader(namespace, 2)?;
        namespace.restart("statefulset/app")?;
        namespace.restart("statefulset/witness")?;
        working_leader(namespace, 2)?;
        namespace.scale("statefulset/app", 1)?;
        working_leader(namespace, 1)?;
        no_update_is_lost(namespace)
    })
}

/// Waits until all instances are ready and one of them goes on writing to the store. Returns that one.
fn working_leader(namespace: &Namespace, instances: usize) -> Result<Pod> {
    let apps = namespace.ready_pods("app=app", instances)?;
    let store = only_pod(namespace, "store")?.address(8000)?;
    let accepted = http::get(store, "/report")?.json()["accepted"].as_u64();

    until("a leader that writes", || {
        let report = http::get(store, "/report")?.json();
        ensure!(report["accepted"].as_u64() > accepted, "{report}");
        let writer = apps.iter().find(|it| report["writer"] == it.name);
        writer.cloned().context("the last writer is gone")
    })
}

/// Also waits until the Service `leader` reaches that pod, and no other.
fn leader_behind_service(namespace: &Namespace, instances: usize) -> Result<Pod> {
    working_leader(namespace, instances)?;
    let service = namespace.service("leader", 8000)?;

    until("the Service to reach only the leader", || {
        let mut labelled = namespace.pods("container-patterns/leader")?;
        ensure!(
            labelled.len() == 1,
            "{} pods have the label",
            labelled.len()
        );
        for _ in 0..10 {
            let status = http::get(service, "/")?.json();
            ensure!(status["leading"] == true, "{status}");
        }
        Ok(labelled.remove(0))
    })
}

fn no_update_is_lost(namespace: &Namespace) -> Result<()> {
    let store = only_pod(namespace, "store")?.address(8000)?;
    let report = http::get(store, "/report")?.json();
    ensure!(
        report["lost"] == 0 && report["shared_tokens"] == 0,
        "{report}"
    );
    Ok(())
}
