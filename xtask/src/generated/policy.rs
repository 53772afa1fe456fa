//! Turns the patch of a component into a MutatingAdmissionPolicy, whose mutations are expressions in CEL.

use serde_json::Value;

use super::component;

/// A text that [`literal`] writes without quotes.
const CONFIG: &str = "variables.config";
/// Longest list or mapping that is written on one line.
const LINE_MAX: usize = 80;
/// The path of the sidecar after the patch has added it.
const SIDECAR: &str = "/spec/initContainers/0";

/// The election defaults to the name of the workload. A ReplicaSet adds a hash to that, and the Job of a CronJob a time.
const ELECTION: &str = r#"    - name: owner
      expression: >-
        object.metadata.?ownerReferences[?0].name.or(object.metadata.?name).orValue("default")
    - name: suffix
      expression: >-
        "pod-template-hash" in object.metadata.labels || "rollouts-pod-template-hash" in object.metadata.labels ?
        variables.owner.find("-[^-]+$") :
        "job-name" in object.metadata.labels ? variables.owner.find("-[0-9]{8}$") : ""
    - name: election
      expression: >-
        object.metadata.?annotations[?"container-patterns/election"]
        .orValue(variables.owner.substring(0, size(variables.owner) - size(variables.suffix)))
"#;

pub(super) fn manifest(name: &str) -> String {
    let election = if name == "leader-elector" {
        ELECTION
    } else {
        ""
    };
    let patches = patches(name).join(" +\n").replace('\n', "\n          ");
    format!(
        r#"# `cargo xtask docs` generates this file from kubernetes/components/{name}/.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: container-patterns-{name}
spec:
  matchConstraints:
    objectSelector:
      matchLabels: {{container-patterns/{name}: enabled}}
    resourceRules:
      - {{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}}
  matchConditions:
    - name: lacks-sidecar
      expression: >-
        !(object.spec.containers + object.spec.?initContainers.orValue([])).exists(it, it.name == "{name}")
  failurePolicy: Fail
  reinvocationPolicy: Never
  variables:
    - name: config
      expression: >-
        object.metadata.?annotations[?"container-patterns/{name}-config"].orValue("{name}")
{election}  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |-
          {patches}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: container-patterns-{name}
spec:
  policyName: container-patterns-{name}
"#
    )
}

fn pod_spec(path: &str) -> Value {
    let mut patch: Value = serde_saphyr::from_str(&component(path)).expect("YAML");
    patch["spec"]["template"]["spec"].take()
}

/// Expressions that each give a list of JSON patches.
fn patches(name: &str) -> Vec<String> {
    let mut spec = pod_spec(&format!("{name}/sidecar.yaml"));
    use_config_variable(&mut spec, name);
    let mut patches = vec![
        when(
            "!has(object.spec.initContainers)",
            &add("/spec/initContainers", "[]"),
        ),
        when("!has(object.spec.volumes)", &add("/spec/volumes", "[]")),
        add(SIDECAR, &literal(&spec["initContainers"][0])),
    ];
    for volume in spec["volumes"].as_array().expect("volumes") {
        patches.push(add("/spec/volumes/-", &literal(volume)));
    }
    if let Some(shares) = spec.get("shareProcessNamespace") {
        patches.push(add("/spec/shareProcessNamespace", &literal(shares)));
    }
    if spec["initContainers"][0]["securityContext"]
        .get("runAsUser")
        .is_none()
    {
        for key in ["runAsUser", "runAsGroup", "runAsNonRoot"] {
            let value = format!("object.spec.containers[0].?securityContext.?{key}");
            let copy = add(
                &format!("{SIDECAR}/securityContext/{key}"),
                &format!("{value}.value()"),
            );
            patches.push(when(&format!("{value}.hasValue()"), &copy));
        }
    }
    for resource in ["cpu", "memory"] {
        let default_request = &spec["initContainers"][0]["resources"]["requests"][resource];
        patches.extend(resource_patches(name, resource, default_request));
    }
    patches.extend(own_patches(name));
    patches.extend(job_patches(name));
    patches
}

/// The patches for the annotations that set the request and the limit of a resource.
fn resource_patches(name: &str, resource: &str, default_request: &Value) -> Vec<String> {
    let annotation = |bound: &str| {
        format!(r#"object.metadata.?annotations[?"container-patterns/{name}-{resource}-{bound}"]"#)
    };
    let copy = |value: &str, bound: &str| {
        let path = format!("{SIDECAR}/resources/{bound}s/{resource}");
        add(&path, &format!("{value}.value()"))
    };
    let request = annotation("request");
    let limit = annotation("limit");

    // Kubernetes rejects a pod whose request exceeds its limit. The user's own request is applied afterwards.
    let is_below_default = format!(
        "{limit}.hasValue() && isQuantity({limit}.value()) && \
         quantity({limit}.value()).isLessThan(quantity({default_request}))"
    );
    vec![
        when(&is_below_default, &copy(&limit, "request")),
        when(&format!("{request}.hasValue()"), &copy(&request, "request")),
        when(&format!("{limit}.hasValue()"), &copy(&limit, "limit")),
    ]
}

/// The counterparts of the patches in a component's `kustomization.yaml`.
fn own_patches(name: &str) -> Vec<String> {
    match name {
        "leader-elector" => vec![
            when(
                "!has(object.metadata.annotations)",
                &add("/metadata/annotations", "{}"),
            ),
            add(
                "/metadata/annotations/container-patterns~1election",
                "variables.election",
            ),
        ],
        "container-init" => {
            let process = r#"object.metadata.?annotations[?"container-patterns/process"]"#;
            let flag = add(
                &format!("{SIDECAR}/args/-"),
                &format!(r#""--process=" + {process}.value()"#),
            );
            vec![when(&format!("{process}.hasValue()"), &flag)]
        }
        // The sidecar starts first, and would create a missing `subPath` as a directory.
        "log-sidecar" => vec![format!(
            r#"object.spec.containers[0].?volumeMounts.orValue([])
  .filter(it, !has(it.subPath) && !has(it.subPathExpr) && !it.?readOnly.orValue(false))
  .map(it, JSONPatch{{op: "add", path: "{SIDECAR}/volumeMounts/-", value: {{"name": it.name, "mountPath": it.mountPath}}}})"#
        )],
        _ => Vec::new(),
    }
}

/// Gives the sidecars of a Job the time to deliver what its program has left.
fn job_patches(name: &str) -> Vec<String> {
    const IS_JOB: &str = r#""job-name" in object.metadata.labels"#;
    // The API server has already put its default in the place of a missing grace period.
    let grace = when(
        &format!("{IS_JOB} && object.spec.?terminationGracePeriodSeconds.orValue(30) == 30"),
        &add("/spec/terminationGracePeriodSeconds", "300"),
    );
    match name {
        "log-sidecar" => vec![grace],
        "metrics-adapter" => {
            let spec = pod_spec("metrics-adapter/job.yaml");
            let variables = spec["initContainers"][0]["env"]
                .as_array()
                .expect("variables");
            let set = |it| when(IS_JOB, &add(&format!("{SIDECAR}/env/-"), &literal(it)));
            variables.iter().map(set).chain([grace]).collect()
        }
        _ => Vec::new(),
    }
}

/// Lets the references to the ConfigMap and the Secret `name` follow the pod's annotation.
fn use_config_variable(value: &mut Value, name: &str) {
    for key in ["configMap", "secret", "secretRef"] {
        if value[key]["name"] == name {
            value[key]["name"] = CONFIG.into();
        }
    }
    match value {
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| use_config_variable(item, name)),
        Value::Object(members) => members
            .values_mut()
            .for_each(|member| use_config_variable(member, name)),
        _ => {}
    }
}

fn add(path: &str, value: &str) -> String {
    format!(r#"[JSONPatch{{op: "add", path: "{path}", value: {value}}}]"#)
}

fn when(condition: &str, patch: &str) -> String {
    format!("({condition} ?\n  {patch} : [])")
}

/// Writes a value in CEL, whose lists and mappings need `dyn` around elements of different types.
fn literal(value: &Value) -> String {
    let (brackets, elements): (_, Vec<(String, &Value)>) = match value {
        Value::Array(items) => (
            ['[', ']'],
            items.iter().map(|item| (String::new(), item)).collect(),
        ),
        Value::Object(members) => {
            let mut members: Vec<_> = members
                .iter()
                .filter(|(_, member)| !member.is_null())
                .collect();
            members.sort_by_key(|(key, _)| (*key != "name", *key));
            (
                ['{', '}'],
                members
                    .into_iter()
                    .map(|(key, member)| (format!("{key:?}: "), member))
                    .collect(),
            )
        }
        _ if value == CONFIG => return CONFIG.to_owned(),
        _ => return value.to_string(),
    };

    let is_uniform = elements.len() == 1 || elements.iter().all(|(_, element)| element.is_string());
    let write = |(key, element): &(String, &Value)| {
        let text = literal(element);
        if is_uniform {
            format!("{key}{text}")
        } else {
            format!("{key}dyn({text})")
        }
    };
    let texts: Vec<String> = elements.iter().map(write).collect();
    let [open, close] = brackets;
    let line = texts.join(", ");
    if line.len() <= LINE_MAX {
        return format!("{open}{line}{close}");
    }
    format!(
        "{open}\n  {}\n{close}",
        texts.join(",\n").replace('\n', "\n  ")
    )
}
