//! Runs the `docker run` and Compose blocks of the manual as printed, without a clone.

mod baseline;
mod breakages;
mod compose_guide;
mod page;
mod placeholders;
mod pods;
mod procedures;
mod reader;
mod scheduled_job;

use anyhow::{Context, Result, ensure};

use self::reader::Reader;

const GUIDE: &str = "docs/compose.md";
const COMPLETE_FILE: &str = "The complete file";
const POD_GUIDE: &str = "docs/fragments.md";
/// A restart uploads the pending lines at once.
const SAVED_LOGS: &str = "logs=$(docker ps -q --filter 'name=demo.logs'); docker restart $logs; docker exec $logs /log-sidecar cat";
/// Saves the file that is equivalent to the arguments in the proxy's README.
const PROXY_FILE: &str = "mkdir -p proxy; docker run --rm ambassador-proxy:0.1.0 check redis://redis-0 redis://redis-1 > proxy/nutcracker.yml";
/// Counts the containers that run cron. The placeholder's `cron` is `sleep`.
const RUNNING_CRONS: &str =
    "for id in $(docker compose ps -q cron); do docker top $id -o pid,comm; done | grep -c sleep";

fn after(page: &str) -> Result<Reader> {
    let reader = Reader::new()?;
    reader.follow(page)?;
    Ok(reader)
}

/// A project with the guide's complete file, in which nothing runs yet.
fn with_file_of_the_guide() -> Result<Reader> {
    let reader = Reader::new()?;
    reader.save_files_of_section(GUIDE, COMPLETE_FILE)?;
    Ok(reader)
}

/// A project with configuration files, a token and a fixed subnet. Nothing runs yet.
fn with_copied_project() -> Result<Reader> {
    let reader = Reader::new()?.with_patterns()?;
    reader.save_copied_project()?;
    Ok(reader)
}

fn after_the_pod_guide() -> Result<Reader> {
    let reader = Reader::new()?.with_patterns()?;
    reader.follow(POD_GUIDE)?;
    Ok(reader)
}

/// A command that prints a page as the service `app` gets it.
fn get_in_app(url: &str) -> String {
    format!(
        "docker compose exec -T app python3 -c \
         \"from urllib.request import urlopen; print(urlopen('http://{url}').read().decode())\""
    )
}

/// Each page must work at the first request, and be counted and logged.
fn check_django(reader: &Reader) -> Result<()> {
    reader.wait_for("curl -si localhost:8000/missing", "HTTP/1.1 404 ...")?;
    let pages = reader.run("curl -s localhost:8000/session localhost:8000/prices")?;
    ensure!(pages == "saved\n6 None\n", "{pages}");
    reader.wait_for(
        "curl -s localhost:9102/metrics",
        "gunicorn_request_status_200 2",
    )?;
    reader.wait_for(SAVED_LOGS, "...GET /session ...\n...GET /prices ...")
}

#[test]
fn django_in_compose() -> Result<()> {
    let reader = with_file_of_the_guide()?;
    if reader.uses_podman() {
        // podman-compose has no `ps --format`, and stops all services at once.
        reader.run("docker compose up -d")?;
        return check_django(&reader);
    }
    reader.follow_section(GUIDE, COMPLETE_FILE)?;
    check_django(&reader)?;

    let in_flight = reader.run(
        "curl -s localhost:8000/slow &
         until docker compose exec -T app test -e /tmp/slow; do sleep 0.1; done
         docker compose stop > /dev/null 2>&1
         wait",
    )?;
    ensure!(in_flight == "6 None\n", "{in_flight}");
    Ok(())
}

#[test]
fn django_in_plain_docker() -> Result<()> {
    let reader = Reader::new()?;
    reader.follow_section("docs/install.md", "Plain Docker")?;
    check_django(&reader)
}

#[test]
fn django_with_fragments() -> Result<()> {
    let reader = after_the_pod_guide()?;
    pods::check_hardening(&reader, 4)?;
    pods::check_metrics_port(&reader, 4)?;
    check_django(&reader)
}

#[test]
fn ambassador_proxy_readme() -> Result<()> {
    let reader = after("images/ambassador-proxy/README.md")?;
    reader.run("docker compose up -d")?;
    let through_proxy = "docker compose exec -T redis-0 redis-cli -h proxy";
    reader.wait_for(
        &format!("{through_proxy} mset a 1 b 2 c 3 d 4 e 5 f 6"),
        "OK",
    )?;

    // Django needs another setting, and so a file.
    reader.run(PROXY_FILE)?;
    reader.run(
        r"sed -i 's/^  redis: true$/&\n  split_transactions: true/' proxy/nutcracker.yml
          sed -i 's|command: redis://.*|volumes: [./proxy:/etc/ambassador-proxy]|' compose.yml
          docker compose up -d",
    )?;
    reader.wait_for(
        &format!("{through_proxy} mget a b c d e f | xargs"),
        "1 2 3 4 5 6",
    )?;
    reader.wait_for(&get_in_app("127.0.0.1:8000/prices"), "6 None")
}

#[test]
fn ambassador_proxy_guide_to_shards() -> Result<()> {
    after("docs/ambassador-proxy/shards.md").map(drop)
}

#[test]
fn container_init_readme() -> Result<()> {
    let reader = after("images/container-init/README.md")?;
    reader.run("docker compose up -d")?;
    reader.wait_for(&get_in_app("127.0.0.1:8000/session"), "saved")
}

#[test]
fn leader_elector_readme() -> Result<()> {
    let reader = after("images/leader-elector/README.md")?;
    let acquire = r#"COMPOSE_PROJECT_NAME=demo-2 docker compose exec -T app python3 -c "
from urllib.request import Request, urlopen
headers = {'Authorization': 'Bearer ' + open('/api/token').read().strip()}
print(urlopen(Request('http://elector:4040/becomeLeader', b'', headers)).read().decode())""#;
    reader.wait_for(acquire, r#"{"leader":true,..."holder":"demo-2"..."#)
}

#[test]
fn leader_elector_guide_to_raft() -> Result<()> {
    Reader::new()?.follow_section("docs/leader-elector/group.md", "Start a group")
}

#[test]
fn log_sidecar_readme() -> Result<()> {
    let reader = after("images/log-sidecar/README.md")?;
    reader.run(
        "docker compose up -d; docker compose exec -T app sh -c 'echo order > /logs/app.log'",
    )?;
    reader.wait_for(SAVED_LOGS, "order")
}

#[test]
fn metrics_adapter_readme() -> Result<()> {
    let reader = after("images/metrics-adapter/README.md")?;
    reader.run("docker compose up -d")?;
    let send = "docker compose exec -T app bash -c 'echo \"carts:2|g\" > /dev/udp/localhost/8125'";
    reader.wait_for(
        &format!("{send}; curl -s localhost:9102/metrics"),
        "carts 2",
    )
}

#[test]
fn metrics_adapter_reads_the_inputs_of_its_guide() -> Result<()> {
    let reader = Reader::new()?;
    reader.save_files_of_section("docs/metrics-adapter/one-endpoint.md", "In Compose")?;
    reader.run("docker compose up -d metrics")?;
    reader.wait_for(
        "curl -s localhost:9102/metrics | grep -c ^metrics_adapter_input_up",
        "4",
    )
}

#[test]
fn scatter_gather_readme() -> Result<()> {
    let page = "images/scatter-gather/README.md";
    let reader = after(page)?;
    // The baseline's page has another path.
    let request = reader.commands_with(page, "curl ")?;
    let path = request
        .split_whitespace()
        .find_map(|word| word.strip_prefix("localhost:8080"))
        .context("the page sends no request to port 8080")?;
    reader.run("docker compose up -d")?;
    reader.wait_for(
        &get_in_app(&format!("search:8080{path}")),
        r#"{"hits":[{"score":5},{"score":5}]}"#,
    )
}

#[test]
fn scatter_gather_guide_to_routes() -> Result<()> {
    Reader::new()?.follow_section("docs/scatter-gather/routes.md", "Write a route")
}

#[test]
fn workqueue_worker_readme() -> Result<()> {
    let reader = after("images/workqueue-worker/README.md")?;
    reader.wait_for(
        "docker compose exec -T queue /workqueue-worker check",
        "1 pack ...",
    )
}
