//! Operates the pod of the Compose guide as its later sections say.

use anyhow::{Result, ensure};

use super::{GUIDE, RUNNING_CRONS, Reader, SAVED_LOGS, after};

pub(super) fn wait_for_healthy_pod(reader: &Reader, processes: usize) -> Result<()> {
    reader.wait_for(
        "docker compose exec -T pod /container-init ctl pod",
        &format!("...{processes} processes are ok"),
    )
}

/// The one published port must have the level of each process in the pod.
pub(super) fn check_metrics_port(reader: &Reader) -> Result<()> {
    reader.wait_for(
        "curl -s localhost:9102/metrics | grep -c '^mgmt_service_level.* 0$'",
        "5",
    )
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
    let reader = after(GUIDE)?;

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
fn a_busy_client_does_not_delay_a_restart_of_the_proxy() -> Result<()> {
    let reader = after(GUIDE)?;
    reader.run("docker compose exec -d redis redis-cli -h pod -r 1000 -i 0.1 incr busy")?;
    reader.wait_for("docker compose exec -T redis redis-cli exists busy", "1")?;

    let log = reader.run("docker compose restart --no-deps proxy; docker compose logs proxy")?;
    ensure!(log.contains("all work is finished"), "{log}");
    wait_for_recovery(&reader)?;
    reader.wait_for("docker compose ps app", "...(healthy)...")
}

#[test]
fn replicas_outside_the_pod_share_its_sidecars() -> Result<()> {
    let reader = after(GUIDE)?;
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
