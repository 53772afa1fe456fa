//! The component `leader-exec`, which runs the program of a Deployment only in the pod that leads.

use anyhow::{Context, Result, bail, ensure};
use e2e::kubernetes::{self, Namespace, Pod, TOOLS_IMAGE, until};
use testing::baseline;

use crate::cron_job::RESTRICTED;
use crate::leaders::Leaders;

const KUSTOMIZATION: &str = "
resources: [jobs.yaml, rbac.yaml]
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
      serviceAccountName: jobs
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
        apply(namespace, KUSTOMIZATION, &jobs, &printed("kind: Role")?)?;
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
        apply(namespace, &kustomization, &jobs, &printed("kind: Role")?)?;
        for pod in namespace.ready_pods("app=jobs", 2)? {
            until("container-init to find the program", || {
                pod.get(9671, "/readyz")
            })?;
        }
        only_program(namespace, 0).map(drop)
    })
}

#[test]
fn the_printed_singleton_fails_its_rollout_with_a_wrong_role_or_a_crash() -> Result<()> {
    const WORKING: &str = "'echo token $LEADER_TOKEN; exec sleep 1000'";
    kubernetes::test(|namespace| {
        let kustomization = printed("components:")?;
        let rbac = printed("kind: Role")?;
        let deploy = |script: &str, rbac: &str| {
            let container = format!("{TOOLS_IMAGE}\n          {RESTRICTED}");
            let jobs = printed("kind: Deployment")?
                .replace("my-jobs", &container)
                .replace("name: cron", "name: job")
                .replace("[cron, -f]", &format!("[sh, -c, {script}]"));
            apply(namespace, &kustomization, &jobs, rbac)
        };
        let is_stuck = || {
            let status = ["rollout", "status", "deployment/jobs", "--timeout=45s"];
            namespace.kubectl(&status).is_err()
        };

        deploy(
            WORKING,
            &rbac.replace("resourceNames: [jobs]", "resourceNames: [shop]"),
        )?;
        ensure!(is_stuck(), "the rollout has ended with a wrong Role");
        for pod in namespace.pods("app=jobs")? {
            ensure!(pod.container("leader-elector")?["ready"] == false);
            let log = namespace.kubectl(&["logs", &pod.name, "--container=leader-elector"])?;
            ensure!(log.contains("status 403"), "{log}");
        }

        deploy(WORKING, &rbac)?;
        namespace.rolled_out("deployment/jobs")?;
        only_program(namespace, 0)?;

        deploy("'sleep 4; exit 1'", &rbac)?;
        ensure!(
            is_stuck(),
            "the rollout has ended with a program that crashes"
        );
        Ok(())
    })
}

/// Follows the changelog's step for the shared token, in the order that it prints.
#[test]
fn an_upgrade_from_the_shared_token_keeps_one_leader() -> Result<()> {
    if !baseline::is_in_history() {
        testing::skip::for_lack_of(testing::skip::Equipment::GitHistory);
        return Ok(());
    }
    kubernetes::test(|namespace| {
        let jobs = JOBS.replace("$IMAGE", TOOLS_IMAGE);
        let old = tempfile::tempdir()?;
        baseline::extract(&["kubernetes/components"], old.path())?;
        let kustomization =
            "resources: [jobs.yaml]\ncomponents: [kubernetes/components/leader-elector]";
        std::fs::write(old.path().join("kustomization.yaml"), kustomization)?;
        let old_jobs = jobs.replace("      serviceAccountName: jobs\n", "");
        std::fs::write(old.path().join("jobs.yaml"), old_jobs)?;
        namespace.apply(old.path())?;
        let (_, token) = only_program(namespace, 0)?;
        let leaders = Leaders::watch(namespace, "app=jobs");
        leaders.report("the baseline")?;

        apply(namespace, KUSTOMIZATION, &jobs, &printed("kind: Role")?)?;
        namespace.rolled_out("deployment/jobs")?;
        let (_, token) = only_program(namespace, token)?;
        let page = testing::readme::read("docs/operate/upgrade.md");
        let deletion = page
            .lines()
            .find_map(|it| it.strip_prefix("kubectl delete --ignore"));
        let deletion = format!("delete --ignore{}", deletion.context("no deletion")?);
        namespace.kubectl(&deletion.split(' ').collect::<Vec<_>>())?;
        leaders.report("the upgrade")?;

        namespace.restart("deployment/jobs")?;
        only_program(namespace, token)?;
        leaders.report("a later rollout")
    })
}

/// The first YAML block of the page on `exec` that contains this text.
fn printed(text: &str) -> Result<String> {
    let page = testing::readme::read("docs/leader-elector/exec.md");
    let mut blocks = page.split("```").filter_map(|it| it.strip_prefix("yaml\n"));
    let block = blocks.find(|it| it.contains(text));
    block.map(str::to_owned).context(text.to_owned())
}

fn apply(namespace: &Namespace, kustomization: &str, jobs: &str, rbac: &str) -> Result<()> {
    namespace.apply_files(&[
        ("kustomization.yaml", kustomization),
        ("jobs.yaml", jobs),
        ("rbac.yaml", rbac),
    ])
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
