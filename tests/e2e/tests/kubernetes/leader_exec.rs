//! The component `leader-exec`, which runs the program of a Deployment only in the pod that leads.

use anyhow::{Result, bail, ensure};
use e2e::kubernetes::{self, Namespace, Pod, TOOLS_IMAGE, until};

const KUSTOMIZATION: &str = "
resources: [jobs.yaml]
components:
  - patterns/kubernetes/components/leader-elector
  - patterns/kubernetes/components/leader-exec
";

/// The program prints its token when it starts.
const JOBS: &str = "
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jobs
  labels: {container-patterns/leader-elector: enabled, container-patterns/leader-exec: enabled}
spec:
  replicas: 2
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: job
          image: $IMAGE
          command: [sh, -c, 'echo token $LEADER_TOKEN; exec sleep 1000']
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
";

#[test]
fn one_program_runs_after_a_frozen_sidecar_an_eviction_and_a_rollout() -> Result<()> {
    kubernetes::test(|namespace| {
        let jobs = JOBS.replace("$IMAGE", TOOLS_IMAGE);
        namespace.apply_files(&[("kustomization.yaml", KUSTOMIZATION), ("jobs.yaml", &jobs)])?;
        let (leader, token) = only_program(namespace, 0)?;

        namespace.signal(&leader, "leader-elector", "STOP")?;
        until("the program to exit", || {
            ensure!(!has_program(namespace, &leader), "the program runs");
            Ok(())
        })?;
        namespace.signal(&leader, "leader-elector", "CONT")?;
        let (leader, token) = only_program(namespace, token)?;

        namespace.evict(&leader)?;
        let (_, token) = only_program(namespace, token)?;

        namespace.restart("deployment/jobs")?;
        only_program(namespace, token).map(drop)
    })
}

#[test]
fn container_init_finds_the_application_in_the_leader_and_the_follower() -> Result<()> {
    kubernetes::test(|namespace| {
        let kustomization =
            format!("{KUSTOMIZATION}  - patterns/kubernetes/components/container-init");
        let jobs = JOBS.replace("$IMAGE", TOOLS_IMAGE).replace(
            "enabled}",
            "enabled, container-patterns/container-init: enabled}",
        );
        namespace.apply_files(&[("kustomization.yaml", &kustomization), ("jobs.yaml", &jobs)])?;
        for pod in namespace.ready_pods("app=jobs", 2)? {
            until("container-init to find the program", || {
                pod.get(9671, "/readyz")
            })?;
        }
        only_program(namespace, 0).map(drop)
    })
}

#[test]
fn pods_start_without_the_token_secret_and_elect_when_it_is_back() -> Result<()> {
    kubernetes::test(|namespace| {
        let jobs = JOBS.replace("$IMAGE", TOOLS_IMAGE);
        let without_secret = format!(
            "{KUSTOMIZATION}patches:
  - patch: '{{$patch: delete, apiVersion: v1, kind: Secret, metadata: {{name: leader-elector-token}}}}'"
        );
        namespace.apply_files(&[
            ("kustomization.yaml", &without_secret),
            ("jobs.yaml", &jobs),
        ])?;
        for pod in namespace.ready_pods("app=jobs", 2)? {
            ensure!(
                !has_program(namespace, &pod),
                "the program runs without a lease"
            );
        }

        namespace.apply_files(&[("kustomization.yaml", KUSTOMIZATION), ("jobs.yaml", &jobs)])?;
        only_program(namespace, 0).map(drop)
    })
}

/// Waits until exactly one pod runs the program, with a higher token than before. Returns the pod and its token.
fn only_program(namespace: &Namespace, previous_token: u64) -> Result<(Pod, u64)> {
    until("one pod to run the program", || {
        let mut pods = namespace.ready_pods("app=jobs", 2)?;
        pods.retain(|pod| has_program(namespace, pod));
        ensure!(pods.len() == 1, "{} pods run the program", pods.len());
        let leader = pods.remove(0);

        let log = namespace.kubectl(&["logs", &leader.name, "--container=job"])?;
        let Some(token) = log.lines().rev().find_map(|it| it.strip_prefix("token ")) else {
            bail!("the program has printed no token");
        };
        let token = token.parse()?;
        ensure!(token > previous_token, "the token is still {token}");
        Ok((leader, token))
    })
}

fn has_program(namespace: &Namespace, pod: &Pod) -> bool {
    let search = ["sh", "-c", "grep -qx sleep /proc/[0-9]*/comm"];
    namespace.exec(pod, "job", &search).is_ok()
}
