//! Renders a chart from `helm create` with the library chart, under each version of Helm.

mod real_charts;

use std::fs;

use e2e::helm::{Chart, block};
use serde_json::{Value, json};

use super::kustomize::{build, containers, find, has_kubectl, items};
use crate::read;

fn charts() -> Vec<Chart> {
    let charts = Chart::for_each_helm().expect("new charts");
    for chart in &charts {
        chart.use_library().expect("the steps of the manual");
    }
    charts
}

fn render(chart: &Chart, release: &str, values: &str) -> Vec<Value> {
    let text = chart.template(release, values).expect("manifests");
    serde_saphyr::from_multiple(&text).expect("YAML")
}

/// A workload `shop` with the containers of the manual's example.
fn workload(kind: &str) -> Value {
    let user = json!({"runAsUser": 1_000_680_000});
    let mut spec = json!({"template": {"spec": {"serviceAccountName": "shop", "containers": [
        {"name": "web", "securityContext": user, "volumeMounts": [{"name": "logs", "mountPath": "/var/log"}]},
        {"name": "beat", "command": ["celery", "beat"], "livenessProbe": {"tcpSocket": {"port": 1}}},
    ]}}});
    if kind == "CronJob" {
        spec = json!({"jobTemplate": {"spec": spec}});
    }
    let version = if kind.ends_with("Job") {
        "batch/v1"
    } else {
        "apps/v1"
    };
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": "shop"}, "spec": spec})
}

fn pod<'a>(objects: &'a [Value], kind: &str) -> &'a Value {
    let spec = &objects
        .iter()
        .find(|it| it["kind"] == kind)
        .expect("a workload")["spec"];
    &spec.pointer("/jobTemplate/spec").unwrap_or(spec)["template"]
}

fn container(pod: &Value, name: &str) -> Value {
    containers(&pod["spec"])
        .into_iter()
        .find(|it| it["name"] == name)
        .expect(name)
}

/// The kubelet stops sidecars in the reverse order of their start.
#[test]
fn log_sidecar_stops_before_the_adapter_waits_for_a_scrape() {
    let values = "sidecars: {metrics-adapter: true, log-sidecar: {logDir: /logs, config: {store: {url: 's3://logs'}}}}";
    for chart in charts() {
        let objects = render(&chart, "shop", values);
        let sidecars = items(&pod(&objects, "Deployment")["spec"]["initContainers"]);
        let names: Vec<_> = sidecars.map(|it| &it["name"]).collect();
        assert_eq!(names, ["metrics-adapter", "log-sidecar"]);
    }
}

#[test]
fn the_chart_has_the_version_of_the_images() {
    let line = format!("\nversion: {}\n", env!("CARGO_PKG_VERSION"));
    assert!(read("kubernetes/helm/container-patterns/Chart.yaml").contains(&line));
}

#[test]
fn without_sidecars_a_chart_stays_as_it_was() {
    for chart in Chart::for_each_helm().unwrap() {
        let values = "sidecars: {metrics-adapter: false}\npodAnnotations: {a: \"1\", b: \"no\", c: \"x\\n---\\n{{ y }}\\n\"}";
        let original = render(&chart, "one", values);
        chart.use_library().unwrap();
        assert_eq!(render(&chart, "one", values), original);
        chart
            .helm(&["lint", "shop", "--set=sidecars.leader-elector=true"])
            .unwrap();
    }
}

#[test]
fn each_kind_of_workload_gets_the_containers_of_the_components() {
    if !has_kubectl() {
        return;
    }
    let names = [
        "ambassador-proxy",
        "container-init",
        "leader-elector",
        "log-sidecar",
        "metrics-adapter",
    ];
    let mut labelled = workload("Deployment");
    labelled["metadata"]["annotations"] = json!({"container-patterns/process": "gunicorn", "container-patterns/log-sidecar-config": "shop-s3"});
    for name in names {
        labelled["metadata"]["labels"][format!("container-patterns/{name}")] = json!("enabled");
    }
    let mut job = workload("Job");
    job["metadata"] = labelled["metadata"].clone();
    let components = names.map(|name| format!("patterns/kubernetes/components/{name}"));
    let sorted = |mut container: Value| {
        for list in ["env", "volumeMounts"] {
            let items = container[list].as_array_mut().unwrap();
            items.sort_by_key(Value::to_string);
        }
        container
    };

    for chart in charts() {
        fs::write(
            chart.path("../shop.yaml"),
            format!("---\n{labelled}\n---\n{job}"),
        )
        .unwrap();
        fs::write(
            chart.path("../kustomization.yaml"),
            json!({"resources": ["shop.yaml"], "components": components}).to_string(),
        )
        .unwrap();
        let reference = build(&chart.path("../"));
        for kind in [
            "Deployment",
            "StatefulSet",
            "DaemonSet",
            "ReplicaSet",
            "Job",
            "CronJob",
            "Rollout",
        ] {
            chart.set_workload(&workload(kind).to_string()).unwrap();
            let objects = render(&chart, "one", &block("sidecars:").unwrap());
            let is_job = kind.ends_with("Job");
            let expected = pod(&reference, if is_job { "Job" } else { "Deployment" });
            for name in names {
                assert_eq!(
                    sorted(container(pod(&objects, kind), name)),
                    sorted(container(expected, name))
                );
            }
            let grace = |pod: &Value| pod["spec"]["terminationGracePeriodSeconds"].clone();
            assert_eq!(grace(pod(&objects, kind)), grace(expected));
            let beat = container(pod(&objects, kind), "beat");
            assert_eq!(
                beat["command"],
                json!([
                    "/leader-exec/leader-elector",
                    "exec",
                    "--",
                    "celery",
                    "beat"
                ])
            );
            assert_eq!(beat["livenessProbe"]["exec"]["command"][1], "probe");
            assert_eq!(
                find(&objects, "Role", "one-shop-elector")["rules"][1]["resourceNames"],
                json!(["one-shop"])
            );
        }
    }
}

#[test]
fn two_releases_share_no_object_and_no_election() {
    let values = "sidecars: {podMonitor: true, leader-elector: {service: 80, handover: true, raft: true, config: {mode: auto}}}";
    for chart in charts() {
        chart
            .set_workload(&workload("StatefulSet").to_string())
            .unwrap();
        let [one, two] = ["a", "b"].map(|end| render(&chart, &("x".repeat(52) + end), values));
        let added = one.iter().zip(&two).filter(|(it, _)| {
            it["metadata"]["labels"]
                .get("container-patterns/workload")
                .is_some()
        });
        assert_eq!(added.clone().count(), 8);
        for (first, second) in added {
            let name = first["metadata"]["name"].as_str().unwrap();
            assert_ne!(second["metadata"]["name"], name);
            assert!(first["kind"] != "Service" || name.len() <= 63);
        }
        assert_ne!(
            pod(&one, "StatefulSet")["metadata"]["annotations"],
            pod(&two, "StatefulSet")["metadata"]["annotations"]
        );
    }
}

#[test]
fn a_default_request_is_omitted_only_if_it_exceeds_the_limit() {
    let defaults = json!({"cpu": "50m", "memory": "32Mi"});
    let cases = [
        (json!({"limits": {"cpu": "25m"}}), json!({"memory": "32Mi"})),
        (json!({"limits": {"cpu": 0.01}}), json!({"memory": "32Mi"})),
        (json!({"limits": {"memory": "33M"}}), json!({"cpu": "50m"})),
        (json!({"limits": defaults}), defaults.clone()),
        (
            json!({"limits": {"cpu": 1, "memory": 100_000_000}}),
            defaults.clone(),
        ),
        (
            json!({"limits": {"cpu": "25m"}, "requests": {"cpu": "5m"}}),
            json!({"cpu": "5m", "memory": "32Mi"}),
        ),
    ];
    for chart in charts() {
        for (resources, requests) in &cases {
            let values = json!({"sidecars": {"log-sidecar": {
                "logDir": "/logs",
                "config": {"logs": [{"stream": "app", "path": "/logs/*.log"}], "store": {"url": "s3://logs"}},
                "resources": resources,
            }}});
            let objects = render(&chart, "one", &values.to_string());
            let sidecar = container(pod(&objects, "Deployment"), "log-sidecar");
            assert_eq!(&sidecar["resources"]["requests"], requests, "{resources}");
        }
    }
}

#[test]
fn values_override_the_container_and_files_stay_text() {
    let text = "# {{ .Release.Name }} \"$1\"\n---\nmappings: []";
    let values = json!({"sidecars": {
        "registry": "example.com/team",
        "leader-elector": {"image": "own:1"},
        "metrics-adapter": {
            "resources": {"limits": {"cpu": 1}},
            "securityContext": {"runAsUser": false, "runAsGroup": 0, "readOnlyRootFilesystem": false},
            "env": {"METRICS_ADAPTER_SERIES_BYTES_MAX": 100_000_000},
            "files": {"mapping.yml": text},
        },
    }});
    for chart in charts() {
        let objects = render(&chart, "one", &values.to_string());
        let pod = pod(&objects, "Deployment");
        assert_eq!(container(pod, "leader-elector")["image"], "own:1");
        let adapter = container(pod, "metrics-adapter");
        assert!(
            adapter["image"]
                .as_str()
                .unwrap()
                .starts_with("example.com/team/metrics-adapter:")
        );
        assert_eq!(
            adapter["resources"]["limits"],
            json!({"cpu": 1, "memory": "256Mi"})
        );
        assert_eq!(adapter["securityContext"].get("runAsUser"), None);
        assert_eq!(adapter["securityContext"]["runAsGroup"], 0);
        assert_eq!(adapter["securityContext"]["readOnlyRootFilesystem"], false);
        let limits: Vec<_> = items(&adapter["env"])
            .filter(|it| it["name"] == "METRICS_ADAPTER_SERIES_BYTES_MAX")
            .map(|it| &it["value"])
            .collect();
        assert_eq!(limits, ["100000000"]);
        assert!(objects.iter().any(|it| it["data"]["mapping.yml"] == text));
    }
}

#[test]
fn mistakes_fail_with_their_place_and_a_remedy() {
    let cases = [
        (
            "metric-adapter: true",
            r#"sidecars: found the key "metric-adapter", expected one of"#,
        ),
        (
            "metrics-adapter: enabled",
            "sidecars.metrics-adapter: found text, expected true or false or a mapping",
        ),
        (
            "leader-elector: {exce: shop}",
            r#"sidecars.leader-elector: found the key "exce""#,
        ),
        (
            "leader-elector: {exec: shpo}",
            "expected the name of a container: shop",
        ),
        (
            "leader-elector: {exec: shop}",
            "the container shop has no command",
        ),
        (
            "leader-elector: {config: {app_port: 80}}",
            r#"config: found the key "app_port""#,
        ),
        (
            "leader-elector: {raft: true}",
            "needs the volumes of a StatefulSet",
        ),
        ("leader-elector: {handover: true}", "mode: auto"),
        ("leader-elector: {wrapProbes: true}", "needs `exec`"),
        ("workloads: {web: {}}", "the last words of one-shop"),
        (
            "imagePullPolicy: always, metrics-adapter: true",
            "expected Always",
        ),
        (
            "container-init: {resources: {limit: {}}}",
            r#"resources: found the key "limit""#,
        ),
        (
            "ambassador-proxy: true",
            "expected the content of nutcracker.yml",
        ),
        (
            "ambassador-proxy: {config: {db: {server: []}}}",
            r#"config.db: found the key "server""#,
        ),
        (
            "log-sidecar: {config: {logs: [{path: /app/*.log}]}}",
            "/app/*.log is on no volume of the container shop",
        ),
    ];
    for chart in charts() {
        for (values, expected) in cases {
            let error = chart
                .template("one", &format!("sidecars: {{{values}}}"))
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
        let without_account = "serviceAccount: {create: false}\nsidecars: {leader-elector: true}";
        let error = chart
            .template("one", without_account)
            .unwrap_err()
            .to_string();
        assert!(error.contains("its own serviceAccountName"), "{error}");
        assert!(
            chart
                .template("one", "sidecar: {metrics-adapter: true}")
                .is_err()
        );
    }
}

#[test]
fn the_printed_blocks_are_what_the_library_adds() {
    for chart in charts() {
        let objects = render(&chart, "shop", "sidecars: {metrics-adapter: true}");
        // Helm writes the dependency into the chart's directory.
        let copied = std::process::Command::new("cp")
            .arg("-r")
            .args(["../patterns/kubernetes/helm", "../"].map(|it| chart.path(it)))
            .status();
        assert!(copied.unwrap().success());
        let command = block("helm template shop patterns")
            .unwrap()
            .replace("patterns/kubernetes/", "");
        let printed = chart
            .helm(&command.split_whitespace().skip(1).collect::<Vec<_>>())
            .unwrap();
        let blocks: Value = serde_saphyr::from_str(printed.split_once("---\n").unwrap().1).unwrap();
        let spec = &pod(&objects, "Deployment")["spec"];
        assert_eq!(blocks["extraInitContainers"], spec["initContainers"]);
        assert_eq!(blocks["extraVolumes"], spec["volumes"]);
    }
}
