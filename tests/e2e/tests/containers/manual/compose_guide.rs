//! Operates the main file of the Compose guide. Each operation must leave everything working, without a further step.

use anyhow::{Result, ensure};

use super::{GUIDE, RUNNING_CRONS, Reader, SAVED_LOGS, after_the_guide};

/// The services that keep running, each before those that it needs.
const SERVICES: [&str; 8] = [
    "web", "cron", "app", "proxy", "logs", "metrics", "elector", "redis",
];
/// The printed command for the status.
const STATUS: &str = "sh patterns/compose/sidecars/status.sh";

/// Waits until the status passes, and then checks each job without it. `mark` tells this request from all others.
fn check_everything(reader: &Reader, mark: &str) -> Result<()> {
    reader.wait_for(STATUS, "All services work")?;
    reader.wait_for(RUNNING_CRONS, "1")?;
    reader.wait_for("curl -s -m 10 localhost:8000/prices", "6 None")?;

    // The health checks are counted too, but not with this status.
    let not_found =
        "curl -s localhost:9102/metrics | grep -oP '^gunicorn_request_status_404 \\K.*' || echo 0";
    let before: u32 = reader.run(not_found)?.trim().parse()?;
    reader.run(&format!("curl -s -o /dev/null localhost:8000/{mark}"))?;
    reader.wait_for(not_found, &(before + 1).to_string())
}

/// The archive must have the request of each mark once.
fn check_archive(reader: &Reader, marks: &[&str]) -> Result<()> {
    let requests =
        format!("({SAVED_LOGS}) | grep -oP 'GET /\\K\\S+(?= HTTP/1... 404)' | sort | xargs");
    let mut sorted = marks.to_vec();
    sorted.sort_unstable();
    reader.wait_for(&requests, &sorted.join(" "))
}

/// Kills all containers, and starts the services in this order, as Docker may after a reboot.
fn reboot<'s>(reader: &Reader, order: impl Iterator<Item = &'s &'s str>) -> Result<()> {
    reader.run("docker kill $(docker compose ps -q)")?;
    for service in order {
        // The pause lets a service look for the next one in vain.
        reader.run(&format!(
            "docker start $(docker compose ps -aq {service}); sleep 2"
        ))?;
    }
    Ok(())
}

#[test]
fn the_containers_can_start_in_any_order() -> Result<()> {
    let reader = after_the_guide()?;
    let policies = reader.run(
        "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' $(docker compose ps -q) | sort -u",
    )?;
    ensure!(policies == "unless-stopped\n", "{policies}");
    check_everything(&reader, "first")?;

    reboot(&reader, SERVICES.iter())?;
    check_everything(&reader, "clients-first")?;
    reboot(&reader, SERVICES.iter().rev())?;
    check_everything(&reader, "servers-first")?;
    check_archive(&reader, &["first", "clients-first", "servers-first"])
}

#[test]
fn commands_for_the_application_disturb_nothing_else() -> Result<()> {
    let reader = after_the_guide()?;
    let starts = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker compose ps -q) | grep -v -- -app- | sort";
    let first_starts = reader.run(starts)?;

    let commands = [
        (
            "deployed",
            "sed -i 's/--bind/--workers 2 --bind/' compose.yml; docker compose up -d app",
        ),
        ("restarted", "docker compose restart app"),
        ("one-off", "docker compose run --rm app true"),
        ("three", "docker compose up -d --scale app=3"),
        ("one", "docker compose up -d"),
    ];
    for (mark, command) in commands {
        reader.run(command)?;
        check_everything(&reader, mark)?;
        ensure!(reader.run(starts)? == first_starts, "after `{command}`");
    }
    check_archive(&reader, &commands.map(|(mark, _)| mark))
}

#[test]
fn replicas_share_the_requests_and_their_logs_are_rotated_without_loss() -> Result<()> {
    const REQUESTS: usize = 4000;
    const BATCH: usize = 100;
    let reader = after_the_guide()?;
    reader.run(
        "sed -i 's/\"10000000\"/\"100000\"/' compose.yml; docker compose up -d --scale app=3",
    )?;
    reader.wait_for(STATUS, "All services work")?;

    // These lines have 1 KB, so each replica rotates its log several times. The pauses give each file the seconds
    // in which log-sidecar is guaranteed to find it.
    for first in (0..REQUESTS).step_by(BATCH) {
        let last = first + BATCH - 1;
        reader.run(&format!(
            "curl -s -A $(printf %01000d 0) 'localhost:8000/session?[{first}-{last}]' >> responses; sleep 1"
        ))?;
    }
    ensure!(reader.run("grep -c saved responses")?.trim() == REQUESTS.to_string());
    let counts = format!(
        "({SAVED_LOGS}) | grep -o 'GET /session?[0-9]* ' | sort | uniq -c | awk '{{print $1}}' | uniq -c | xargs"
    );
    reader.wait_for(&counts, &format!("{REQUESTS} 1"))?;

    let rotated = reader.run("docker compose exec -T app sh -c 'ls /logs/*.log.1 | wc -l'")?;
    ensure!(rotated == "3\n", "{rotated}");
    let volume = reader.run("docker compose exec -T app sh -c 'cat /logs/* | wc -c'")?;
    ensure!(
        volume.trim().parse::<usize>()? < REQUESTS * 1000 / 2,
        "{volume}"
    );
    Ok(())
}

#[test]
fn each_sidecar_can_be_replaced() -> Result<()> {
    let reader = after_the_guide()?;
    let application = reader.run("docker compose ps -q app")?;

    let sidecars = ["proxy", "metrics", "logs", "elector"];
    for sidecar in sidecars {
        // Another container takes the old address, unless that is fixed.
        reader.run(&format!(
            "sed -i 's/^  {sidecar}:$/&\\n    labels: [changed]/' compose.yml
             docker compose stop {sidecar}
             docker run -d --name demo-in-place-of-{sidecar} --network demo_default python:3.12-slim sleep 1h
             docker compose up -d {sidecar}"
        ))?;
        check_everything(&reader, sidecar)?;
    }
    ensure!(reader.run("docker compose ps -q app")? == application);
    check_archive(&reader, &sidecars)
}

#[test]
fn the_status_names_each_stopped_service() -> Result<()> {
    let reader = after_the_guide()?;
    ensure!(reader.commands_with(GUIDE, "status.sh")? == STATUS);
    let fails_with = |line: &str| reader.wait_for(&format!("! {STATUS}"), line);

    reader.run("docker rm demo-init-1 demo-tools-1")?;
    reader.wait_for(STATUS, "All services work")?;

    reader.run("sed -i s/replicas:8000/replicas:8001/ web/app.conf; docker compose exec -T web nginx -s reload")?;
    fails_with("trouble  demo-web-1 is unhealthy")?;

    reader.run("docker pause demo-redis-1")?;
    fails_with("trouble  demo-redis-1 is paused")?;
    reader.run("docker unpause demo-redis-1; docker rm -f demo-web-1")?;
    fails_with("trouble  web has no container")?;

    for service in &SERVICES[1..] {
        reader.run(&format!("docker stop demo-{service}-1"))?;
        fails_with(&format!("trouble  demo-{service}-1 ..."))?;
    }
    Ok(())
}

#[test]
fn a_job_has_the_grace_period_to_finish() -> Result<()> {
    let reader = super::with_files_of_the_guide()?;
    // The job needs longer than Docker's default of 10 seconds.
    reader.save(
        "compose.override.yml",
        "services: {cron: {command: [sh, -c, 'trap \"sleep 15; echo finished; exit\" TERM; sleep 1h & wait']}}",
    )?;
    reader.run("docker compose up -d --wait cron")?;
    reader.wait_for(RUNNING_CRONS, "1")?;

    let log = reader.run("docker compose stop; docker compose logs cron")?;
    ensure!(log.contains("| finished"), "{log}");
    Ok(())
}

#[test]
fn fragments_harden_ordinary_services() -> Result<()> {
    let reader = super::with_files_of_the_guide()?;
    let mut extension = "services:\n".to_owned();
    for (service, fragment, image) in [
        ("proxy", "", "ambassador-proxy"),
        ("metrics", "", "metrics-adapter"),
        ("logs", "no-volume/", "log-sidecar"),
        ("elector", "no-volume/", "leader-elector"),
    ] {
        let file = format!("patterns/compose/sidecars/{fragment}{image}.yml");
        extension += &format!(
            "  {service}:\n    extends: {{file: {file}, service: {image}}}\n    network_mode: !reset null\n"
        );
    }
    reader.save("compose.override.yml", &extension)?;
    reader.run("docker compose up -d")?;

    super::pods::check_hardening(&reader, 4)?;
    check_everything(&reader, "hardened")
}

#[test]
fn a_busy_client_does_not_delay_a_restart_of_the_proxy() -> Result<()> {
    let reader = after_the_guide()?;
    reader.run("docker compose exec -d redis redis-cli -h proxy -r 1000 -i 0.1 incr busy")?;
    reader.wait_for("docker compose exec -T redis redis-cli exists busy", "1")?;

    let log = reader.run("docker compose restart --no-deps proxy; docker compose logs proxy")?;
    ensure!(log.contains("all work is finished"), "{log}");
    check_everything(&reader, "restarted")
}
