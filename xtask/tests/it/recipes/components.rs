//! Applies the kustomize components to a user's workloads, and checks the resulting manifests.

mod exec;
mod isolation;
mod later_patches;
mod workloads;

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use super::kustomize::{containers, find, has_kubectl, items, try_build};
use crate::{read, root};

const SIDECARS: [&str; 5] = [
    "ambassador-proxy",
    "leader-elector",
    "metrics-adapter",
    "log-sidecar",
    "container-init",
];

/// A workload with the labels of these sidecars.
fn workload(kind: &str, name: &str, sidecars: &[&str], pod: &Value) -> Value {
    let mut workload = json!({
        "apiVersion": if kind == "Job" { "batch/v1" } else { "apps/v1" },
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"template": {"spec": pod}},
    });
    for sidecar in sidecars {
        workload["metadata"]["labels"][format!("container-patterns/{sidecar}")] = json!("enabled");
    }
    workload
}

/// Builds a user's kustomization, which has all components and the prefix `my-`.
fn with_components(workloads: &[Value]) -> Vec<Value> {
    let kustomization = json!({
        "namePrefix": "my-",
        "resources": ["workloads.yaml"],
        "components": SIDECARS.map(|it| format!("patterns/kubernetes/components/{it}")),
    });
    build_beside_patterns(&kustomization, workloads)
}

fn build_beside_patterns(kustomization: &Value, workloads: &[Value]) -> Vec<Value> {
    try_beside_patterns(kustomization, workloads).unwrap_or_else(|errors| panic!("{errors}"))
}

/// A kustomization that applies these components to the workloads of a test.
fn kustomization(components: &[&str]) -> Value {
    let paths = components
        .iter()
        .map(|it| format!("patterns/kubernetes/components/{it}"));
    json!({"resources": ["workloads.yaml"], "components": Vec::from_iter(paths)})
}

fn try_beside_patterns(kustomization: &Value, workloads: &[Value]) -> Result<Vec<Value>, String> {
    let dir = tempfile::tempdir().expect("a directory");
    write_beside_patterns(dir.path(), kustomization, workloads);
    try_build(dir.path())
}

fn write_beside_patterns(dir: &Path, kustomization: &Value, workloads: &[Value]) {
    std::fs::create_dir_all(dir).expect("a directory");
    let documents: Vec<String> = workloads.iter().map(Value::to_string).collect();
    // Without the first line, kustomize would take the file for one JSON document.
    let documents = format!("---\n{}", documents.join("\n---\n"));
    std::os::unix::fs::symlink(root(), dir.join("patterns")).expect("a link");
    std::fs::write(dir.join("workloads.yaml"), documents).expect("a file");
    std::fs::write(dir.join("kustomization.yaml"), kustomization.to_string()).expect("a file");
}

fn bare_pod() -> Value {
    json!({"containers": [{"name": "app", "image": "app:1"}]})
}

fn container(workload: &Value, name: &str) -> Value {
    containers(&workload["spec"]["template"]["spec"])
        .into_iter()
        .find(|it| it["name"] == name)
        .expect("a container")
}

#[test]
fn all_sidecars_fit_into_one_pod_and_leave_the_application_as_it_is() {
    if !has_kubectl() {
        return;
    }
    let furnished_pod = json!({
        "serviceAccountName": "own",
        "securityContext": {"runAsUser": 0},
        "initContainers": [{"name": "migrate", "image": "app:1"}],
        "containers": [{
            "name": "app",
            "image": "app:1",
            "ports": [{"name": "metrics", "containerPort": 9000}, {"name": "probe", "containerPort": 9001}],
            "volumeMounts": [{"name": "logs", "mountPath": "/var/log/app"}],
        }],
        "volumes": [{"name": "logs", "persistentVolumeClaim": {"claimName": "logs"}}],
    });
    let mut workloads = vec![workload("Deployment", "unlabelled", &[], &bare_pod())];
    for kind in ["Deployment", "StatefulSet", "DaemonSet", "Job"] {
        workloads.push(workload(kind, "bare", &SIDECARS, &bare_pod()));
        workloads.push(workload(kind, "furnished", &SIDECARS, &furnished_pod));
    }

    let objects = with_components(&workloads);
    let unlabelled = find(&objects, "Deployment", "my-unlabelled");
    assert_eq!(unlabelled["spec"], workloads[0]["spec"]);
    for original in &workloads[1..] {
        let kind = original["kind"].as_str().expect("a kind");
        let name = format!(
            "my-{}",
            original["metadata"]["name"].as_str().expect("a name")
        );
        let pod = &find(&objects, kind, &name)["spec"]["template"]["spec"];
        let original = &original["spec"]["template"]["spec"];

        let all = containers(pod);
        let (sidecars, application) = all.split_at(SIDECARS.len());
        assert!(
            sidecars.iter().all(|it| it["restartPolicy"] == "Always"),
            "{kind} {name}"
        );
        assert_eq!(application, containers(original), "{kind} {name}");
        assert_eq!(pod["serviceAccountName"], original["serviceAccountName"]);
        assert_eq!(pod["securityContext"], original["securityContext"]);
        for volume in items(&original["volumes"]) {
            assert!(items(&pod["volumes"]).any(|it| it == volume), "{volume}");
        }

        let mut taken = BTreeSet::new();
        for port in all.iter().flat_map(|it| items(&it["ports"])) {
            assert!(taken.insert(port["name"].to_string()), "{port}");
            assert!(taken.insert(port["containerPort"].to_string()), "{port}");
        }
    }
}

#[test]
fn sidecars_get_the_user_of_the_application_but_not_its_privileges() {
    if !has_kubectl() {
        return;
    }
    let mut pod = bare_pod();
    pod["containers"][0]["securityContext"] = json!({
        "runAsUser": 1234,
        "privileged": true,
        "allowPrivilegeEscalation": true,
        "capabilities": {"add": ["NET_ADMIN"]},
        "seccompProfile": {"type": "Localhost", "localhostProfile": "app.json"},
    });
    let objects = with_components(&[workload("Deployment", "web", &SIDECARS, &pod)]);

    for sidecar in ["log-sidecar", "container-init"] {
        let sidecar = container(find(&objects, "Deployment", "my-web"), sidecar);
        let expected = json!({
            "runAsUser": 1234,
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        });
        assert_eq!(sidecar["securityContext"], expected);
    }
}

#[test]
fn each_workload_has_its_own_election_and_program() {
    if !has_kubectl() {
        return;
    }
    let plain = workload("Deployment", "plain", &SIDECARS, &bare_pod());
    let mut annotated = workload("Job", "annotated", &SIDECARS, &bare_pod());
    annotated["metadata"]["annotations"] =
        json!({"container-patterns/election": "nightly", "container-patterns/process": "java"});
    let objects = with_components(&[plain, annotated]);

    for (kind, name, election, arguments) in [
        ("Deployment", "my-plain", "my-plain", json!(["sidecar"])),
        (
            "Job",
            "my-annotated",
            "nightly",
            json!(["sidecar", "--process", "java"]),
        ),
    ] {
        let workload = find(&objects, kind, name);
        let annotations = &workload["spec"]["template"]["metadata"]["annotations"];
        assert_eq!(annotations["container-patterns/election"], election);
        let sidecar = container(workload, "container-init");
        assert_eq!(sidecar["args"], arguments);
    }
}

#[test]
fn leader_exec_wraps_the_command_of_labelled_workloads() {
    if !has_kubectl() {
        return;
    }
    let components = ["leader-elector", "leader-exec"];
    let kustomization = kustomization(&components);
    let mut pod = bare_pod();
    pod["containers"][0]["command"] = json!(["cron", "-f"]);
    let mut pod_with_volume = pod.clone();
    pod_with_volume["containers"][0]["volumeMounts"] =
        json!([{"name": "own", "mountPath": "/own"}]);
    let workloads = [
        workload("Deployment", "bare", &components, &pod),
        workload("Deployment", "with-volume", &components, &pod_with_volume),
        workload("Deployment", "unlabelled", &components[..1], &pod),
    ];
    let objects = build_beside_patterns(&kustomization, &workloads);

    for (name, mount_count) in [("bare", 1), ("with-volume", 2)] {
        let workload = find(&objects, "Deployment", name);
        let app = container(workload, "app");
        let program = "/leader-exec/leader-elector";
        assert_eq!(app["command"], json!([program, "exec", "--", "cron", "-f"]));
        let mounts: Vec<&Value> = items(&app["volumeMounts"]).collect();
        assert_eq!(mounts.len(), mount_count);
        assert!(mounts.iter().any(|it| it["mountPath"] == "/leader-exec"));
        let install = container(workload, "leader-exec");
        assert_eq!(install["args"], json!(["install", "/leader-exec"]));
    }
    let unlabelled = find(&objects, "Deployment", "unlabelled");
    assert_eq!(container(unlabelled, "app"), pod["containers"][0]);
}

#[test]
fn the_patches_of_the_manual_apply() {
    if !has_kubectl() {
        return;
    }
    let manual = read("docs/kubernetes.md");
    let mut patches = Vec::new();
    for block in manual.split("```yaml\npatches:\n").skip(1) {
        let (block, _) = block.split_once("```").expect("the end of the block");
        patches.extend(serde_saphyr::from_str::<Vec<Value>>(block).expect("YAML"));
    }
    let components = ["ambassador-proxy", "leader-elector", "leader-label"];
    let kustomization = json!({
        "resources": ["workloads.yaml"],
        "components": components.map(|it| format!("patterns/kubernetes/components/{it}")),
        "patches": patches,
    });
    let shop = workload("Deployment", "shop", &components[..2], &bare_pod());
    let objects = build_beside_patterns(&kustomization, &[shop]);

    let shop = find(&objects, "Deployment", "shop");
    assert_eq!(
        container(shop, "ambassador-proxy")["resources"]["limits"]["memory"],
        "1Gi"
    );
    let elector = container(shop, "leader-elector");
    assert_eq!(elector["resources"]["limits"]["cpu"], "500m");
    assert_eq!(elector["securityContext"].get("runAsUser"), None);
}
