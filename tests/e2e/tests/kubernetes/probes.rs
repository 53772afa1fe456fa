//! One table of HTTP endpoints gets the same verdicts from the kubelet and from the probes that the chart wraps.

use std::fs;

use anyhow::{Context, Result, ensure};
use e2e::helm::Chart;
use e2e::kubernetes::{self, Namespace, Pod, TOOLS_IMAGE, until};
use serde_json::{Value, json};

/// The path, which `workloads/probes/endpoint.sh` explains, a header of the probe, and whether the probe passes.
const TABLE: &[(&str, &str, bool)] = &[
    ("status/200", "", true),
    ("status/500", "", false),
    ("status/302", "", true),
    ("relative/301/status/200", "", true),
    ("relative/301/status/500", "", false),
    ("relative/303/relative/308/status/404", "", false),
    ("relative/300/status/500", "", true),
    ("absolute/pod:8000/status/500", "", false),
    ("absolute/pod:8001/status/200", "", true),
    ("absolute/pod:8002/status/200", "", false),
    ("absolute/127.0.0.1:8000/status/500", "", true),
    ("hops/9", "", true),
    ("hops/10", "", false),
    ("host/pod:8000", "", true),
    ("host/127.0.0.1:8000", "", false),
    ("relative/307/host/shop", "Host:shop", true),
    ("absolute/pod:8000/host/shop", "Host:shop", false),
    (
        "absolute/localhost:8000/status/500",
        "Host:localhost:8000",
        true,
    ),
    ("relative/302/agent/kubelet", "", true),
    ("agent/own", "user-agent:own", true),
];
const VALUES: &str = "sidecars: {leader-elector: {exec: singleton}}";
/// Port 8001 is open only on the pod's address, and 8002 is closed.
const SERVER: &str = r#"mkdir /dev/shm/cgi-bin; ln -s /endpoint/e /dev/shm/cgi-bin/e
httpd -p "$POD_IP:8001" -h /dev/shm; exec httpd -f -p 8000 -h /dev/shm"#;

fn container(name: &str) -> Value {
    json!({
        "name": name,
        "image": TOOLS_IMAGE,
        "command": ["sleep", "3600"],
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": 1000,
            "seccompProfile": {"type": "RuntimeDefault"},
            "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]},
        },
    })
}

fn container_with_probe(name: &str, row: usize) -> Value {
    let (path, header, _) = TABLE[row];
    let mut request = json!({"port": 8000, "path": format!("/cgi-bin/e/{path}")});
    if let Some((name, value)) = header.split_once(':') {
        request["httpHeaders"] = json!([{"name": name, "value": value}]);
    }
    let mut container = container(name);
    container["readinessProbe"] = json!({"httpGet": request, "timeoutSeconds": 60});
    container
}

/// A pod with the server, a singleton with the probe of this row, and one container for each row of the table.
fn workload(row: usize) -> String {
    let mut server = container("server");
    server["command"] = json!(["sh", "-c", SERVER]);
    server["restartPolicy"] = json!("Always");
    server["startupProbe"] =
        json!({"tcpSocket": {"port": 8000}, "periodSeconds": 1, "failureThreshold": 100});
    server["volumeMounts"] = json!([{"name": "endpoint", "mountPath": "/endpoint"}]);
    server["env"] = json!([
        {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "VERSION", "value": "{{ .Capabilities.KubeVersion.Major }}.{{ .Capabilities.KubeVersion.Minor }}"},
    ]);

    let mut containers = vec![container_with_probe("singleton", row)];
    containers.extend((0..TABLE.len()).map(|row| container_with_probe(&format!("row-{row}"), row)));
    let labels = json!({"app": "probes"});
    let volume =
        json!({"name": "endpoint", "configMap": {"name": "endpoint", "defaultMode": 0o755}});
    let pod = json!({"serviceAccountName": "one-shop", "initContainers": [server], "containers": containers, "volumes": [volume]});
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "probes"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    })
    .to_string()
}

fn kubelet_passes(namespace: &Namespace, container: &str) -> Result<bool> {
    until(&format!("the kubelet's verdict on {container}"), || {
        let pod = namespace.pods("")?.pop().context("no pod")?;
        if pod.container(container)?["ready"] == true {
            return Ok(true);
        }
        // The kubelet drops events when a pod has many, but counts every probe.
        let metrics =
            namespace.kubectl(&["get", "--raw=/api/v1/nodes/node/proxy/metrics/probes"])?;
        let label = format!("container=\"{container}\"");
        let has_result = |result: &str| {
            let parts = ["prober_probe_total", pod.uid(), &label, result];
            metrics
                .lines()
                .any(|line| parts.iter().all(|part| line.contains(part)))
        };
        ensure!(
            has_result("failed") && !has_result("successful"),
            "no verdict yet"
        );
        Ok(false)
    })
}

/// Runs the command into which the chart turns the probe of a row, in the leader's container.
fn run_wrapped(namespace: &Namespace, chart: &Chart, pod: &Pod, row: usize) -> Result<String> {
    chart.set_workload(&workload(row))?;
    let render =
        "template one shop --values=values.yaml --validate --show-only=templates/deployment.yaml";
    let manifests = namespace.helm(chart, &render.split(' ').collect::<Vec<_>>())?;
    let file = chart.path("../rendered.yaml");
    fs::write(&file, manifests)?;
    let command = namespace.kubectl(&[
        "create",
        "--dry-run=client",
        "--validate=false",
        &format!("--filename={}", file.display()),
        "--output=jsonpath={.spec.template.spec.containers[0].readinessProbe.exec.command}",
    ])?;

    let command: Vec<&str> = serde_json::from_str(&command)?;
    let with_exit_code = ["sh", "-c", r#""$@" 2>&1; echo "exit $?""#, "sh"];
    namespace.exec(pod, "singleton", &[&with_exit_code, &command[..]].concat())
}

#[test]
fn a_wrapped_probe_judges_as_the_kubelet_does() -> Result<()> {
    let charts = Chart::for_each_helm()?;
    let chart = charts.first().context("Helm")?;
    chart.use_library()?;
    chart.set_workload(&workload(0))?;

    kubernetes::test(|namespace| {
        let script = format!("--from-file=e={}/probes/endpoint.sh", crate::WORKLOADS);
        namespace.kubectl(&["create", "configmap", "endpoint", &script])?;
        namespace.install(chart, "one", VALUES)?;
        let pod = until("a ready leader", || {
            let pod = namespace.pods("")?.pop().context("no pod")?;
            ensure!(pod.container("singleton")?["ready"] == true, "not ready");
            Ok(pod)
        })?;

        let mut differences = Vec::new();
        for (row, (path, header, passes)) in TABLE.iter().enumerate() {
            let kubelet = kubelet_passes(namespace, &format!("row-{row}"))?;
            let wrapped = run_wrapped(namespace, chart, &pod, row)?;
            let verdicts = format!("{path} {header}: kubelet {kubelet}, wrapped {wrapped:?}");
            println!("{verdicts}");

            let exit = if kubelet { "exit 0" } else { "exit 1" };
            if kubelet != *passes || !wrapped.trim().ends_with(exit) {
                differences.push(verdicts);
            }
        }
        ensure!(differences.is_empty(), "{differences:#?}");
        Ok(())
    })
}
