//! Generates the Helm chart's blocks and the admission policies from the kustomize components.
//!
//! `cargo xtask docs` writes the files, and a test fails if one is stale.

mod policy;

use anyhow::{Context, Result};
use e2e::root;
use serde_json::Value;

const SIDECARS: [&str; 5] = [
    "ambassador-proxy",
    "container-init",
    "leader-elector",
    "log-sidecar",
    "metrics-adapter",
];
/// The further blocks of the chart, each with its file among the components.
const BLOCKS: [(&str, &str); 6] = [
    ("leader-elector-raft", "leader-elector-raft/sidecar.yaml"),
    ("leader-exec", "leader-exec/install.yaml"),
    ("leader-handover", "leader-handover/sidecar.yaml"),
    ("leader-label", "leader-label/sidecar.yaml"),
    ("metrics-adapter-job", "metrics-adapter/job.yaml"),
    ("pod-monitor", "pod-monitor/pod-monitor.yaml"),
];

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The first document of a file among the components, without its comments.
fn component(path: &str) -> String {
    let text = read(&format!("kubernetes/components/{path}"));
    let lines: Vec<&str> = text
        .lines()
        .take_while(|line| *line != "---")
        .filter(|line| !line.trim_start().starts_with('#'))
        .collect();
    lines.join("\n")
}

/// The outermost keys of an image's configuration file, or those of a pool.
fn configuration_keys(image: &str) -> String {
    let schema: Value =
        serde_json::from_str(&read(&format!("schemas/{image}.schema.json"))).expect("JSON");
    let mapping = schema.pointer("/definitions/PoolKeys").unwrap_or(&schema);
    let mut keys: Vec<&str> = mapping["properties"]
        .as_object()
        .expect("keys")
        .keys()
        .map(String::as_str)
        .collect();
    keys.sort_unstable();
    keys.join(" ")
}

fn chart_blocks() -> String {
    let mut text = "{{/* `cargo xtask docs` generates this file from kubernetes/components/ and schemas/. */}}\n".to_owned();
    let mut define = |name: String, body: String| {
        text +=
            &format!("\n{{{{- define \"container-patterns.{name}\" }}}}\n{body}\n{{{{- end }}}}\n");
    };
    for name in SIDECARS {
        define(
            format!("components.{name}"),
            component(&format!("{name}/sidecar.yaml")),
        );
        define(format!("keys.{name}"), configuration_keys(name));
    }
    for (name, path) in BLOCKS {
        define(format!("components.{name}"), component(path));
    }
    text
}

/// The path and the content of each generated file.
fn files() -> Vec<(String, String)> {
    let mut files = vec![(
        "kubernetes/helm/container-patterns/templates/_generated.tpl".to_owned(),
        chart_blocks(),
    )];
    files.extend(SIDECARS.map(|name| {
        (
            format!("kubernetes/policies/v1/{name}.yaml"),
            policy::manifest(name),
        )
    }));

    files
}

pub(crate) fn write() -> Result<()> {
    for (path, text) in files() {
        std::fs::write(root().join(&path), text).with_context(|| format!("writing {path}"))?;
    }
    Ok(())
}

#[test]
fn the_chart_and_the_policies_are_current() {
    if std::env::var_os("DOCS_WRITE").is_some() {
        write().unwrap();
    }
    for (path, text) in files() {
        assert!(
            read(&path) == text,
            "{path} is stale; run `cargo xtask docs`"
        );
    }
}
