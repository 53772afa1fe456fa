//! The tests that run in CI. They use only small images, and take about a minute together.

use anyhow::Result;
use e2e::kubernetes::{self, TOOLS_IMAGE};

use crate::raft::Group;
use crate::shop::{Kind, SELECTOR, Shop};
use crate::sidecars::only_leader;
use crate::{components, helm, leader_service, sidecars};

#[test]
fn all_components_share_a_pod_and_outlast_a_kill_and_a_rollout() -> Result<()> {
    kubernetes::test(|namespace| {
        let shop = Shop::new(namespace, Kind::Deployment, sidecars::ALL);
        let pods = components::start(&shop)?;
        components::kill_sidecars(&shop, &pods[0])?;
        components::roll_out(&shop)
    })
}

#[test]
fn a_service_follows_the_holder_of_a_lease() -> Result<()> {
    kubernetes::test(|namespace| {
        let shop = Shop::with_lease(namespace, "");
        let leader = only_leader(&shop, &shop.apply()?)?;
        leader_service::reaches_only(namespace, &leader)?;

        namespace.evict(&leader)?;
        let successor = only_leader(&shop, &shop.pods()?)?;
        leader_service::reaches_only(namespace, &successor)
    })
}

#[test]
fn a_raft_group_in_a_deployment_keeps_a_leader_through_a_rollout() -> Result<()> {
    kubernetes::test(|namespace| {
        let shop = Shop::with_raft(namespace);
        shop.apply()?;
        let group = Group::watch(namespace, shop.workload(), SELECTOR)?;
        group.roll_out()?;
        group.has_three_voters()
    })
}

#[test]
fn a_namespace_refuses_a_pod_that_is_not_restricted() -> Result<()> {
    kubernetes::test(|namespace| {
        let refusal = namespace.kubectl(&["run", "root", "--image", TOOLS_IMAGE]);
        let refusal = refusal.expect_err("the pod may run as root").to_string();
        assert!(refusal.contains("violates PodSecurity"), "{refusal}");
        Ok(())
    })
}

#[test]
fn a_chart_with_all_sidecars_runs_its_singleton_in_one_pod() -> Result<()> {
    kubernetes::test(|namespace| match helm::charts()?.pop() {
        Some(chart) => helm::install(namespace, &chart, "one", "1").map(drop),
        None => Ok(()),
    })
}
