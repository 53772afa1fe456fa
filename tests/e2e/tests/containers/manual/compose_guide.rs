//! Takes the Compose guide's complete file through the routine operations. Each must leave everything working, without
//! a further step. The reference for the archive is the list of requests that the test has sent.

use std::cell::Cell;

use anyhow::{Result, ensure};

use super::{COMPLETE_FILE, GUIDE, Reader, SAVED_LOGS, with_file_of_the_guide};

/// The services that keep running, each before those that it needs.
const SERVICES: [&str; 6] = ["job", "app", "proxy", "logs", "metrics", "redis"];
/// The printed command for the status.
const STATUS: &str = "sh patterns/compose/sidecars/status.sh";
const REQUESTS_PER_CHECK: usize = 20;
const RUNS: &str = "docker compose logs job | grep -c 'the job succeeded' || true";

struct Project {
    reader: Reader,
    /// The number of requests whose lines the archive must have.
    requests: Cell<usize>,
}

impl Project {
    /// Starts the printed file after these commands. Its job runs every two seconds.
    fn start(changes: &str) -> Result<Self> {
        let reader = with_file_of_the_guide()?.with_patterns()?;
        reader.run(r"sed -i 's|0 3 \* \* \*|*/2 * * * * *|' compose.yml")?;
        reader.run(changes)?;
        reader.run("docker compose up -d")?;
        let project = Self {
            reader,
            requests: Cell::new(0),
        };
        project.check()?;
        Ok(project)
    }

    /// Runs commands, and checks that everything works afterwards.
    fn survives(&self, commands: &str) -> Result<()> {
        self.reader.run(commands)?;
        self.check()
    }

    fn check(&self) -> Result<()> {
        self.reader.wait_for(STATUS, "All services work")?;
        self.check_patterns()
    }

    /// Checks the proxy, the job and the metrics without the status.
    fn check_patterns(&self) -> Result<()> {
        let reader = &self.reader;
        reader.wait_for("curl -s -m 10 localhost:8000/prices", "6 None")?;
        self.wait_for_a_run()?;

        // After the adapter has moved, the first datagrams may still go to its old address.
        let count = |status: u16| {
            format!(
                "curl -s localhost:9102/metrics | grep -oP '^gunicorn_request_status_{status} \\K.*' || echo 0"
            )
        };
        let before = reader.run(&count(204))?;
        let probe = format!(
            "curl -s localhost:8000/health; test $({}) -gt {} && echo arrives",
            count(204),
            before.trim()
        );
        reader.wait_for(&probe, "arrives")?;

        let before: usize = reader.run(&count(404))?.trim().parse()?;
        self.send(REQUESTS_PER_CHECK, "")?;
        reader.wait_for(&count(404), &(before + REQUESTS_PER_CHECK).to_string())
    }

    fn wait_for_a_run(&self) -> Result<()> {
        let runs = self.reader.run(RUNS)?;
        let has_run = format!("test $({RUNS}) -gt {} && echo ran", runs.trim());
        self.reader.wait_for(&has_run, "ran")
    }

    /// Sends numbered requests for a missing page.
    fn send(&self, count: usize, curl_flags: &str) -> Result<()> {
        let first = self.requests.replace(self.requests.get() + count);
        let last = first + count - 1;
        let command =
            format!("curl -s {curl_flags} 'localhost:8000/mark-[{first}-{last}]' > /dev/null");
        self.reader.run(&command).map(drop)
    }

    /// The archive must have the line of each request once.
    fn check_archive(&self) -> Result<()> {
        let counts = format!(
            "({SAVED_LOGS}) | grep -o '\"GET /mark-[0-9]* ' | sort | uniq -c | awk '{{print $1}}' | uniq -c | xargs"
        );
        self.reader
            .wait_for(&counts, &format!("{} 1", self.requests.get()))
    }
}

#[test]
fn the_page_works_from_its_first_step_to_its_last() -> Result<()> {
    let reader = Reader::new()?.with_patterns()?;
    reader.save_files_of_section(GUIDE, "1.")?;
    reader.run("docker compose up -d")?;
    reader.wait_for("curl -s localhost:8000/prices", "6 None")?;
    let redis = "docker compose exec -T redis redis-cli";
    reader.run(&format!(
        "{redis} set order kept; docker compose down; docker compose up -d"
    ))?;
    reader.wait_for(&format!("{redis} get order"), "kept")?;

    for section in [COMPLETE_FILE, "Scale behind nginx", "Check all services"] {
        reader.follow_section(GUIDE, section)?;
    }
    ensure!(reader.commands_with(GUIDE, "status.sh")? == STATUS);
    reader.run(&reader.commands_with(GUIDE, "dumpdata")?)?;
    reader.run("grep cleared dump.json && ! docker compose exec -T app grep -r cleared /logs")?;
    reader.wait_for("curl -s localhost:8000/prices", "6 None")
}

#[test]
fn the_containers_can_start_in_any_order() -> Result<()> {
    let project = Project::start("")?;
    let policies = project.reader.run(
        "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' $(docker compose ps -q) | sort -u",
    )?;
    ensure!(policies == "unless-stopped\n", "{policies}");

    let mut order = SERVICES;
    for _ in 0..2 {
        // The pause lets a service look for the next one in vain.
        project.survives(&format!(
            "docker kill $(docker compose ps -q)
             for service in {}; do docker start $(docker compose ps -aq $service); sleep 2; done",
            order.join(" ")
        ))?;
        order.reverse();
    }
    project.check_archive()
}

#[test]
fn deployments_of_an_image_without_a_shell_disturb_nothing_else_and_reuse_the_logs() -> Result<()> {
    let project = Project::start(
        r"printf 'FROM my-app\nRUN rm /usr/bin/*sh\n' | docker build -q -t demo-distroless -
          sed -i 's|image: my-app|image: demo-distroless|; s|, /entrypoint.sh||; s|command: gunicorn|command: python3 -m gunicorn|' compose.yml",
    )?;
    let reader = &project.reader;
    reader.run("! docker compose exec -T app sh -c true")?;
    let starts = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker compose ps -q) | grep -v -- -app- | sort";
    let first_starts = reader.run(starts)?;

    for command in [
        "sed -i 's/--bind/--workers 2 --bind/' compose.yml; docker compose up -d app",
        "docker compose restart app",
        "docker compose run --rm -T app echo one-off",
        r"sed -i 's/^  app:$/&\n    user: \x271000\x27/' compose.yml; docker compose up -d app",
        "sed -i s/1000/2000/ compose.yml; docker compose up -d app",
    ] {
        project.survives(command)?;
        ensure!(reader.run(starts)? == first_starts, "after `{command}`");
    }
    project.check_archive()?;
    reader.wait_for(&format!("({SAVED_LOGS}) | grep -c ^one-off"), "1")?;
    reader.wait_for(
        "docker compose exec -T app ls /logs | xargs",
        "output-a.log output-a.log.1 output-a.log.2 output-b.log",
    )?;
    reader
        .run("docker compose down; docker rmi demo-distroless")
        .map(drop)
}

#[test]
fn replicas_share_the_requests_and_their_logs_are_rotated_without_loss() -> Result<()> {
    let project = Project::start("")?;
    project.reader.follow_section(GUIDE, "Scale behind nginx")?;
    project.survives("sed -i 's/^  job:$/&\\n    scale: 3/' compose.yml; docker compose up -d")?;

    // These lines have 7 KB, so each replica rotates its log.
    for _ in 0..6 {
        project.send(1000, "-A $(printf %07000d 0)")?;
    }
    let rotated = "docker compose exec -T app sh -c 'ls /logs/*.log.1 | wc -l'";
    project.reader.wait_for(rotated, "3")?;
    let repeated =
        "docker compose logs job | grep -oP 'starting the job due=\\K\\S+' | sort | uniq -d";
    ensure!(project.reader.run(repeated)?.is_empty());

    project.survives("docker compose up -d --scale app=1; sleep 3")?;
    project.check_archive()
}

#[test]
fn each_sidecar_and_redis_can_stall_and_be_replaced() -> Result<()> {
    let project = Project::start("")?;
    let application = project.reader.run("docker compose ps -q app")?;

    for service in ["proxy", "metrics", "logs", "redis"] {
        // The request comes late in the stall, because redis-py itself gives up after five seconds.
        project.survives(&format!(
            "docker pause demo-{service}-1; (sleep 5; docker unpause demo-{service}-1) &
             sleep 3; curl -sf localhost:8000/prices; wait"
        ))?;
        // Another container takes the old address.
        project.reader.run(&format!(
            "docker compose rm -sf {service}
             docker run -d --name demo-in-place-of-{service} --network demo_default python:3.12-slim sleep 1h
             docker compose up -d --no-deps {service}"
        ))?;
        project.check_patterns()?;
    }
    ensure!(project.reader.run("docker compose ps -q app")? == application);
    project.check_archive()
}

#[test]
fn overload_a_new_password_and_a_restart_of_the_proxy_lose_nothing() -> Result<()> {
    let project = Project::start("")?;
    project.reader.run("docker compose exec -d app sh -c 'for i in $(seq $((4 * $(nproc)))); do timeout 10 sh -c \"while :; do :; done\" & done; wait'")?;
    project.send(10 * REQUESTS_PER_CHECK, "")?;
    project.check()?;

    project
        .reader
        .run("docker compose exec -d redis redis-cli -h proxy -r 1000 -i 0.1 incr busy")?;
    project
        .reader
        .wait_for("docker compose exec -T redis redis-cli exists busy", "1")?;
    project.survives("docker compose restart --no-deps proxy; docker compose logs proxy | grep 'all work is finished'")?;

    project.survives(
        "docker compose exec -T redis redis-cli config set requirepass new
         sed -i 's|redis://proxy|redis://:new@proxy|' compose.yml; docker compose up -d",
    )?;
    project.check_archive()
}

#[test]
fn full_volumes_stop_nothing_and_each_missing_line_is_counted() -> Result<()> {
    const DISKS: &str = "
services: {disks: {image: 'python:3.12-slim', command: sleep 1h, volumes: ['logs:/disks/logs', 'saved:/disks/saved', 'lock:/disks/lock']}}
volumes:
  logs: &small {driver_opts: {type: tmpfs, device: tmpfs, o: size=8m}}
  saved: *small
  lock: *small";
    let project = Project::start(&format!("echo \"{DISKS}\" > compose.override.yml"))?;
    let reader = &project.reader;
    let fill = |volume: &str| {
        reader.run(&format!("docker exec demo-disks-1 cp /dev/zero /disks/{volume}/ballast 2>&1 | grep 'No space left'"))
    };
    let free = |volume: &str| {
        reader.run(&format!(
            "docker exec demo-disks-1 rm /disks/{volume}/ballast"
        ))
    };

    for volume in ["lock", "saved"] {
        fill(volume)?;
        project.check_patterns()?;
        free(volume)?;
    }
    project.check_archive()?;

    fill("logs")?;
    reader.run("curl -sf 'localhost:8000/health?full-[1-200]'")?;
    reader.wait_for(
        &format!("! {STATUS}"),
        "...lines were not written to --logs-dir...",
    )?;
    // container-init's own reports of the full volume are lost too.
    let reports = reader.run("docker logs demo-app-1 2>&1 | grep -c logs-dir")?;
    free("logs")?;
    project.check_patterns()?;
    project.check_archive()?;
    let lost = reader.run(&format!(
        "({STATUS} || true) | grep -oP -m1 '\\d+(?= lines were not written)'"
    ))?;
    let saved = reader.run(&format!("({SAVED_LOGS}) | grep -c 'health?full-.* 204 '"))?;
    let number = |text: &str| text.trim().parse::<u32>();
    ensure!(
        number(&lost)? + number(&saved)? == 200 + number(&reports)?,
        "{lost} {saved} {reports}"
    );
    Ok(())
}

#[test]
fn a_staging_copy_and_a_restored_archive_leave_each_line_once() -> Result<()> {
    let project = Project::start("")?;
    let in_archive = "docker run --rm -v demo_saved:/saved -w /saved python:3.12-slim sh -ec";
    project.check_archive()?;
    project.survives(&format!(
        "docker compose stop logs; {in_archive} 'cp -a store backup'; docker compose start logs"
    ))?;
    project.check_archive()?;
    project.survives(&format!(
        "docker compose stop logs; {in_archive} 'rm -r store journal; mv backup store'; docker compose start logs"
    ))?;

    // The copy needs only other published ports.
    project.reader.run(
        r#"mkdir demo-staging; sed 's/127.0.0.1:[0-9]*:\([0-9]*\)"]/127.0.0.1::\1"]/' compose.yml > demo-staging/compose.yml
           cd demo-staging; docker compose up -d --wait app job
           curl -s $(docker compose port app 8000)/mark-0; docker compose down -v"#,
    )?;
    project.check()?;
    project.check_archive()
}

#[test]
fn the_status_names_a_failed_job_and_each_stopped_service() -> Result<()> {
    let project = Project::start("")?;
    let reader = &project.reader;
    let fails_with = |line: &str| reader.wait_for(&format!("! {STATUS}"), line);
    project.survives("docker rm demo-init-1 demo-tools-1")?;

    reader.run("docker compose exec -T job rm /manage.py")?;
    fails_with("trouble  demo-job-1 is unhealthy")?;
    reader.run("docker pause demo-redis-1")?;
    fails_with("trouble  demo-redis-1 is paused")?;
    reader.run("docker unpause demo-redis-1; docker rm -f demo-job-1")?;
    fails_with("trouble  job has no container")?;

    for service in &SERVICES[1..] {
        reader.run(&format!("docker stop demo-{service}-1"))?;
        fails_with(&format!("trouble  demo-{service}-1 ..."))?;
    }
    Ok(())
}

#[test]
fn a_deployment_waits_for_an_application_that_starts_slowly() -> Result<()> {
    let reader = with_file_of_the_guide()?;
    // Three failed checks take 15 seconds.
    reader.run(
        r#"sed -i "s|command: gunicorn.*|command: sh -c 'sleep 25; exec gunicorn --bind :8000 shop'|" compose.yml
           grep 'sleep 25' compose.yml; docker compose up -d --wait app"#,
    )?;
    reader.wait_for("curl -s localhost:8000/prices", "6 None")
}

#[test]
fn a_job_has_the_grace_period_to_finish() -> Result<()> {
    let reader = with_file_of_the_guide()?;
    // The job needs longer than Docker's default of 10 seconds.
    reader.run(
        r"sed -i 's|0 3 \* \* \*|* * * * * *|; s|python3 manage.py clearsessions|sleep 15|' compose.yml
          docker compose up -d job",
    )?;
    reader.wait_for("docker compose logs job", "...starting the job...")?;
    reader
        .run("docker compose stop; docker compose logs job | grep 'the job succeeded'")
        .map(drop)
}

#[test]
fn fragments_harden_ordinary_services() -> Result<()> {
    let mut extension = "services:\n".to_owned();
    for (service, image) in [
        ("proxy", "ambassador-proxy"),
        ("metrics", "metrics-adapter"),
        ("logs", "log-sidecar"),
    ] {
        let file = format!("patterns/compose/sidecars/{image}.yml");
        let prefix = image.to_uppercase().replace('-', "_");
        extension += &format!(
            "  {service}:\n    extends: {{file: {file}, service: {image}}}\n    network_mode: !reset null\n    \
             environment: {{{prefix}_CONFIG: \"\"}}\n"
        );
    }
    let project = Project::start(&format!("echo '{extension}' > compose.override.yml"))?;
    super::pods::check_hardening(&project.reader, 3)
}
