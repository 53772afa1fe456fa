//! A Raft group follows its pods, and never has two leaders.

use anyhow::{Context, Result};
use e2e::kubernetes::{self, Namespace, until};

use crate::leader_service::has_only_label;
use crate::leaders::{Leaders, PROBE_PORT, token_of};
use crate::shop::{SELECTOR, Shop};
use crate::sidecars::wait_for_metric;

/// The pods of a workload whose sidecars form a group.
pub(crate) struct Group<'a> {
    namespace: &'a Namespace,
    workload: &'a str,
    selector: &'a str,
    leaders: Leaders,
}

#[test]
fn the_stateful_set_of_the_recipe_keeps_a_leader() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/leader-election")?;
        Group::watch(namespace, "statefulset/app", "app=app")?.check_operations()
    })
}

#[test]
fn a_deployment_keeps_a_leader() -> Result<()> {
    kubernetes::test(|namespace| {
        let shop = Shop::with_raft(namespace);
        shop.apply()?;
        let selector = format!("--selector={SELECTOR}");
        namespace.kubectl(&["create", "pdb", "shop", &selector, "--max-unavailable=1"])?;
        Group::watch(namespace, shop.workload(), SELECTOR)?.check_operations()
    })
}

// === impl Group ===

impl<'a> Group<'a> {
    /// Waits until a group of three has a leader, and watches it from then on.
    pub(crate) fn watch(
        namespace: &'a Namespace,
        workload: &'a str,
        selector: &'static str,
    ) -> Result<Self> {
        let group = Self {
            namespace,
            workload,
            selector,
            leaders: Leaders::watch(namespace, selector),
        };
        group.has_leader(3, "start")?;
        Ok(group)
    }

    pub(crate) fn roll_out(&self) -> Result<()> {
        self.namespace.restart(self.workload)?;
        self.has_leader(3, "rollout")
    }

    /// Waits until no pod that is gone has a vote, and the three others have one.
    pub(crate) fn has_three_voters(&self) -> Result<()> {
        let voters = r#"leader_elector_group_members{role="voter"}"#;
        for pod in self.namespace.ready_pods(self.selector, 3)? {
            wait_for_metric(&pod, PROBE_PORT, voters, 3.0)?;
        }
        Ok(())
    }

    /// Like an operator, each step waits only for Kubernetes and for a leader, and not for the votes.
    fn check_operations(&self) -> Result<()> {
        self.roll_out()?;

        for replicas in [5, 2, 3] {
            self.namespace.scale(self.workload, replicas)?;
            self.has_leader(replicas, &format!("scaling to {replicas}"))?;
        }

        for pod in self.namespace.ready_pods(self.selector, 3)? {
            self.namespace.evict(&pod)?;
        }
        self.has_leader(3, "evictions")?;
        self.has_three_voters()
    }

    /// Waits until this many pods are ready, and one of them leads and has the label.
    fn has_leader(&self, replicas: usize, step: &str) -> Result<()> {
        let pods = self.namespace.ready_pods(self.selector, replicas)?;
        until(&format!("a leader after the {step}"), || {
            let leader = pods.iter().find(|pod| token_of(pod).is_some());
            has_only_label(self.namespace, leader.context("no pod leads")?)
        })?;
        self.leaders.report(step)
    }
}
