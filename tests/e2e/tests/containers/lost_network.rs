//! A sidecar without a pod loses its network when the container of its application restarts. The sidecar reports that
//! and suggests a command, or exits so that its restart policy fixes the problem.

use std::time::Duration;

use anyhow::{Context, Result};
use e2e::compose::Compose;
use e2e::docker::inspect;
use e2e::{root, wait};
use testing::http;

/// Longest wait until the health of a container has changed. The loss itself is noticed after ten
/// seconds.
const NOTICED_WITHIN: Duration = Duration::from_secs(120);
/// Template for `docker inspect`: the health of a container, and what its last health checks have
/// printed.
const HEALTH: &str = "{{.State.Health.Status}} {{range .State.Health.Log}}{{.Output}}{{end}}";
/// The command in the message, which a user runs with the name of the service.
const REMEDY: &str = "docker compose up -d --force-recreate SERVICE";

#[test]
fn a_sidecar_that_is_cut_off_names_the_remedy_or_exits() -> Result<()> {
    let file = root().join("tests/e2e/applications/without-pod/compose.yml");
    let compose = Compose::of_file(&file, "without-pod")?.started()?;
    restart_applications(&compose).with_context(|| compose.logs())
}

fn restart_applications(compose: &Compose) -> Result<()> {
    for application in ["app", "other-app"] {
        compose.control("restart", application)?;
    }
    wait_reachable(compose, "other-app").context("the proxy that exits")?;

    let sidecar = compose.container("proxy")?;
    let mut health = String::new();
    wait::until("a failed health check", NOTICED_WITHIN, || {
        health = inspect(&sidecar, HEALTH)?;
        let names_remedy = health.starts_with("unhealthy ") && health.contains(REMEDY);
        Ok(names_remedy.then_some(()))
    })
    .with_context(|| format!("the health of the proxy is: {health}"))?;

    compose.up(&["--force-recreate", "proxy"])?;
    wait_reachable(compose, "app").context("after the remedy")
}

/// Waits until the sidecar responds at the address that the application's container publishes.
fn wait_reachable(compose: &Compose, application: &str) -> Result<()> {
    let address = compose.address(application, 9621)?;
    wait::until("the sidecar to respond", NOTICED_WITHIN, || {
        let response = http::get(address, "/livez");
        let is_live = response.is_ok_and(|response| response.status == 200);
        Ok(is_live.then_some(()))
    })
}
