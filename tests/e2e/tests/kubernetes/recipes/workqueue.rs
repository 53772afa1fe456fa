//! The recipe `kubernetes/workqueue/`.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, TOOLS_IMAGE, until};
use testing::http;

use super::{edit_config_map, ensure_has, only_pod, replace_secret};

const WORK_TOKEN: &str = "work token-of-the-workers";
const RESULTS: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: results}, \
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";
/// The command writes its pod's name, and the tokens that it can read.
const SLOW_PIPELINE: &str = "
stages:
  slow:
    run: [sh, -c, 'touch /tmp/started; sleep 35; cat /etc/hostname; cat /etc/workqueue/* || true']
    stdout: out
    publish: /results
";

#[test]
fn texts_are_counted_whatever_is_replaced() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/workqueue")?;
        let queue = only_pod(namespace, "workqueue-worker")?;
        let worker = only_pod(namespace, "worker")?;
        submit(namespace, &worker, "first")?;
        wait_for_total(namespace, "first")?;

        submit(namespace, &worker, "killed")?;
        let worker = namespace.kill(&worker, "worker")?;
        wait_for_total(namespace, "killed")?;

        let work_token = "work another-token-for-workers";
        let tokens = format!("admin another-token-for-trying\n{work_token}");
        replace_secret(namespace, "workqueue", "tokens", &tokens)?;
        replace_secret(namespace, "workqueue", "work-token", work_token)?;
        until("the queue to refuse the old token", || {
            let old_token = [("Authorization", "Bearer this-is-for-trying-only")];
            let response = http::call(queue.address(8650)?, "GET", "/scale", &old_token, "")?;
            ensure!(response.status == 401, "the status is {}", response.status);
            Ok(())
        })?;
        until("the worker to send the new token", || {
            command(namespace, &worker, &["status"])
        })?;

        let added_stage = "stages:\n  size: {run: [wc, -c, \"{in}\"]}\n";
        edit_config_map(
            namespace,
            "pipeline",
            "pipeline.yml",
            "stages:\n",
            added_stage,
        )?;
        until("the new stage", || {
            ensure_has(&command(namespace, &worker, &["status"])?, "size")
        })?;

        submit(namespace, &worker, "replaced")?;
        namespace.scale("deployment/worker", 3)?;
        namespace.apply("kubernetes/workqueue")?;
        namespace.ready_pods("app=worker", 3)?;
        namespace.restart("deployment/worker")?;
        namespace.restart("statefulset/workqueue-worker")?;
        wait_for_total(namespace, "replaced")
    })
}

#[test]
fn a_copy_of_the_workers_publishes_and_finishes_its_command() -> Result<()> {
    check_copy("worker.yaml", "worker", WORK_TOKEN)
}

#[test]
fn a_copy_of_the_shim_variant_hides_the_token() -> Result<()> {
    check_copy("shim/worker.yaml", "workqueue-worker", "")
}

/// Copies a manifest as the manual says, with a volume for the results in the container `publisher`. Deletes the pod
/// during a command that is longer than the default `--grace`, restarts the queue, and reads the result.
fn check_copy(manifest: &str, publisher: &str, readable_tokens: &str) -> Result<()> {
    let list = if publisher == "worker" {
        "containers"
    } else {
        "initContainers"
    };
    let manifest = testing::readme::read(&format!("kubernetes/workqueue/{manifest}"))
        .replace("python:3.12-slim", TOOLS_IMAGE);
    let kustomization = format!(
        r#"
resources: [worker.yaml, results.yaml, patterns/kubernetes/bases/workqueue-worker]
configMapGenerator: [{{name: pipeline, files: [pipeline.yml]}}]
secretGenerator: [{{name: workqueue, files: [tokens, work-token]}}]
patches:
  - patch: '{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: worker}}, spec: {{template: {{spec: {{
      {list}: [{{name: {publisher}, volumeMounts: [{{name: results, mountPath: /results}}]}}],
      volumes: [{{name: results, persistentVolumeClaim: {{claimName: results}}}}]}}}}}}}}'
"#
    );

    kubernetes::test(|namespace| {
        namespace.apply_files(&[
            ("kustomization.yaml", &kustomization),
            ("worker.yaml", &manifest),
            ("results.yaml", RESULTS),
            ("pipeline.yml", SLOW_PIPELINE),
            ("tokens", &format!("admin token-of-the-admin\n{WORK_TOKEN}")),
            ("work-token", WORK_TOKEN),
        ])?;
        let queue = only_pod(namespace, "workqueue-worker")?;
        let worker = only_pod(namespace, "worker")?;
        let submit = ["submit", "--run", "one", "/etc/pipeline/pipeline.yml"];
        command(namespace, &queue, &submit)?;
        until("the command to start", || {
            namespace.exec(&worker, "worker", &["test", "-e", "/tmp/started"])
        })?;
        namespace.kubectl(&["delete", "pod", &worker.name])?;
        ensure_has(&command(namespace, &queue, &["status"])?, "done=1")?;

        namespace.restart("statefulset/workqueue-worker")?;
        namespace.kubectl(&["scale", "deployment/worker", "--replicas=0"])?;
        let reader = results_reader();
        namespace.apply_files(&[
            ("kustomization.yaml", "resources: [reader.yaml]"),
            ("reader.yaml", &reader),
        ])?;
        let reader = only_pod(namespace, "reader")?;
        let result = namespace.exec(&reader, "reader", &["sh", "-c", "cat /results/*"])?;
        let (host, tokens) = result.split_once('\n').unwrap_or((&result, ""));
        ensure!(host == worker.name, "the command ran again in {host}");
        ensure!(tokens.trim() == readable_tokens, "{tokens}");
        Ok(())
    })
}

fn results_reader() -> String {
    format!(
        "
apiVersion: v1
kind: Pod
metadata: {{name: reader, labels: {{app: reader}}}}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
    - name: reader
      image: {TOOLS_IMAGE}
      command: [sleep, '600']
      securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
      volumeMounts: [{{name: results, mountPath: /results}}]
  volumes: [{{name: results, persistentVolumeClaim: {{claimName: results}}}}]
"
    )
}

/// Submits six texts under the name of a run.
fn submit(namespace: &Namespace, worker: &Pod, run: &str) -> Result<()> {
    let dir = format!("/tmp/{run}");
    namespace.exec(
        worker,
        "worker",
        &["python3", "/app/words.py", "texts", &dir, "6"],
    )?;
    command(namespace, worker, &["submit", "--run", run, &dir]).map(drop)
}

/// Waits until all items of a run are done, and its last stage has a result.
fn wait_for_total(namespace: &Namespace, run: &str) -> Result<()> {
    let queue = only_pod(namespace, "workqueue-worker")?;
    command(namespace, &queue, &["wait", run, "--timeout=3m"])?;
    let total = command(
        namespace,
        &queue,
        &["logs", "--json", &format!("{run}>total")],
    )?;
    ensure_has(&total, "\"done\"")
}

fn command(namespace: &Namespace, pod: &Pod, arguments: &[&str]) -> Result<String> {
    let (container, program) = if pod.name.starts_with("worker-") {
        ("worker", "/tools/workqueue-worker")
    } else {
        ("workqueue-worker", "/workqueue-worker")
    };
    namespace.exec(pod, container, &[&[program], arguments].concat())
}
