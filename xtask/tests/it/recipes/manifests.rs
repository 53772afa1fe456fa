//! Rules for the recipes in Kubernetes, as kustomize builds them.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use super::kustomize::{build, containers, find, has_kubectl, items};
use super::{GRACE_S, assert_tag, image, services};
use crate::{files, read, recipes, root};

/// The manifest that is applied by itself, because it needs a privileged namespace.
const NODE_AGENT: &str = "kubernetes/log-saver/node.yaml";

/// The objects of a recipe and of its variants.
fn manifests(recipe: &str) -> Vec<Value> {
    let mut objects = Vec::new();
    for path in files() {
        if !path.starts_with(&format!("kubernetes/{recipe}/")) {
            continue;
        }
        if let Some(dir) = path.strip_suffix("/kustomization.yaml") {
            objects.extend(build(&root().join(dir)));
        } else if path == NODE_AGENT {
            objects.extend(serde_saphyr::from_multiple::<Value>(&read(&path)).expect("YAML"));
        }
    }
    objects
}

/// The pod templates of a recipe.
fn pods(recipe: &str) -> Vec<Value> {
    let objects = manifests(recipe);
    objects
        .iter()
        .map(|it| &it["spec"]["template"]["spec"])
        .filter(|pod| pod.is_object())
        .cloned()
        .collect()
}

/// The value of the variable whose name ends with this text.
fn variable<'a>(container: &'a Value, ending: &str) -> Option<&'a str> {
    let matches = |it: &&Value| {
        it["name"]
            .as_str()
            .is_some_and(|name| name.ends_with(ending))
    };
    items(&container["env"]).find(matches)?["value"].as_str()
}

#[test]
fn pods_are_hardened_limited_and_watched() {
    if !has_kubectl() {
        return;
    }
    for recipe in recipes() {
        for pod in pods(&recipe) {
            assert_eq!(pod["enableServiceLinks"], false, "{recipe}");
            let given = pod["terminationGracePeriodSeconds"].as_u64().unwrap_or(30);
            let text = pod.to_string();
            assert!(!text.contains("_GRACE"), "adapt this test");
            let grace = text.split_once("--grace=").map_or(GRACE_S, |(_, rest)| {
                let (seconds, _) = rest.split_once('s').expect("a unit");
                seconds.parse().expect("seconds")
            });
            assert!(given > grace, "{recipe}");

            // Only root can read the log files of a node.
            let of_node = pod["volumes"].to_string().contains("hostPath");
            let user = if of_node { 0 } else { 65532 };
            assert!(
                of_node || pod["securityContext"]["runAsNonRoot"] == true,
                "{recipe}"
            );
            assert_eq!(pod["securityContext"]["runAsUser"], user, "{recipe}");
            for container in containers(&pod) {
                let name = &container["name"];
                let context = &container["securityContext"];
                assert_eq!(context["readOnlyRootFilesystem"], true, "{recipe}: {name}");
                assert_eq!(
                    context["allowPrivilegeEscalation"], false,
                    "{recipe}: {name}"
                );
                assert_eq!(
                    context["capabilities"]["drop"],
                    json!(["ALL"]),
                    "{recipe}: {name}"
                );
                assert!(
                    container["resources"]["limits"].is_object(),
                    "{recipe}: {name}"
                );
                // Containers that exit before the others start need no probes.
                let ends = pod["initContainers"]
                    .as_array()
                    .is_some_and(|it| it.contains(&container))
                    && container["restartPolicy"] != "Always";
                let probes =
                    ["livenessProbe", "readinessProbe"].map(|it| container[it].is_object());
                assert_eq!(probes, [!ends; 2], "{recipe}: {name}");
                // A native sidecar has only the time that the application leaves it.
                if container["restartPolicy"] == "Always" {
                    let pre_drain = variable(&container, "_PRE_DRAIN");
                    assert_eq!(pre_drain, Some("0s"), "{recipe}: {name}");
                }
                assert_tag(container["image"].as_str().expect("an image"));
            }
        }
    }
}

#[test]
fn manifests_are_what_kubernetes_takes() {
    if !has_kubectl() {
        return;
    }
    let Some(programs) = testing::python::programs("kubernetes-validate==1.34.1") else {
        return;
    };
    let mut objects: Vec<Value> = recipes().iter().flat_map(|it| manifests(it)).collect();
    // The schemas of Kubernetes do not have the objects of KEDA.
    objects.retain(|it| it["apiVersion"] != "keda.sh/v1alpha1");
    let documents: Vec<String> = objects.iter().map(Value::to_string).collect();
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("all.yaml");
    std::fs::write(&file, documents.join("\n---\n")).expect("a file");

    let mut validate = Command::new(programs.join("kubernetes-validate"));
    validate.arg("--strict").arg(file);
    testing::python::checked(&mut validate).unwrap_or_else(|said| panic!("{said}"));
}

#[test]
fn compose_and_kubernetes_run_the_same_containers() {
    if !has_kubectl() {
        return;
    }
    for recipe in recipes() {
        // Copies of a service are numbered: memcached-0, memcached-1, …
        let base = |name: &str| match name.rsplit_once('-') {
            Some((base, number)) if number.parse::<u32>().is_ok() => base.to_owned(),
            _ => name.to_owned(),
        };
        let composed: BTreeSet<_> = services(&recipe)
            .iter()
            .map(|(name, it)| (base(name), image(it)))
            // Kubernetes has pods of its own.
            .filter(|(name, _)| name != "pod")
            // In Kubernetes, certificates come from Secrets.
            .filter(|(name, _)| name != "certificates")
            // A list of URLs cannot follow the pods of a StatefulSet.
            .filter(|(name, _)| name != "top-ten")
            .collect();
        let deployed: BTreeSet<_> = pods(&recipe)
            .iter()
            .flat_map(containers)
            .map(|it| (it["name"].clone(), it["image"].clone()))
            .map(|(name, image)| {
                let text = |it: Value| it.as_str().expect("text").to_owned();
                (text(name), text(image))
            })
            .collect();
        if deployed.is_empty() {
            // tests/it/names.rs lists the recipes without manifests.
            continue;
        }
        assert_eq!(composed, deployed, "{recipe}");
    }
}

#[test]
fn sharded_cache_has_one_configuration() {
    if !has_kubectl() {
        return;
    }
    let composed: Value = serde_saphyr::from_str(&read("compose/sharded-cache/nutcracker.yml"))
        .expect("the recipe's configuration");
    let maps = manifests("sharded-cache");
    let map = maps
        .iter()
        .find(|it| it["metadata"]["name"] == "ambassador-proxy");
    let text = map.expect("a ConfigMap")["data"]["nutcracker.yml"]
        .as_str()
        .expect("text");
    // In Kubernetes, the name of the headless Service follows the name of a pod.
    let text = text.replace(".memcached:", ":").replace(".redis:", ":");
    let deployed: Value = serde_saphyr::from_str(&text).expect("the ConfigMap's configuration");
    assert_eq!(composed, deployed);
}

/// Compares the settings that are not in files. Both forms of the recipe use the same files.
#[test]
fn metrics_containers_are_started_alike() {
    if !has_kubectl() {
        return;
    }
    let texts = |list: &Value| -> Vec<String> {
        list.as_array()
            .into_iter()
            .flatten()
            .map(|it| it.as_str().expect("text").to_owned())
            .collect()
    };
    let composed = services("metrics");
    let deployed: Vec<Value> = pods("metrics").iter().flat_map(containers).collect();
    let named = |name: &'static str| deployed.iter().filter(move |it| it["name"] == name);

    let adapters: BTreeSet<_> = composed
        .iter()
        .filter(|(name, _)| name.starts_with("metrics-adapter-"))
        .map(|(_, it)| texts(&it["command"]))
        .collect();
    let sidecars: BTreeSet<_> = named("metrics-adapter")
        .map(|it| texts(&it["args"]))
        .collect();
    assert_eq!(adapters, sidecars);
    let limits = &composed["metrics-adapter-0"]["environment"];
    for sidecar in named("metrics-adapter") {
        for (name, value) in limits.as_object().expect("variables") {
            assert_eq!(variable(sidecar, name), value.as_str());
        }
    }

    let prometheus = named("prometheus").next().expect("a Prometheus");
    assert_eq!(
        texts(&prometheus["command"]),
        texts(&composed["prometheus"]["entrypoint"])
    );
    assert_eq!(
        texts(&prometheus["args"]),
        texts(&composed["prometheus"]["command"])
    );
    let shop = named("shop").next().expect("a shop");
    assert_eq!(shop["command"], composed["shop"]["command"]);
}

#[test]
fn container_init_containers_are_started_alike() {
    if !has_kubectl() {
        return;
    }
    let composed = services("container-init");
    for container in pods("container-init").iter().flat_map(containers) {
        // Only the manifests have the sidecar.
        if container["restartPolicy"] == "Always" {
            continue;
        }
        let name = container["name"].as_str().expect("a name");
        assert_eq!(container["command"], composed[name]["entrypoint"], "{name}");
        assert_eq!(container["args"], composed[name]["command"], "{name}");
    }
}

/// KEDA polls from its own namespace, where the short name of the queue's Service does not resolve.
#[test]
fn keda_asks_the_queue_under_its_full_name() {
    if !has_kubectl() {
        return;
    }
    let objects = build(&root().join("kubernetes/workqueue/keda"));
    let scaler = find(&objects, "ScaledObject", "worker");
    let namespace = scaler["metadata"]["namespace"]
        .as_str()
        .expect("a namespace");
    assert_eq!(
        scaler["spec"]["triggers"][0]["metadata"]["url"],
        format!("http://workqueue-worker.{namespace}.svc:8650/scale?slots=1")
    );
}

/// The test cluster has a single node, so only the manifests can show this.
#[test]
fn the_members_of_a_raft_group_are_spread_and_share_one_disruption_budget() {
    if !has_kubectl() {
        return;
    }
    for dir in [
        "kubernetes/leader-election",
        "kubernetes/leader-election/two-replicas",
    ] {
        let objects = build(&root().join(dir));
        let budget = &find(&objects, "PodDisruptionBudget", "app")["spec"];
        assert_eq!(budget["maxUnavailable"], 1, "{dir}");

        let mut members = 0;
        for set in objects.iter().filter(|it| it["kind"] == "StatefulSet") {
            let pod = &set["spec"]["template"];
            for (key, value) in budget["selector"]["matchLabels"]
                .as_object()
                .expect("labels")
            {
                assert_eq!(pod["metadata"]["labels"][key], *value, "{dir}");
            }
            let spread = &pod["spec"]["topologySpreadConstraints"][0];
            assert_eq!(spread["topologyKey"], "kubernetes.io/hostname", "{dir}");
            assert_eq!(spread["labelSelector"], budget["selector"], "{dir}");
            members += set["spec"]["replicas"].as_u64().expect("a number");
        }
        assert_eq!(members, 3, "{dir}");
    }
}

/// With the default timeout of one second, the kubelet kills healthy containers when their node is short of CPU.
/// The chart and the policies are generated from the components, so they follow the same rule.
#[test]
fn liveness_probes_tolerate_a_busy_node() {
    let is_manifest = |path: &&String| {
        let is_shipped = path.starts_with("kubernetes/") || path.starts_with("xtask/src/");
        (is_shipped && path.contains(".yaml")) || path.ends_with(".md")
    };
    let indent = |line: &str| line.len() - line.trim_start().len();

    let mut probes = 0;
    for path in files().iter().filter(is_manifest) {
        let text = read(path);
        let lines: Vec<&str> = text.lines().collect();
        for (index, key) in lines.iter().enumerate() {
            if !key.trim_start().starts_with("livenessProbe:") {
                continue;
            }
            let settings: Vec<&str> = lines[index + 1..]
                .iter()
                .take_while(|line| indent(line) > indent(key))
                .map(|line| line.trim_start())
                .collect();

            let place = format!("{path}:{}", index + 1);
            for setting in ["timeoutSeconds: 10", "failureThreshold: 6"] {
                assert!(settings.contains(&setting), "{place} lacks {setting}");
            }
            let has_period = settings.iter().any(|it| it.starts_with("periodSeconds"));
            assert!(!has_period, "{place} changes the default period");
            probes += 1;
        }
    }
    assert!(probes > 0);
}
