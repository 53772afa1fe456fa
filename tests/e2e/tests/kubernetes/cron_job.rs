//! Runs the CronJob of docs/kubernetes.md beside a Prometheus with the scrape job of docs/alerts.md.

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, TOOLS_IMAGE, until};

use crate::manual::block;
use crate::prometheus::{self, Prometheus};

const KUSTOMIZATION: &str = "
resources: [report.yaml]
components: [patterns/kubernetes/components/metrics-adapter]
configMapGenerator: [{name: report-metrics, files: [metrics-adapter.yml]}]
";

const EVERY_MINUTE: (&str, &str) = ("0 * * * *", "* * * * *");
/// A program that sends one counter, and exits at once.
pub(crate) const COUNT: &str = "echo \"failed_rows:7|c\" >/dev/udp/127.0.0.1/8125";
pub(crate) const RESTRICTED: &str = "securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}, \
    allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";

#[test]
fn the_cron_job_recovers_from_a_typo_and_its_last_counter_reaches_prometheus() -> Result<()> {
    // The network of the node has no route to the packages.
    let program = prometheus::install()?;

    kubernetes::test(|namespace| {
        let prometheus = Prometheus::start(&program, namespace)?;

        apply_cron_job(namespace, "upd", COUNT, &[EVERY_MINUTE, ("3000", "40")])?;
        until("a run to report the typo", || {
            let pods = namespace.pods("job-name")?;
            let mut statuses = pods.iter().flat_map(Pod::containers);
            ensure!(statuses.any(|it| it.to_string().contains("metrics-adapter.yml")));
            Ok(())
        })?;

        apply_cron_job(namespace, "udp", COUNT, &[EVERY_MINUTE])?;
        wait_for_job(namespace, "Failed")?;
        prometheus.wait_for_failed_rows("7")?;
        wait_for_job(namespace, "Complete")
    })
}

#[test]
fn neither_crashes_of_the_sidecar_nor_an_eviction_change_the_result() -> Result<()> {
    kubernetes::test(|namespace| {
        // The sample keeps the adapter running after the program.
        let program = format!("until [ -e /dev/shm/end ]; do sleep 0.2; done; {COUNT}; sleep 2");
        let suspended = ("  schedule:", "  suspend: true\n  schedule:");
        apply_cron_job(namespace, "udp", &program, &[suspended])?;
        namespace.kubectl(&["create", "job", "run", "--from=cronjob/report"])?;
        let mut pod = namespace.ready_pods("job-name", 1)?.remove(0);
        for _ in 0..2 {
            pod = namespace.kill(&pod, "metrics-adapter")?;
        }

        namespace.exec(&pod, "report", &["touch", "/dev/shm/end"])?;
        until("the end of the program", || {
            let pods = namespace.pods("job-name")?;
            let state = &pods.first().context("no pod")?.container("report")?["state"];
            ensure!(state["terminated"]["exitCode"] == 0, "{state}");
            Ok(())
        })?;
        namespace.evict(&pod)?;

        // A second pod would never end.
        wait_for_job(namespace, "Complete")?;
        let counts = "--output=jsonpath={.status.succeeded},{.status.failed}";
        let counts = namespace.kubectl(&["get", "job", "run", counts])?;
        ensure!(counts.trim() == "1,", "{counts}");
        Ok(())
    })
}

/// Applies the manual's CronJob with a shell command in place of its image, after replacing texts in it. `key` is the
/// spelling of `udp` in the adapter's configuration.
fn apply_cron_job(
    namespace: &Namespace,
    key: &str,
    program: &str,
    edits: &[(&str, &str)],
) -> Result<()> {
    let container = format!("'{TOOLS_IMAGE}', command: [bash, -c, '{program}'], {RESTRICTED}");
    let mut cron_job = block("yaml", "kind: CronJob")?.replace("my-report", &container);
    for (old, new) in edits {
        ensure!(cron_job.contains(old), "the CronJob lacks {old}");
        cron_job = cron_job.replace(old, new);
    }
    let config = format!("inputs: [{{type: statsd, {key}: ':8125'}}]");
    namespace.apply_files(&[
        ("kustomization.yaml", KUSTOMIZATION),
        ("report.yaml", &cron_job),
        ("metrics-adapter.yml", &config),
    ])
}

fn wait_for_job(namespace: &Namespace, condition: &str) -> Result<()> {
    until(&format!("a Job that is {condition}"), || {
        let query = "--output=jsonpath={.items[*].status.conditions[*].type}";
        let conditions = namespace.kubectl(&["get", "jobs", query])?;
        ensure!(conditions.contains(condition), "{conditions}");
        Ok(())
    })
}
