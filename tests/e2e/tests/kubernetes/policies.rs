//! Injects sidecars by pod labels into a chart that knows nothing of them.

use anyhow::{Context, Result, ensure};
use e2e::helm::{Chart, block};
use e2e::kubernetes::{self, Namespace, TOOLS_IMAGE, until};

use crate::helm::{RESTRICTED, selector, sidecars_work};
use crate::sidecars;

/// The node's image has no command of its own.
const COMMAND: &str = r#"command: [redis-server, --port, "7000", --save, "", --logfile, "{{ .Values.log }}"]
          imagePullPolicy:"#;

/// Installs the policies, which ignore the pods of other tests, and waits until the API server applies them.
fn install_policies(namespace: &Namespace) -> Result<()> {
    namespace.apply("kubernetes/policies/v1beta1")?;
    for sidecar in sidecars::ALL {
        let image = format!("{}:{}", sidecar.name(), env!("CARGO_PKG_VERSION"));
        namespace.load_images(&format!("image: {image}"))?;
        let label = format!("--labels=container-patterns/{}=enabled", sidecar.name());
        until("the policy", || {
            let pod = namespace.kubectl(&[
                "run",
                "trial",
                "--namespace=default",
                "--dry-run=server",
                "--output=yaml",
                "--image",
                TOOLS_IMAGE,
                &label,
            ])?;
            ensure!(pod.contains(&image), "no sidecar was added");
            Ok(())
        })?;
    }
    Ok(())
}

/// Creates what the policies leave to the user, and returns the values that label a pod for all sidecars.
fn prepare_all_sidecars(namespace: &Namespace) -> Result<String> {
    namespace.kubectl(&[
        "create", "configmap", "own",
        "--from-literal=leader-elector.yml={mode: auto, app-port: 7000}",
        "--from-literal=nutcracker.yml=db: {listen: '127.0.0.1:6379', redis: true, passthrough: true, servers: ['127.0.0.1:7000:1']}",
        "--from-literal=log-sidecar.yml={logs: [{stream: a, path: /logs/a.log}], cut: {age: 1s}, store: {url: 'file:///logs/store'}}",
    ])?;
    namespace.kubectl(&["create", "role", "own", "--resource=leases", "--verb=*"])?;
    let account = format!("--serviceaccount={}:all-shop", namespace.name());
    namespace.kubectl(&["create", "rolebinding", "own", "--role=own", &account])?;

    let for_each = |ending: &str| -> String {
        sidecars::ALL
            .iter()
            .map(|it| format!("  container-patterns/{}{ending}\n", it.name()))
            .collect()
    };
    Ok(format!(
        "log: /logs/a.log\nvolumes: [{{name: logs, emptyDir: {{}}}}]\nvolumeMounts: [{{name: logs, mountPath: /logs}}]\n\
         podLabels:\n{}podAnnotations:\n{}  container-patterns/process: redis-server",
        for_each(": enabled"),
        for_each("-config: own"),
    ))
}

#[test]
fn only_labelled_pods_get_working_sidecars() -> Result<()> {
    kubernetes::test(|namespace| {
        install_policies(namespace)?;
        check_rollout(namespace)?;
        check_job(namespace)?;
        let chart = Chart::for_each_helm()?.pop().context("Helm")?;
        chart.edit("templates/deployment.yaml", |text| {
            text.replace("imagePullPolicy:", COMMAND)
        })?;
        let start = |release: &str, values: &str| -> Result<_> {
            namespace.install(&chart, release, &format!("{RESTRICTED}{values}"))?;
            Ok(namespace.ready_pods(&selector(release), 1)?.remove(0))
        };

        assert_eq!(start("none", "")?.containers().count(), 1);
        let pod = start("one", &block("podLabels:")?)?;
        assert_eq!(pod.containers().count(), 2);
        namespace.exec(
            &pod,
            "shop",
            &["bash", "-c", "echo 'orders:1|c' >/dev/udp/127.0.0.1/8125"],
        )?;
        until("the metric", || {
            pod.get(9102, "/metrics")?
                .find("\norders")
                .context("it is missing")
        })?;

        let pod = start("all", &prepare_all_sidecars(namespace)?)?;
        sidecars_work(namespace, &pod, "0")?;
        until("the Lease", || {
            namespace
                .kubectl(&["get", "lease/all-shop"])?
                .find(&pod.name)
                .context("it is free")
        })
        .map(drop)
    })
}

/// Only the pod of a Job gets time to deliver, and only if it has the default grace period.
fn check_job(namespace: &Namespace) -> Result<()> {
    for (labels, grace, expected) in [
        (",job-name=a", 30, "300 true"),
        (",job-name=a", 40, "40 true"),
        ("", 30, "30"),
    ] {
        let pod = namespace.kubectl(&[
            "run",
            "trial",
            "--namespace=default",
            "--dry-run=server",
            "--output=jsonpath={.spec.terminationGracePeriodSeconds} {..env[?(@.name==\"METRICS_ADAPTER_AWAIT_SCRAPE\")].value}",
            "--image",
            TOOLS_IMAGE,
            &format!("--labels=container-patterns/metrics-adapter=enabled,container-patterns/log-sidecar=enabled{labels}"),
            &format!(r#"--overrides={{"spec":{{"terminationGracePeriodSeconds":{grace}}}}}"#),
        ])?;
        ensure!(pod.trim() == expected, "{labels} {grace}: {pod}");
    }
    Ok(())
}

/// A revision of an Argo Rollout gets the election of that Rollout, and its annotated resources.
fn check_rollout(namespace: &Namespace) -> Result<()> {
    let metadata = serde_json::json!({"metadata": {
        "labels": {"container-patterns/leader-elector": "enabled", "rollouts-pod-template-hash": "6d5f"},
        "annotations": {
            "container-patterns/leader-elector-cpu-limit": "250m",
            // The API server would reject the pod if this limit did not lower the default request.
            "container-patterns/leader-elector-memory-limit": "6Mi",
        },
        "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "my-shop-6d5f", "uid": "1"}],
    }});
    let pod = namespace.kubectl(&[
        "run",
        "trial",
        "--namespace=default",
        "--dry-run=server",
        "--output=yaml",
        "--image",
        TOOLS_IMAGE,
        &format!("--overrides={metadata}"),
    ])?;
    ensure!(
        pod.contains("election: my-shop\n") && pod.contains("cpu: 250m"),
        "{pod}"
    );
    Ok(())
}
