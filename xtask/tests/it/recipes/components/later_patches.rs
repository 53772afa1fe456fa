//! A patch changes a workload after the component leader-elector has wrapped its command.

use super::*;

const LABEL: &str = "container-patterns/leader-exec";
const LABEL_PATH: &str = "/metadata/labels/container-patterns~1leader-exec";
const WRAPPED: [&str; 5] = ["/leader-exec/leader-elector", "exec", "--", "cron", "-f"];

fn singleton(name: &str, containers: &[&Value]) -> Value {
    let pod = json!({"containers": containers});
    workload("Deployment", name, &["leader-elector", "leader-exec"], &pod)
}

fn cron() -> Value {
    json!({"name": "app", "command": ["cron", "-f"]})
}

/// A JSON patch of one operation for the pod of the workload `name`.
fn pod_patch(name: &str, operation: &str, path: &str, value: &Value) -> Value {
    let path = format!("/spec/template/spec/{path}");
    let patch = json!([{"op": operation, "path": path, "value": value}]);
    json!({"patch": patch.to_string(), "target": {"name": name}})
}

fn label_patch(name: &str, value: &str) -> Value {
    let patch = json!([{"op": "add", "path": LABEL_PATH, "value": value}]);
    json!({"patch": patch.to_string(), "target": {"name": name}})
}

/// Builds a base with the first component and the patches, below an overlay with the second component.
fn patch_between(
    [first, second]: [&str; 2],
    workloads: &[Value],
    patches: &[Value],
) -> Result<Vec<Value>, String> {
    let dir = tempfile::tempdir().expect("a directory");
    let mut base = kustomization(&[first]);
    base["patches"] = json!(patches);
    write_beside_patterns(&dir.path().join("base"), &base, workloads);

    let mut overlay = kustomization(&[second]);
    overlay["resources"] = json!(["base"]);
    write_beside_patterns(dir.path(), &overlay, &[]);
    try_build(dir.path())
}

#[test]
fn a_workload_can_change_between_the_elector_and_leader_exec() {
    if !has_kubectl() {
        return;
    }
    let command = &cron()["command"];
    let without_flag = json!({"name": "app", "command": ["cron"]});
    let mut mislabelled = singleton("relabelled", &[&cron()]);
    mislabelled["metadata"]["labels"][LABEL] = json!("undecided");
    let workloads = [
        singleton("set", &[&json!({"name": "app"})]),
        singleton("replaced", &[&without_flag]),
        singleton("appended", &[&without_flag]),
        mislabelled,
    ];
    let patches = [
        pod_patch("set|replaced", "add", "containers/0/command", command),
        pod_patch("appended", "add", "containers/0/command/-", &json!("-f")),
        label_patch("relabelled", "enabled"),
    ];

    let objects = patch_between(["leader-elector", "leader-exec"], &workloads, &patches).unwrap();
    let built = |name| find(&objects, "Deployment", name);
    for name in ["set", "replaced", "appended", "relabelled"] {
        assert_eq!(
            container(built(name), "app")["command"],
            json!(WRAPPED),
            "{name}"
        );
        assert_eq!(built(name)["metadata"].get("annotations"), None, "{name}");
    }
}

#[test]
fn a_patch_that_adds_a_second_container_fails_the_build() {
    if !has_kubectl() {
        return;
    }
    let patch = pod_patch("app", "add", "containers/0", &json!({"name": "proxy"}));
    let workloads = [singleton("app", &[&cron()])];
    let errors =
        patch_between(["leader-elector", "leader-exec"], &workloads, &[patch]).unwrap_err();
    assert!(errors.contains("use the label value explicit"), "{errors}");
}

#[test]
fn labels_that_are_off_or_describe_pasted_containers_change_nothing() {
    if !has_kubectl() {
        return;
    }
    let mut off = workload("Deployment", "app", &[], &bare_pod());
    off["metadata"]["labels"][LABEL] = json!("disabled");
    let mut off_in_template = workload("Job", "app", &[], &bare_pod());
    off_in_template["spec"]["template"]["metadata"]["labels"][LABEL] = json!("disabled");

    let components = [&SIDECARS[..], &["leader-exec"]].concat();
    let pasted = json!({
        "initContainers": SIDECARS.map(|name| json!({"name": name, "restartPolicy": "Always"})),
        "containers": [{"name": "app", "command": WRAPPED}],
    });
    let rollout = workload("Rollout", "app", &components, &pasted);
    let pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": rollout["metadata"], "spec": pasted});

    let workloads = [off, off_in_template, rollout, pod];
    let objects = build_beside_patterns(&kustomization(&components), &workloads);
    for workload in &workloads {
        assert!(objects.contains(workload), "{workload}");
    }
}
