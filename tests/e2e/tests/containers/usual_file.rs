//! An image reads its usual file in `/etc/IMAGE/` unless the call has its settings elsewhere.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use e2e::docker::docker;

/// Images with the name of their usual file, and a valid content.
const FILES: [(&str, &str, &str); 6] = [
    (
        "ambassador-proxy",
        "nutcracker.yml",
        "a: {listen: '127.0.0.1:1', servers: ['127.0.0.1:2:1']}",
    ),
    ("leader-elector", "leader-elector.yml", "backend: single"),
    (
        "log-sidecar",
        "log-sidecar.yml",
        "{logs: [{stream: a, path: /logs/a.log}], store: {url: 'file:///var/lib/log-sidecar/a'}}",
    ),
    (
        "metrics-adapter",
        "metrics-adapter.yml",
        "inputs: [{type: statsd, udp: ':8125'}]",
    ),
    (
        "scatter-gather",
        "routes.yml",
        "routes: [{path: /a, shards: 2, leaf: {url: 'http://127.0.0.1/{shard}'}, merge: {topk: {at: /a, by: /b, n: 1}}}]",
    ),
    (
        "workqueue-worker",
        "pipeline.yml",
        "stages: {copy: {run: [cat]}}",
    ),
];

/// Runs an image with a file in `/etc/IMAGE/`. `modes` are those of the directory and of the file.
fn run(image: &str, name: &str, content: &str, modes: [u32; 2], arguments: &str) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join(name);
    fs::write(&file, content)?;
    for (path, mode) in [dir.path(), &file].into_iter().zip(modes) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    let command = format!(
        "run --rm --network=none --volume={}:/etc/{image}:ro {image}:{} {arguments}",
        dir.path().display(),
        env!("CARGO_PKG_VERSION")
    );
    docker(&command.split(' ').collect::<Vec<_>>())
}

#[test]
fn check_reads_the_file_or_names_the_permissions_that_prevent_it() -> Result<()> {
    for (image, name, content) in FILES {
        run(image, name, content, [0o755, 0o644], "check")?;

        for (modes, obstacle) in [
            ([0o700, 0o644], format!("/etc/{image} has mode 0700")),
            ([0o755, 0o600], format!("/etc/{image}/{name} has mode 0600")),
        ] {
            let error = run(image, name, content, modes, "check").unwrap_err();
            let error = format!("{error:#}");
            ensure!(
                error.contains(&obstacle) && error.contains("is user 65532"),
                "{error}"
            );
        }
    }
    Ok(())
}

#[test]
fn calls_that_work_without_a_file_ignore_it() -> Result<()> {
    for (image, name, arguments) in [
        (
            "leader-elector",
            "leader-elector.yml",
            "check --backend=single",
        ),
        ("workqueue-worker", "pipeline.yml", "install /tools"),
    ] {
        run(image, name, "[not valid", [0o755, 0o644], arguments)?;
    }
    Ok(())
}
