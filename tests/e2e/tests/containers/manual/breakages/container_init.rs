//! The README's container-init around gunicorn and Django, and the manual's Redis example. The references are a
//! visitor's pages, Docker's list of processes, and the keys in Redis.

use anyhow::{Result, ensure};

use super::deployment::{Deployment, cell, inapplicable};
use super::journal::Journal;

const README: &str = "images/container-init/README.md";
const INIT: &str = "demo-app-1 /init/container-init";
const REDIS: &str = "docker exec demo-app-1 redis-cli";
const SECOND_REDIS: &str = "docker exec demo-second-1 redis-cli";
/// Sends a signal to the children of container-init.
const SIGNAL_PROGRAM: &str = r#"docker exec demo-app-1 sh -c 'kill -$0 $(grep -ls "^PPid:.1$" /proc/[0-9]*/status | cut -d/ -f3)'"#;

fn prepare(it: &Deployment) -> Result<()> {
    it.reader.save_files_of(README)?;
    it.limit("init", "container-init")?;
    it.client("visitor", "visitor.py http://app:8000/session")
}

/// Returns the journal from the end of the start.
fn start(it: &Deployment) -> Result<Journal> {
    it.run("docker compose up -d")?;
    it.journal.wait_for_work()?;
    it.status(INIT).becomes_ok()?;
    it.journal.rest()
}

fn check_unharmed(it: &Deployment, journal: &Journal) -> Result<()> {
    journal.wait_for_work()?;
    journal.expect_no_failure()?;
    let pages = journal.results()?;
    ensure!(pages.iter().eq(["saved"]), "{pages:?}");
    it.status(INIT).is_ok()
}

/// Starts the Redis example with one key, and saves it by a restart.
fn start_redis(it: &Deployment) -> Result<()> {
    it.small_volume("state", "8m")?;
    start_redis_on_state_volume(it)
}

fn start_redis_on_state_volume(it: &Deployment) -> Result<()> {
    it.reader.save_files_of(README)?;
    let example = it
        .reader
        .commands_with("docs/container-init/state.md", "redis-server")?;
    it.set("start.sh", &format!("exec /init/{example}"))?;
    it.mount_clients("app")?;
    it.configure("app", "image: 'redis:7.2', entrypoint: [sh], command: [/shared/start.sh], volumes: ['state:/state']")?;
    it.run("docker compose up -d")?;
    it.reader
        .wait_for(&format!("{REDIS} set apple red"), "OK")?;
    it.run("docker restart demo-app-1")?;
    check_apple(it, "red")?;
    it.status(INIT).is_ok()
}

fn check_apple(it: &Deployment, colour: &str) -> Result<()> {
    it.reader.wait_for(&format!("{REDIS} get apple"), colour)
}

/// Replaces the container and its `/data`, so that only the saved state remains.
fn move_redis(it: &Deployment) -> Result<()> {
    it.run("docker compose up -d --no-deps --force-recreate --renew-anon-volumes app")
}

#[test]
fn scale() -> Result<()> {
    cell(
        "gunicorn's signals add and remove workers, and no request fails",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            for (signal, workers) in [("TTIN", 2), ("TTIN", 3), ("TTOU", 2), ("TTOU", 1)] {
                it.run(&format!("docker kill -s {signal} demo-app-1"))?;
                it.reader.wait_for(
                    "docker top demo-app-1 -o pid,comm | grep -c python",
                    &(workers + 1).to_string(),
                )?;
            }
            check_unharmed(it, &journal)
        },
    )
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "a reload fails no request; a request in flight outlives a new container",
        |it| {
            prepare(it)?;
            it.configure("proxy", "image: 'redis:7.2'")?;
            it.configure("app", "ports: ['127.0.0.1:8000:8000']")?;
            let journal = start(it)?;
            it.run("docker kill -s HUP demo-app-1")?;
            it.reader.wait_for(
                "docker logs demo-app-1 2>&1 | grep -c 'Booting worker'",
                "2",
            )?;
            check_unharmed(it, &journal)?;

            it.run(
                "curl -s localhost:8000/slow > page &
             until docker exec demo-app-1 test -e /tmp/slow; do sleep 0.1; done
             docker compose up -d --no-deps --force-recreate app; wait; grep -x '6 None' page",
            )?;
            journal.wait_for_work()?;
            check_unharmed(it, &journal.rest()?)
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "Docker restarts a crashed program; three crashes are `trouble` of its pod",
        |it| {
            prepare(it)?;
            it.configure("pod", "extends: {file: patterns/compose/sidecars/pod.yml, service: pod}, image: 'container-init:0.1.0'")?;
            it.configure("app", "network_mode: 'service:pod'")?;
            it.client("visitor", "visitor.py http://pod:8000/session")?;
            start(it)?;
            for _ in 0..3 {
                let journal = it.journal.rest()?;
                // The container can end before `docker exec` has its exit code.
                it.run(&format!("{SIGNAL_PROGRAM} KILL || true"))?;
                journal.wait_for_failure("")?;
                journal.wait_for_work()?;
            }
            let pod = it.output("docker exec demo-pod-1 /container-init ctl pod --json || true")?;
            ensure!(pod.contains("trouble") && pod.contains("crash"), "{pod}");
            Ok(())
        },
    )
}

#[test]
fn replace_with_saved_state() -> Result<()> {
    cell(
        "Redis gets its keys back; a state that older files displace is kept, with a warning",
        |it| {
            start_redis(it)?;
            it.run(&format!(
                "docker cp demo-app-1:/data/dump.rdb older.rdb; {REDIS} set apple green"
            ))?;
            move_redis(it)?;
            check_apple(it, "green")?;
            it.status(INIT).is_ok()?;

            it.run("docker stop demo-app-1; docker cp older.rdb demo-app-1:/data/dump.rdb; docker start demo-app-1")?;
            check_apple(it, "red")?;
            it.status(INIT).shows("warning...state")?;
            it.run("docker stop demo-app-1; docker exec demo-disks-1 grep -r green /disks/state")
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell(
        "the program serves beside a frozen container-init; a frozen container delays requests",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.run("docker kill -s STOP demo-app-1; sleep 2; docker top demo-app-1 -o pid,state,comm | grep 'T  *container-init'")?;
            journal.wait_for_work()?;
            it.run("docker kill -s CONT demo-app-1")?;
            it.stall("demo-app-1")?;
            check_unharmed(it, &journal)
        },
    )
}

#[test]
fn overload() -> Result<()> {
    cell(
        "no request fails; requests do not pass through container-init, so their size does not matter",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.use_all_cpus("demo-app-1")?;
            check_unharmed(it, &journal)
        },
    )
}

#[test]
fn full_disk() -> Result<()> {
    cell("the application serves, and can be deployed again", |it| {
        prepare(it)?;
        it.small_volume("init", "128m")?;
        it.run("docker compose up -d disks")?;
        let journal = start(it)?;
        it.fill("demo", "init", || {
            check_unharmed(it, &journal)?;
            it.run("docker compose up -d --force-recreate app")?;
            journal.wait_for_work().map(drop)
        })?;
        check_unharmed(it, &journal.rest()?)
    })
}

#[test]
fn full_disk_with_saved_state() -> Result<()> {
    cell(
        "a save fails, with a finding, and the previous state stays",
        |it| {
            start_redis(it)?;
            it.fill("demo", "state", || {
                it.run(&format!(
                    "{REDIS} set apple green; ! docker exec {INIT} ctl state save"
                ))?;
                it.status(INIT).shows("No space left")?;
                check_apple(it, "green")?;
                move_redis(it)?;
                check_apple(it, "red")
            })?;
            it.run(&format!("{REDIS} set apple yellow"))?;
            move_redis(it)?;
            check_apple(it, "yellow")?;
            it.status(INIT).is_ok()
        },
    )
}

#[test]
fn new_secret() -> Result<()> {
    inapplicable(README, "container-init holds no secret", |file| {
        !["token", "secret", "password"]
            .iter()
            .any(|word| file.to_lowercase().contains(word))
    })
}

#[test]
fn restart() -> Result<()> {
    cell(
        "the program starts without the service `init`, and serves",
        |it| {
            prepare(it)?;
            it.configure("visitor", "restart: unless-stopped")?;
            it.configure("app", "ports: ['127.0.0.1:8000:8000']")?;
            let journal = start(it)?;
            it.run(
                "curl -s localhost:8000/slow > /dev/null 2>&1 &
                 until docker exec demo-app-1 test -e /tmp/slow; do sleep 0.1; done",
            )?;
            it.reboot(&["demo-visitor-1"], || journal.rest()?.wait_for_failure(""))?;
            journal.wait_for_work()?;
            check_unharmed(it, &journal.rest()?)?;
            it.reader.wait_for(
                "docker inspect -f '{{.State.Health.Status}}' demo-app-1",
                "healthy",
            )
        },
    )
}

#[test]
fn restart_with_saved_state() -> Result<()> {
    cell("Redis has the keys of the last save", |it| {
        // A small volume is in memory, and would be empty after the reboot.
        it.add("volumes: {state: {}}")?;
        start_redis_on_state_volume(it)?;
        it.run(&format!(
            "{REDIS} set apple green; docker exec {INIT} ctl state save; {REDIS} set apple yellow"
        ))?;
        it.reboot(&[], || Ok(()))?;
        check_apple(it, "green")?;
        it.status(INIT).is_ok()
    })
}

/// Adds a second Redis of the example, whose `--save-dir` is another directory of the same volume.
fn start_second_redis(it: &Deployment) -> Result<()> {
    it.run("sed 's|/state|/state/second|g' shared/start.sh > shared/second.sh")?;
    it.configure(
        "second",
        "image: 'redis:7.2', entrypoint: [sh], command: [/shared/second.sh], \
         volumes: ['init:/init:ro', 'state:/state', './shared:/shared']",
    )?;
    it.run("docker compose up -d second")
}

#[test]
fn neighbour() -> Result<()> {
    cell(
        "two programs with their own directories on one volume each get their own state back",
        |it| {
            start_redis(it)?;
            start_second_redis(it)?;
            it.reader
                .wait_for(&format!("{SECOND_REDIS} set apple green"), "OK")?;

            it.run(
                "docker compose stop app; docker compose stop second
                 docker compose up -d --no-deps --force-recreate --renew-anon-volumes app second",
            )?;
            it.reader
                .wait_for(&format!("{SECOND_REDIS} get apple"), "green")?;
            check_apple(it, "red")?;
            it.status(INIT).is_ok()
        },
    )
}

#[test]
fn restore() -> Result<()> {
    cell(
        "a backup opens in another directory beside production, which keeps its newer data",
        |it| {
            start_redis(it)?;
            it.run(&format!(
                "docker exec demo-app-1 mkdir /state/second
                 docker exec {INIT} ctl state save /state/second/container-init.state
                 {REDIS} set apple green"
            ))?;

            start_second_redis(it)?;
            it.reader
                .wait_for(&format!("{SECOND_REDIS} get apple"), "red")?;
            it.run("docker compose stop second")?;
            move_redis(it)?;
            check_apple(it, "green")?;
            it.status(INIT).is_ok()
        },
    )
}
