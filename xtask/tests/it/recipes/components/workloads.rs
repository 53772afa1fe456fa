//! A component applies correctly to a workload, or fails the build.

use super::*;

fn explicit(component: &str, pod: &Value) -> Value {
    let mut workload = workload("Deployment", "app", &[], pod);
    workload["metadata"]["labels"][format!("container-patterns/{component}")] = json!("explicit");
    workload
}

fn two_commands() -> Value {
    json!({"containers": [
        {"name": "proxy", "command": ["proxy"], "securityContext": {"runAsUser": 1}},
        {"name": "app", "command": ["cron"]},
    ]})
}

#[test]
fn a_cron_job_gets_the_same_pod_as_a_job() {
    if !has_kubectl() {
        return;
    }
    let labels = [&SIDECARS[..], &["leader-exec"]].concat();
    let mut components = [&labels[..], &["leader-label"]].concat();
    components[1] = "leader-elector-raft";
    let pod = json!({
        "initContainers": [{"name": "migrate"}],
        "containers": [{"name": "app", "command": ["backup"]}],
        "volumes": [{"name": "own", "emptyDir": {}}],
    });
    let as_cron_job = |job: &Value| {
        let mut cron_job = job.clone();
        cron_job["kind"] = json!("CronJob");
        cron_job["spec"] = json!({"schedule": "0 3 * * *", "jobTemplate": {"spec": job["spec"]}});
        cron_job
    };
    let job = workload("Job", "nightly", &labels, &pod);
    let unlabelled = as_cron_job(&workload("Job", "plain", &[], &pod));

    let workloads = [as_cron_job(&job), job, unlabelled.clone()];
    let objects = build_beside_patterns(&kustomization(&components), &workloads);
    assert_eq!(
        *find(&objects, "CronJob", "nightly"),
        as_cron_job(find(&objects, "Job", "nightly"))
    );
    assert_eq!(*find(&objects, "CronJob", "plain"), unlabelled);
}

#[test]
fn only_the_sidecars_of_a_job_get_time_to_deliver_in_any_order() {
    if !has_kubectl() {
        return;
    }
    let both = ["log-sidecar", "metrics-adapter"];
    let mut hasty_pod = bare_pod();
    hasty_pod["terminationGracePeriodSeconds"] = json!(30);
    let cases = [
        (
            workload("Job", "both", &both, &bare_pod()),
            json!(300),
            true,
        ),
        (
            workload("Job", "logs", &both[..1], &bare_pod()),
            json!(300),
            false,
        ),
        (
            workload("Job", "metrics", &both[1..], &bare_pod()),
            json!(300),
            true,
        ),
        (workload("Job", "hasty", &both, &hasty_pod), json!(30), true),
        (
            workload("Job", "plain", &[], &bare_pod()),
            Value::Null,
            false,
        ),
        (
            workload("ReplicaSet", "server", &both, &bare_pod()),
            Value::Null,
            false,
        ),
    ];
    let workloads = cases.each_ref().map(|(workload, ..)| workload.clone());

    for components in [both, [both[1], both[0]]] {
        let objects = build_beside_patterns(&kustomization(&components), &workloads);
        for (original, grace, awaits_scrape) in &cases {
            let built = objects
                .iter()
                .find(|it| it["metadata"] == original["metadata"])
                .unwrap();
            let pod = &built["spec"]["template"]["spec"];
            assert_eq!(pod["terminationGracePeriodSeconds"], *grace, "{built}");
            assert_eq!(
                pod.to_string().contains("AWAIT_SCRAPE"),
                *awaits_scrape,
                "{built}"
            );
        }
    }
}

#[test]
fn the_explicit_form_neither_copies_from_the_application_nor_changes_it() {
    if !has_kubectl() {
        return;
    }
    for component in ["leader-exec", "log-sidecar", "container-init"] {
        let mut pod = two_commands();
        pod["containers"][0]["volumeMounts"] =
            json!([{"name": "conf", "mountPath": "/a", "subPath": "a"}]);
        pod["initContainers"] =
            json!([{"name": component, "volumeMounts": [{"name": "logs", "mountPath": "/logs"}]}]);
        let objects =
            build_beside_patterns(&kustomization(&[component]), &[explicit(component, &pod)]);

        assert_eq!(
            objects[0]["spec"]["template"]["spec"]["containers"],
            pod["containers"]
        );
        let added = container(&objects[0], component);
        assert!(added["image"].is_string());
        assert_ne!(added["securityContext"]["runAsUser"], 1);
        let has_mount = |name| items(&added["volumeMounts"]).any(|it| it["name"] == name);
        assert!(has_mount("logs") && !has_mount("conf"), "{added}");
    }
}

#[test]
fn a_component_that_cannot_apply_fails_the_build() {
    if !has_kubectl() {
        return;
    }
    let exec = |pod| workload("Deployment", "app", &["leader-exec"], &pod);
    let with_helper =
        json!({"containers": [{"name": "proxy", "command": ["proxy"]}, {"name": "app"}]});
    let rollout = workload("Rollout", "app", &SIDECARS, &bare_pod());
    for (component, workload, message) in [
        ("leader-elector", exec(with_helper), "label value explicit"),
        ("leader-exec", exec(two_commands()), "label value explicit"),
        ("leader-elector", exec(bare_pod()), "which has a command"),
        ("leader-exec", exec(bare_pod()), "command"),
        (
            "log-sidecar",
            explicit("log-sidecar", &bare_pod()),
            "volumeMounts/2",
        ),
        ("metrics-adapter", rollout, "does not support this kind"),
    ] {
        let errors =
            try_beside_patterns(&kustomization(&[component]), &[workload]).expect_err(message);
        assert!(errors.contains(message), "{errors}");
    }
}
