//! Two applications in one namespace.

use super::*;

#[test]
fn a_workload_with_its_own_names_shares_no_object() {
    if !has_kubectl() {
        return;
    }
    let mut shop = workload("Deployment", "shop", &SIDECARS, &bare_pod());
    for sidecar in SIDECARS {
        shop["metadata"]["annotations"][format!("container-patterns/{sidecar}-config")] =
            json!(format!("shop-{sidecar}"));
    }

    for backend in ["leader-elector", "leader-elector-raft"] {
        let sidecars = SIDECARS.map(|it| if it == "leader-elector" { backend } else { it });
        let components = [&sidecars[..], &["leader-label"]].concat();
        let objects = build_beside_patterns(&kustomization(&components), &[shop.clone()]);
        assert_eq!(objects.len(), 1, "only the workload");

        let text = objects[0].to_string();
        assert!(!text.contains("secretName"));
        for (source, count) in [("configMap", 5), ("secret", 5), ("secretRef", 1)] {
            let own_name = format!(r#""{source}":{{"name":"shop-"#);
            assert_eq!(text.matches(&own_name).count(), count, "{source}");
        }
    }
}

#[test]
fn a_raft_group_is_named_after_its_election_or_its_annotation() {
    if !has_kubectl() {
        return;
    }
    let [shop, mut blog] =
        ["shop", "blog"].map(|it| workload("StatefulSet", it, &["leader-elector"], &bare_pod()));
    blog["metadata"]["annotations"] = json!({"container-patterns/group": "site"});
    let objects = build_beside_patterns(&kustomization(&["leader-elector-raft"]), &[shop, blog]);

    for (name, group) in [
        ("shop", "$(POD_NAMESPACE)/$(LEADER_ELECTOR_ELECTION)"),
        ("blog", "site"),
    ] {
        let variables = &container(find(&objects, "StatefulSet", name), "leader-elector")["env"];
        assert_eq!(variables[0]["name"], "LEADER_ELECTOR_ELECTION");
        assert_eq!(variables[1]["name"], "POD_NAMESPACE");
        assert_eq!(
            variables[2],
            json!({"name": "LEADER_ELECTOR_GROUP", "value": group})
        );
    }
}

#[test]
fn a_name_prefix_renames_the_leases_that_a_role_allows() {
    if !has_kubectl() {
        return;
    }
    let kinds = [
        "Deployment",
        "StatefulSet",
        "DaemonSet",
        "ReplicaSet",
        "Job",
        "CronJob",
    ];
    let names = kinds.map(str::to_lowercase);
    let mut objects = vec![json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "Role",
        "metadata": {"name": "own"},
        "rules": [{"resourceNames": names}, {"resourceNames": ["my-job", "other"]}],
    })];
    for (kind, name) in kinds.into_iter().zip(&names) {
        let mut workload = workload(kind, name, &["leader-elector"], &bare_pod());
        if kind == "CronJob" {
            workload["apiVersion"] = json!("batch/v1");
            workload["spec"] = json!({"jobTemplate": {"spec": workload["spec"]}});
        }
        objects.push(workload);
    }
    let mut kustomization = kustomization(&["leader-elector"]);
    kustomization["namePrefix"] = json!("my-");

    let objects = build_beside_patterns(&kustomization, &objects);
    let rules = &find(&objects, "Role", "my-own")["rules"];
    assert_eq!(
        rules[0]["resourceNames"],
        json!(names.map(|it| format!("my-{it}")))
    );
    assert_eq!(rules[1]["resourceNames"], json!(["my-job", "other"]));
}
