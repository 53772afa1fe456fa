//! Drains, kills and partitions the leader's node, while commands of `exec` write their tokens to one file.

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{self, Namespace, Workers, until};

use crate::WORKLOADS;
use crate::leaders::PROBE_PORT;
use crate::sidecars::wait_for_metric;

const RAFT_SETTINGS: &str = r#"
configMapGenerator:
  - name: leader-elector
    literals: ["leader-elector.yml=peers-template: writer-{i}.writer:4041\nexpect: 3"]
secretGenerator:
  - {name: leader-elector, literals: [peer-secret=secret-of-the-members-in-a-test]}
"#;

#[test]
fn terms_of_the_lease_backend_never_overlap() -> Result<()> {
    kubernetes::test_with_workers(|namespace, workers| {
        Writers::start(namespace, workers, "leader-elector", "")?.break_nodes()
    })
}

#[test]
fn terms_of_a_raft_group_without_volumes_never_overlap() -> Result<()> {
    kubernetes::test_with_workers(|namespace, workers| {
        let mut writers = Writers::start(namespace, workers, "leader-elector-raft", RAFT_SETTINGS)?;
        writers.break_nodes()?;

        writers.replicas = 6;
        namespace.scale("statefulset/writer", writers.replicas)?;
        let delete = ["delete", "pod", "writer-0", "writer-1", "writer-2"];
        let replace_seeds = |_: &str| namespace.kubectl(&delete).map(drop);
        writers.check("three of six pods replaced", replace_seeds, |_| Ok(()))
    })
}

/// A line of the shared file.
#[derive(Debug)]
struct Write {
    token: u64,
    seconds: f64,
    node: String,
}

struct Writers<'a> {
    namespace: &'a Namespace,
    workers: &'a Workers,
    replicas: usize,
}

impl<'a> Writers<'a> {
    fn start(
        namespace: &'a Namespace,
        workers: &'a Workers,
        component: &str,
        settings: &str,
    ) -> Result<Self> {
        workers.load(concat!("leader-elector:", env!("CARGO_PKG_VERSION")))?;
        namespace.enforce("privileged")?;
        let components = "patterns/kubernetes/components";
        let kustomization = format!(
            "resources: [patterns/{WORKLOADS}/writers]\n\
             components: [{components}/{component}, {components}/leader-exec]\n{settings}"
        );
        namespace.apply_files(&[("kustomization.yaml", &kustomization)])?;
        Ok(Self {
            namespace,
            workers,
            replicas: 3,
        })
    }

    fn break_nodes(&self) -> Result<()> {
        let kubectl = |arguments: &[&str]| self.namespace.kubectl(arguments).map(drop);
        self.check(
            "node drained",
            |node| kubectl(&["drain", node, "--delete-emptydir-data"]),
            |node| kubectl(&["uncordon", node]),
        )?;
        for (step, fault, repair) in [
            ("node killed", "kill", "start"),
            ("node partitioned", "cut", "heal"),
        ] {
            self.check(
                step,
                |node| self.workers.run(fault, node),
                |node| self.workers.run(repair, node),
            )?;
        }
        Ok(())
    }

    /// Breaks the leader's node, repairs it after a failover, and prints the longest time without a leader.
    fn check(
        &self,
        step: &str,
        fault: impl Fn(&str) -> Result<()>,
        repair: impl Fn(&str) -> Result<()>,
    ) -> Result<()> {
        let before = self.await_health()?;
        let leader = before.last().context("no write")?;
        fault(&leader.node)?;
        until("a new term", || {
            let writes = self.writes()?;
            ensure!(
                writes.iter().any(|it| it.token > leader.token),
                "no higher token"
            );
            Ok(())
        })?;
        repair(&leader.node)?;

        // Appends have a total order, so overlapping terms show as a token that goes back.
        let writes = self.await_health()?;
        for pair in writes.windows(2) {
            let is_same_term = pair[0].token == pair[1].token && pair[0].node == pair[1].node;
            ensure!(
                is_same_term || pair[0].token < pair[1].token,
                "{step}: {pair:?}"
            );
        }
        let gap = writes[before.len() - 1..]
            .windows(2)
            .map(|it| it[1].seconds - it[0].seconds)
            .fold(0.0, f64::max);
        println!(
            "{step}: the longest time without a leader was {gap:.1} s, in {} writes",
            writes.len()
        );
        Ok(())
    }

    /// Waits until all sidecars work and a leader writes, and returns all writes.
    fn await_health(&self) -> Result<Vec<Write>> {
        // The API server may still show the pods and addresses from before a node was killed.
        let pods = until("all sidecars to be ready", || {
            let pods = self.namespace.ready_pods("app=writer", self.replicas)?;
            for pod in &pods {
                pod.get(PROBE_PORT, "/readyz")?;
            }
            Ok(pods)
        })?;
        for pod in &pods {
            wait_for_metric(pod, PROBE_PORT, "leader_elector_ready", 1.0)?;
        }

        let count = self.writes().map_or(0, |writes| writes.len());
        until("a leader to write", || {
            let writes = self.writes()?;
            ensure!(writes.len() > count + 20, "too few new writes");
            Ok(writes)
        })
    }

    fn writes(&self) -> Result<Vec<Write>> {
        let text = std::fs::read_to_string(self.workers.shared_directory().join("writes"))?;
        let mut writes = Vec::new();
        for line in text.lines() {
            let mut words = line.split(' ');
            let mut word = || words.next().context("an incomplete line");
            writes.push(Write {
                token: word()?.parse()?,
                seconds: word()?.parse()?,
                node: word()?.to_owned(),
            });
        }
        Ok(writes)
    }
}
