//! Runs each image with few file descriptors, without optional system calls, and at its process limit.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::docker::{Engine, docker, inspect};
use e2e::{root, wait};
use serde_json::Value;

use crate::images::{commands, python_image, start, stop};

const RESPONSE_WITHIN: Duration = Duration::from_secs(90);
/// Suffixes of the paths that stop the process.
const ENDING: [&str; 3] = ["/preempt", "/shutdown", "/quitquitquit"];
/// The images whose READMEs start them alone, with their admin ports.
const IMAGES: [(&str, u16); 6] = [
    ("leader-elector", 9612),
    ("ambassador-proxy", 9622),
    ("metrics-adapter", 9632),
    ("log-sidecar", 9642),
    ("workqueue-worker", 9652),
    ("scatter-gather", 9662),
];

#[test]
fn every_image_responds_on_every_route_and_stops_cleanly() -> Result<()> {
    for (image, admin_port) in IMAGES {
        let readme = std::fs::read_to_string(root().join(format!("images/{image}/README.md")))?;
        let command = commands(&readme, image).into_iter().next().context(image)?;
        run_restricted(&command, admin_port).context(image)?;
    }

    let wrapped = format!(
        "docker run --mount type=bind,source={},target=/init {} /init --exit-map 143=0 -- sleep 600",
        e2e::binaries().join("container-init").display(),
        python_image()
    );
    run_restricted(&wrapped, 9672).context("container-init")
}

fn run_restricted(command: &str, admin_port: u16) -> Result<()> {
    let restricted = format!(
        "docker run --no-healthcheck --memory 256m --pids-limit 64 --ulimit nofile=64 \
         --security-opt no-new-privileges --security-opt seccomp={}",
        root().join("tests/e2e/seccomp.json").display()
    );
    let command = command.replacen("docker run", &restricted, 1);
    let container = start(&Engine::default(), &command, "65532:65532")?;
    let process = inspect(&container.id, "{{.State.Pid}}")?;
    let send = |method: &str, path: &str| curl(&process, method, admin_port, path);
    wait::until("the image has started", RESPONSE_WITHIN, || {
        let response = send("GET", "/mgmt/v1/lifecycle").unwrap_or_default();
        Ok(response.contains("\"running\"").then_some(()))
    })?;

    // From here on, the kernel refuses every new thread and process.
    docker(&["update", "--pids-limit", "1", &container.id])?;
    let index: Value = serde_json::from_str(&send("GET", "/mgmt/v1")?)?;
    for endpoint in index["endpoints"].as_array().context("the endpoints")? {
        let method = endpoint["method"].as_str().context("a method")?;
        let path = endpoint["path"].as_str().context("a path")?;
        if !ENDING.iter().any(|ending| path.ends_with(ending)) {
            send(method, &path.replace(['{', '}'], ""))?;
        }
    }
    ensure!(send("GET", "/metrics")?.contains("mgmt_state"));
    stop(&container)
}

/// Sends a request in the network of a process. Any status counts as a response.
fn curl(process: &str, method: &str, port: u16, path: &str) -> Result<String> {
    let output = Command::new("nsenter")
        .args([
            "--target",
            process,
            "--net",
            "curl",
            "--silent",
            "--show-error",
        ])
        .args([
            "--noproxy",
            "*",
            "--header",
            "X-Mgmt: 1",
            "--request",
            method,
        ])
        .arg(format!("http://127.0.0.1:{port}{path}"))
        .output()
        .context("start nsenter")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{method} {path}: {error}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// With `fs.protected_regular`, which systemd sets, a sticky directory keeps a user from opening another one's file.
#[test]
fn no_image_has_a_sticky_directory() -> Result<()> {
    for (image, _) in IMAGES {
        let name = format!("{image}:{}", env!("CARGO_PKG_VERSION"));
        let id = docker(&["create", "--network=none", &name])?;
        let mut export = Command::new("sh");
        let listing = export
            .args(["-c", r#"docker export "$0" | tar --list --verbose"#, &id])
            .output();
        docker(&["rm", "--volumes", &id])?;

        let listing = String::from_utf8(listing?.stdout)?;
        ensure!(listing.contains(image), "{image} has no binary: {listing}");
        for line in listing.lines() {
            // Docker adds /dev/shm to every container.
            let is_sticky = matches!(line.as_bytes().get(9), Some(b't' | b'T'));
            ensure!(!is_sticky || line.contains(" dev/"), "{image}: {line}");
        }
    }
    Ok(())
}
