//! Breaks the pod of the manual and a project of ordinary services, and expects the status to name each cause in time.
//!
//! The modules that are named after images are the rows of the table of routine operations. Each test is a cell, and its
//! name begins with the operation.

mod ambassador_proxy;
mod container_init;
mod deployment;
mod journal;
mod leader_elector;
mod log_sidecar;
mod metrics_adapter;
mod retry;
mod scatter_gather;
mod status;
mod workqueue_worker;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{PROXY_FILE, Reader, after_the_pod_guide, with_copied_project};

const NOTICED_WITHIN: Duration = Duration::from_secs(30);
const PROXY: &str = "proxy /ambassador-proxy";
const LOGS: &str = "logs /log-sidecar";
const METRICS: &str = "metrics /metrics-adapter";

/// Commands that break something, the service and binary that notice it, and a part of the finding. Nothing is repaired.
type Breakage = (&'static str, &'static str, &'static str);

const IN_BOTH_PROJECTS: [Breakage; 6] = [
    (
        "docker compose exec -T redis redis-cli config set maxmemory 1",
        PROXY,
        "OOM",
    ),
    ("docker compose kill redis", PROXY, "keeps failing: "),
    (
        "docker compose exec -T app bash -c 'printf %05000d 0 > /dev/tcp/$0/8125' $(grep -oP -- \"--statsd-host \\K\\w+\" compose.yml)",
        METRICS,
        "above 4096 bytes",
    ),
    (
        "docker compose exec -T app bash -c 'echo a=1 > /dev/udp/$0/8125' $(grep -oP -- \"--statsd-host \\K\\w+\" compose.yml)",
        METRICS,
        "a=1",
    ),
    (
        "docker compose exec -T app ln -s /dev/stdout /logs/linked.log",
        LOGS,
        "files.md",
    ),
    (
        "sed -i 's|saved:/var|/var|' compose.yml; docker compose rm -sf logs; docker compose up -d --no-deps logs",
        LOGS,
        "lost when the container is removed",
    ),
];

fn check(reader: &Reader, own: &[Breakage]) -> Result<()> {
    reader.wait_for("curl -s localhost:8000/session", "saved")?;
    for process in [PROXY, LOGS, METRICS] {
        reader.wait_for(
            &format!("docker compose exec -T {process} ctl pod"),
            "... ok",
        )?;
    }
    for (commands, process, finding) in IN_BOTH_PROJECTS.iter().chain(own) {
        reader.run(commands)?;
        let start = Instant::now();
        reader.wait_for(&format!("curl -s -m 3 -o /dev/null localhost:8000/prices || true; ! docker compose exec -T {process} ctl pod"), &format!("...{finding}..."))?;

        ensure!(
            start.elapsed() < NOTICED_WITHIN,
            "`{commands}` was noticed late"
        );
    }
    Ok(())
}

#[test]
fn of_a_project_with_files() -> Result<()> {
    let reader = with_copied_project()?;
    reader.run("docker compose up -d")?;
    check(
        &reader,
        &[
            (
                "sed -i s/timeout/timout/ proxy/*.yml; docker compose kill -s HUP proxy",
                PROXY,
                "did you mean timeout?",
            ),
            (
                "sed -i 's|}]|}, {stream: jobs, path: /logs/jobs.txt}]|' log-sidecar/*.yml; docker compose kill -s HUP logs",
                LOGS,
                "no log file matches /logs/jobs.txt",
            ),
            (
                "sed -i 's|, \"/var/lib/log-sidecar\"||' compose.yml; docker compose rm -sfv logs; docker compose up -d --no-deps logs",
                LOGS,
                "on no volume",
            ),
        ],
    )
}

#[test]
fn of_the_fragments() -> Result<()> {
    const POD: &str = "pod /container-init";
    let reader = after_the_pod_guide()?;
    check(
        &reader,
        &[
            (
                "sed -i s,redis://redis$,redis://redis/1, compose.yml; docker compose up -d --no-deps proxy",
                POD,
                "its configuration is invalid",
            ),
            ("docker compose kill metrics", POD, "was killed"),
        ],
    )
}
