//! A workload with the label of leader-exec runs its program through one `exec`, or fails the build.

use super::*;

const LABEL: &str = "container-patterns/leader-exec";
const EXEC: [&str; 3] = ["/leader-exec/leader-elector", "exec", "--"];
/// This command resembles one that is already wrapped.
const PROGRAM: [&str; 4] = ["bundle", "exec", "--", "clock"];

fn singleton(name: &str, command: &[&str]) -> Value {
    let pod = json!({"containers": [{"name": "app", "command": command}]});
    workload("Deployment", name, &["leader-elector", "leader-exec"], &pod)
}

fn assert_one_exec(components: &[&str]) {
    let wrapped = [&EXEC[..], &PROGRAM].concat();
    let workloads = [singleton("bare", &PROGRAM), singleton("wrapped", &wrapped)];
    let objects = try_beside_patterns(&kustomization(components), &workloads)
        .unwrap_or_else(|errors| panic!("{components:?}: {errors}"));

    for name in ["bare", "wrapped"] {
        let workload = find(&objects, "Deployment", name);
        let expected = json!({
            "name": "app",
            "command": wrapped,
            "volumeMounts": [{"name": "leader-exec", "mountPath": "/leader-exec", "readOnly": true}],
        });
        assert_eq!(container(workload, "app"), expected, "{components:?}");
        assert_eq!(container(workload, "leader-exec")["args"][0], "install");
        assert_eq!(workload["metadata"].get("annotations"), None);
    }
}

#[test]
fn the_elector_wraps_a_command_once_whether_or_not_leader_exec_is_listed() {
    if !has_kubectl() {
        return;
    }
    assert_one_exec(&["leader-elector"]);
    assert_one_exec(&["leader-elector-raft", "leader-exec"]);
    assert_one_exec(&["leader-exec", "leader-elector"]);
}

#[test]
fn a_label_without_effect_fails_the_build() {
    if !has_kubectl() {
        return;
    }
    let mut wrong_value = singleton("app", &PROGRAM);
    wrong_value["metadata"]["labels"][LABEL] = json!("true");
    let mut wrong_place = workload("Deployment", "app", &[], &bare_pod());
    wrong_place["spec"]["template"]["metadata"]["labels"][LABEL] = json!("enabled");
    let wrong_kind = workload("Rollout", "app", &["leader-exec"], &bare_pod());

    for (workload, message) in [
        (wrong_value, "must be enabled, explicit or disabled"),
        (wrong_place, "not on its pod template"),
        (wrong_kind, "does not support this kind"),
    ] {
        let errors = try_beside_patterns(&kustomization(&["leader-elector"]), &[workload])
            .expect_err(message);
        assert!(errors.contains(message), "{errors}");
    }
}
