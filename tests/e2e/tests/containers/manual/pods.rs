//! Operates the pod that the manual prints, and the pod with a singleton cron in `applications/django/pod`.

use std::fs;

use anyhow::{Result, ensure};

use super::{
    POD_GUIDE, RUNNING_CRONS, Reader, SAVED_LOGS, after_the_pod_guide, check_django,
    with_copied_project,
};

/// Saves a file of `applications/django/pod` in the project.
fn copy(reader: &Reader, file: &str, name_in_project: &str) -> Result<()> {
    let directory = e2e::root().join("tests/e2e/applications/django/pod");
    reader.save(name_in_project, &fs::read_to_string(directory.join(file))?)
}

/// Starts the pod with a singleton cron.
fn copied_pod() -> Result<Reader> {
    let reader = with_copied_project()?;
    copy(&reader, "compose.yml", "compose.yml")?;
    reader.run("docker compose up -d")?;
    wait_for_healthy_pod(&reader, 5)?;
    Ok(reader)
}

fn wait_for_healthy_pod(reader: &Reader, processes: usize) -> Result<()> {
    reader.wait_for(
        "docker compose exec -T pod /container-init ctl pod",
        &format!("...{processes} processes are ok"),
    )
}

/// The one published port must have the level of each process in the pod.
pub(super) fn check_metrics_port(reader: &Reader, processes: usize) -> Result<()> {
    reader.wait_for(
        "curl -s localhost:9102/metrics | grep -c '^mgmt_service_level.* 0$'",
        &processes.to_string(),
    )
}

/// The fragments must have made this many containers read-only.
pub(super) fn check_hardening(reader: &Reader, containers: usize) -> Result<()> {
    reader.wait_for(
        "docker inspect -f '{{.HostConfig.ReadonlyRootfs}}' $(docker ps -q --filter name=demo) | grep -c true",
        &containers.to_string(),
    )
}

#[test]
fn the_printed_pod_names_a_stopped_process_and_survives_what_its_rules_allow() -> Result<()> {
    let reader = after_the_pod_guide()?;
    let status = reader.commands_with(POD_GUIDE, "--expect")?;
    reader.wait_for(
        "docker compose exec -T redis bash -c ': > /dev/tcp/app/8000' && echo reached",
        "reached",
    )?;

    reader.run("docker compose stop app")?;
    reader.wait_for(&format!("! {status}"), "trouble ...container-init...")?;
    reader.wait_for(
        "curl -s localhost:9102/metrics",
        "metrics_adapter_sidecar_up{...container-init...} 0",
    )?;

    reader.run(
        "docker compose start app; sed -i 's/^  pod:$/&\\n    labels: [changed]/' compose.yml",
    )?;
    let running = "docker compose ps -q | sort";
    let before = reader.run(running)?;
    reader.run("docker compose run --rm --no-deps app true")?;
    ensure!(reader.run(running)? == before, "a container was replaced");

    // The unit runs this command after Docker has started the containers in any order.
    let page = reader.read(POD_GUIDE)?;
    let unit = page
        .lines()
        .find_map(|it| it.strip_prefix("ExecStart=/usr/bin/"));
    reader.run("docker kill $(docker compose ps -q); ! docker start demo-app-1; docker start demo-pod-1 demo-proxy-1")?;
    reader.run(unit.expect("the page has a systemd unit"))?;
    reader.wait_for(&format!("{status} && echo passed"), "passed")?;
    reader.wait_for("curl -s -m 10 localhost:8000/prices", "6 None")
}

#[test]
fn the_copied_pod_works_with_and_without_fragments() -> Result<()> {
    let reader = copied_pod()?;
    check_metrics_port(&reader, 5)?;
    check_django(&reader)?;

    copy(&reader, "fragments.yml", "compose.override.yml")?;
    reader.run("docker compose up -d")?;
    check_hardening(&reader, 5)?;
    wait_for_recovery(&reader)
}

/// Interruptions can leave warnings, which take five minutes to expire.
fn wait_for_recovery(reader: &Reader) -> Result<()> {
    reader.wait_for("curl -s -m 10 localhost:8000/prices", "6 None")?;
    reader.wait_for(
        "docker compose exec -T pod /container-init ctl pod --allow-warnings \
         --expect ambassador-proxy,container-init,leader-elector,log-sidecar,metrics-adapter && echo passed",
        "passed",
    )?;
    reader.wait_for(RUNNING_CRONS, "1")
}

#[test]
fn the_pod_recovers_from_a_deployment_a_stall_and_restarts() -> Result<()> {
    let reader = copied_pod()?;

    reader.run("sed -i 's/--bind/--workers 3 --bind/' compose.yml; docker compose up -d")?;
    reader.run("docker compose up -d --no-deps --force-recreate redis metrics")?;
    reader.run("docker compose pause proxy metrics logs elector; sleep 5; docker compose unpause proxy metrics logs elector")?;
    wait_for_recovery(&reader)?;
    reader.wait_for(
        "curl -s localhost:9102/metrics",
        "gunicorn_request_status_200 ...",
    )?;

    reader.run("docker restart demo-pod-1")?;
    wait_for_recovery(&reader)?;

    // A restart of the engine stops all containers at once, and starts them in any order.
    reader.run("docker stop $(docker compose ps -q)")?;
    let early = reader.run("! docker start demo-app-1")?;
    ensure!(early.contains("cannot join network"), "{early}");
    reader.run("docker start demo-cron-1 demo-pod-1 demo-proxy-1; docker compose up -d")?;
    wait_for_recovery(&reader)
}

#[test]
fn replicas_outside_the_pod_share_its_sidecars() -> Result<()> {
    let reader = copied_pod()?;
    reader.run(
        r#"sed -i '/^    network_mode/d; s/localhost/pod/; /:8000"$/d' compose.yml
           docker compose up -d --scale app=3"#,
    )?;

    for replica in 1..=3 {
        let request = format!(
            "docker exec demo-cron-1 python3 -c \
             \"from urllib.request import urlopen; print(urlopen('http://demo-app-{replica}:8000/prices').read().decode())\""
        );
        reader.wait_for(&request, "6 None")?;
    }
    reader.wait_for(
        "curl -s localhost:9102/metrics",
        "gunicorn_request_status_200 3",
    )?;
    reader.wait_for(&format!("{SAVED_LOGS} | grep -c 'GET /prices.* 200 '"), "3")?;

    reader.run("docker compose up -d")?;
    reader.wait_for("docker compose ps -q app | wc -l", "1")?;
    wait_for_healthy_pod(&reader, 4)
}
