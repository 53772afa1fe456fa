//! `docs/map.md`: where to make a change, and every source file with its first sentence.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The document, from the root of the workspace.
pub(super) const FILE: &str = "docs/map.md";

const HEAD: &str = "# Map\n\n\
                    Where to make a change, and what each source file is for. \
                    `cargo xtask docs` writes this page.\n";

/// Frequent changes, and the files to open for them.
const CHANGES: [(&str, &[&str]); 26] = [
    (
        "a flag of one image",
        &["images/scatter-gather/src/config.rs"],
    ),
    (
        "a flag of all images",
        &["crates/management/src/settings/shared.rs"],
    ),
    (
        "a metric of one image",
        &["images/scatter-gather/src/metrics.rs"],
    ),
    (
        "health checks, the admin interface",
        &[
            "crates/management/src/api.rs",
            "crates/management/src/api/admin.rs",
        ],
    ),
    (
        "what happens when a process is asked to stop",
        &[
            "crates/management/src/lifecycle.rs",
            "crates/management/src/supervisor.rs",
        ],
    ),
    (
        "how YAML files are read, and their errors",
        &[
            "crates/management/src/settings/field.rs",
            "crates/management/src/settings/yaml.rs",
        ],
    ),
    (
        "ambassador-proxy: how a Redis command is routed",
        &["images/ambassador-proxy/src/protocol/commands.rs"],
    ),
    (
        "ambassador-proxy: a key of a pool",
        &[
            "images/ambassador-proxy/src/config/keys.rs",
            "images/ambassador-proxy/src/config/pools.rs",
        ],
    ),
    (
        "container-init: signals, reaping, the steps of a stop",
        &[
            "images/container-init/src/supervisor.rs",
            "images/container-init/src/supervisor/stop.rs",
        ],
    ),
    (
        "container-init: a kind of check or hook",
        &[
            "images/container-init/src/probe.rs",
            "images/container-init/src/hook.rs",
        ],
    ),
    (
        "leader-elector: a call of the API",
        &[
            "images/leader-elector/src/api/route.rs",
            "images/leader-elector/src/api/calls.rs",
        ],
    ),
    (
        "leader-elector: when a lease is given or lost",
        &["crates/raft-leases/src/election.rs"],
    ),
    (
        "log-sidecar: redaction",
        &["images/log-sidecar/src/redaction.rs"],
    ),
    (
        "log-sidecar: rotation, which files are new",
        &[
            "images/log-sidecar/src/tail/scan.rs",
            "images/log-sidecar/src/tail/identity.rs",
        ],
    ),
    (
        "log-sidecar: uploads, retries, checkpoints",
        &[
            "images/log-sidecar/src/save.rs",
            "images/log-sidecar/src/journal.rs",
        ],
    ),
    (
        "metrics-adapter: a type of statsd line",
        &["crates/statsd/src/samples.rs"],
    ),
    (
        "metrics-adapter: a key of a JMX rule",
        &["images/metrics-adapter/src/jmx_rules/config/rule.rs"],
    ),
    (
        "scatter-gather: a merger",
        &[
            "images/scatter-gather/src/merge/builtin.rs",
            "images/scatter-gather/src/config/route.rs",
        ],
    ),
    (
        "scatter-gather: retries and hedging",
        &[
            "images/scatter-gather/src/gather.rs",
            "images/scatter-gather/src/hedge.rs",
        ],
    ),
    (
        "workqueue-worker: a kind of stage",
        &[
            "images/workqueue-worker/src/pipeline.rs",
            "images/workqueue-worker/src/config/stage.rs",
            "images/workqueue-worker/src/queue/flow.rs",
        ],
    ),
    (
        "workqueue-worker: how a command is run",
        &[
            "images/workqueue-worker/src/attempt.rs",
            "images/workqueue-worker/src/exec.rs",
        ],
    ),
    (
        "thread dumps and profiles",
        &["crates/stacks/src/dump.rs", "crates/stacks/src/profile.rs"],
    ),
    (
        "a platform of `--replicate`",
        &["crates/replicas/src/lib.rs"],
    ),
    ("an object store", &["crates/object-storage/src/lib.rs"]),
    (
        "a test that every image must pass",
        &["crates/testing/src/conformance.rs"],
    ),
    ("what `cargo xtask setup` installs", &["xtask/src/setup.rs"]),
];

/// What the document should be.
pub(super) fn render(root: &Path) -> Result<String> {
    let mut text = HEAD.to_owned();
    text += &changes(root)?;

    for group in ["images", "crates"] {
        for folder in entries(&root.join(group))? {
            text += &section(root, &folder)?;
        }
    }
    for folder in ["bench", "tests/e2e", "xtask"] {
        text += &section(root, &root.join(folder))?;
    }
    Ok(text)
}

/// The table of frequent changes.
fn changes(root: &Path) -> Result<String> {
    let mut text = "\n| to change | open |\n| --- | --- |\n".to_owned();
    for (change, files) in CHANGES {
        for file in files {
            ensure!(root.join(file).is_file(), "{file} does not exist");
        }
        let files: Vec<String> = files
            .iter()
            .map(|file| format!("[`{file}`](../{file})"))
            .collect();
        text += &format!("| {change} | {} |\n", files.join(", "));
    }
    Ok(text)
}

/// The table of a crate's source files; empty when none of them says what it is for.
fn section(root: &Path, folder: &Path) -> Result<String> {
    let mut files = Vec::new();
    collect(&folder.join("src"), &mut files)?;
    // A module stands before its parts.
    files.sort_by_key(|file| file.with_extension(""));

    let mut rows = String::new();
    for file in files {
        let purpose = purpose(&fs::read_to_string(&file)?);
        let path = file.strip_prefix(folder)?.display();
        if !purpose.is_empty() {
            rows += &format!("| `{path}` | {purpose} |\n");
        }
    }
    if rows.is_empty() {
        return Ok(rows);
    }
    let name = folder.strip_prefix(root)?.display();
    Ok(format!(
        "\n## `{name}`\n\n| file | purpose |\n| --- | --- |\n{rows}"
    ))
}

/// All files of source in a folder and below, without tests and what only starts the program.
fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    for path in entries(folder)? {
        match path.file_name().and_then(|name| name.to_str()) {
            Some("tests" | "tests.rs" | "main.rs") => {}
            _ if path.is_dir() => collect(&path, files)?,
            Some(name) if name.ends_with(".rs") => files.push(path),
            _ => {}
        }
    }
    Ok(())
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// The first sentence of the comment at the head of a file, as a cell of a table.
fn purpose(source: &str) -> String {
    let lines = source
        .lines()
        .map_while(|line| line.strip_prefix("//!"))
        .map(str::trim);
    let text = lines
        .take_while(|line| !line.is_empty())
        .collect::<Vec<_>>()
        .join(" ");
    let end = text.find(". ").map_or(text.len(), |end| end + 1);
    // Links are for the documentation of the code.
    text[..end]
        .replace("[`", "`")
        .replace("`]", "`")
        .replace('|', "\\|")
}

#[test]
fn the_map_is_fresh() {
    let root = e2e::root();
    let written = fs::read_to_string(root.join(FILE)).unwrap();
    assert!(
        written == render(&root).unwrap(),
        "{FILE} is stale; run `cargo xtask docs`"
    );
}
