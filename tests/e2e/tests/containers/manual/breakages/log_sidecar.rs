//! The README's sidecar beside Python's rotating log handler. The references are the application's own record of its
//! lines, and the log files.

use anyhow::{Result, ensure};

use super::deployment::{Deployment, cell};
use super::retry::eventually;
use crate::images::main_container;

const LOGS: &str = "demo-logs-1 /log-sidecar";
const CONFIG: &str = "log-sidecar/log-sidecar.yml";

fn prepare(it: &Deployment) -> Result<()> {
    it.reader.prepare_readme("log-sidecar")?;
    // With `cut.age`, uploads happen during each operation. That key needs the equivalent file.
    it.run(&format!(
        "mkdir log-sidecar; docker compose run --rm -T logs check 2> /dev/null > {CONFIG}"
    ))?;
    it.run("docker compose down -v")?;
    it.configure(
        "logs",
        "environment: {LOG_SIDECAR_STORE: ''}, volumes: ['./log-sidecar:/etc/log-sidecar:ro']",
    )?;
    it.run(&format!("echo 'cut: {{age: 2s}}' >> {CONFIG}"))?;
    it.limit("logs", "log-sidecar")?;
    it.client("app", "orders.py")
}

fn prepare_with_bucket(it: &Deployment) -> Result<()> {
    prepare(it)?;
    it.edit(
        CONFIG,
        "\"file:///var/lib/log-sidecar/store/shop/prod/dt={date}\"",
        "'s3://my-bucket/shop/prod/dt={date}/{pod}', endpoint: 'http://store:8333'",
    )?;
    it.configure(
        "logs",
        "environment: {AWS_SHARED_CREDENTIALS_FILE: /etc/log-sidecar/credentials}",
    )?;
    set_key_of_sidecar(it, "one")?;
    set_key_of_store(it, "one")?;
    let image = main_container("SEAWEEDFS_IMAGE", "chrislusf/seaweedfs:4.48");
    it.configure("store", &format!(
        "image: '{image}', volumes: ['./store:/etc/store:ro'], entrypoint: [weed, server, -ip=127.0.0.1, -ip.bind=0.0.0.0, \
         -dir=/data, -volume.max=20, -master.telemetry=false, -filer, -s3, -s3.config=/etc/store/identities.json]"
    ))?;
    it.run("docker compose up -d store")?;
    eventually(|| {
        it.run("docker exec demo-store-1 wget -q -O /dev/null http://127.0.0.1:8333/status")
    })
}

fn set_key_of_sidecar(it: &Deployment, key: &str) -> Result<()> {
    it.reader.save(
        "log-sidecar/credentials",
        &format!("[default]\naws_access_key_id = logs\naws_secret_access_key = {key}\n"),
    )
}

fn set_key_of_store(it: &Deployment, key: &str) -> Result<()> {
    let credentials = serde_json::json!([{"accessKey": "logs", "secretKey": key}]);
    let file = serde_json::json!({"identities": [{"name": "logs", "actions": ["Admin"], "credentials": credentials}]});
    it.reader.save("store/identities.json", &file.to_string())
}

fn start(it: &Deployment) -> Result<()> {
    it.run("docker compose up -d")?;
    it.journal.wait_for_work()?;
    it.status(LOGS).becomes_ok()
}

/// The archive must get each written line once, byte for byte.
fn check_archive(it: &Deployment) -> Result<()> {
    let host = it.journal.wait_for_work()?.host;
    it.pause_clients()?;
    eventually(|| {
        it.output(&format!("docker exec {LOGS} cat > archive"))?;
        let saved = it.output("awk '{print $1, length}' archive | LC_ALL=C sort")?;
        let written = it.journal.results()?;
        ensure!(
            saved.lines().eq(&written),
            "{} lines were written, and the archive has {}",
            written.len(),
            saved.lines().count()
        );
        Ok(())
    })?;
    it.run(&format!(
        "docker exec {host} sh -c 'cat /logs/*.log*' | sort > files; sort archive | cmp - files"
    ))?;
    it.resume_clients()
}

fn check_unharmed(it: &Deployment) -> Result<()> {
    check_archive(it)?;
    it.journal.expect_no_failure()?;
    it.status(LOGS).is_ok()
}

#[test]
fn scale() -> Result<()> {
    cell("each replica's lines are saved once", |it| {
        prepare(it)?;
        start(it)?;
        it.scale("app", 3)?;
        it.journal.wait_for_hosts(3)?;
        it.journal.wait_for_work()?;
        it.scale("app", 1)?;
        check_unharmed(it)
    })
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "each line is saved once through a reload and new containers",
        |it| {
            prepare(it)?;
            start(it)?;
            it.edit(CONFIG, "age: 2s", "age: 3s")?;
            it.run(&format!("docker exec {LOGS} ctl reload"))?;
            it.recreate("app")?;
            check_unharmed(it)?;
            it.recreate("logs")?;
            check_unharmed(it)
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "lines wait for the store, with `trouble`, and are saved once",
        |it| {
            prepare_with_bucket(it)?;
            start(it)?;
            it.run("docker restart -t 0 demo-logs-1")?;
            check_archive(it)?;
            it.replace("demo-store-1", "demo_default", || {
                it.status(LOGS).shows("trouble: store...connection")
            })?;
            check_archive(it)?;
            it.journal.expect_no_failure()
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell(
        "each line is saved once; a frozen sidecar is at most a warning",
        |it| {
            prepare_with_bucket(it)?;
            start(it)?;
            it.stall("demo-store-1")?;
            check_unharmed(it)?;
            it.stall("demo-logs-1")?;
            it.status(LOGS)
                .never_shows("trouble", || check_archive(it))?;
            it.journal.expect_no_failure()
        },
    )
}

#[test]
fn overload() -> Result<()> {
    cell(
        "each line is saved once, also at ten times the length",
        |it| {
            prepare(it)?;
            start(it)?;
            it.set("size", "10")?;
            it.use_all_cpus("demo-app-1")?;
            it.set("size", "1")?;
            check_unharmed(it)
        },
    )
}

/// Lets the application go on writing to the full volume. The pauses give log-sidecar the time to take a failed
/// append for a finished rewrite, and to upload the file again.
fn fail_for_several_uploads(it: &Deployment) -> Result<()> {
    for _ in 0..3 {
        it.journal.rest()?.wait_for_failure("No space left")?;
        it.pause_clients()?;
        it.run("sleep 5")?;
        it.resume_clients()?;
    }
    Ok(())
}

#[test]
fn full_disk() -> Result<()> {
    cell(
        "a full log volume is a warning, a full archive `trouble`; written lines are saved once",
        |it| {
            prepare(it)?;
            it.small_volume("logs", "32m")?;
            it.small_volume("saved", "32m")?;
            start(it)?;
            it.fill("demo", "logs", || {
                it.journal.wait_for_failure("No space left")?;
                it.status(LOGS).shows("warning...full")?;
                fail_for_several_uploads(it)
            })?;
            check_archive(it)?;
            it.status(LOGS).is_ok()?;

            let journal = it.journal.rest()?;
            it.fill("demo", "saved", || {
                it.status(LOGS).shows("trouble...No space left")
            })?;
            check_archive(it)?;
            journal.expect_no_failure()
        },
    )
}

#[test]
fn new_secret() -> Result<()> {
    cell(
        "lines wait until both sides have the key, with `trouble`, and are saved once",
        |it| {
            prepare_with_bucket(it)?;
            start(it)?;
            set_key_of_store(it, "two")?;
            it.run("docker kill -s HUP demo-store-1")?;
            it.status(LOGS).shows("trouble...status 403")?;
            set_key_of_sidecar(it, "two")?;
            check_archive(it)?;
            it.journal.expect_no_failure()
        },
    )
}

#[test]
fn restart() -> Result<()> {
    cell(
        "each line is saved once, also if it was written before the sidecar's start",
        |it| {
            prepare(it)?;
            start(it)?;
            check_archive(it)?;

            // The sidecar must die with unsaved lines, and the application with all of its lines in the journal.
            it.run(&format!("docker exec {LOGS} ctl pause --for 5m"))?;
            it.journal.wait_for_work()?;
            it.pause_clients()?;
            it.reboot(&["demo-app-1"], || {
                it.resume_clients()?;
                // The log rotates after 24 lines.
                it.journal.wait_for_work()?;
                it.journal.wait_for_work().map(drop)
            })?;
            check_unharmed(it)?;
            it.run(&format!("docker exec {LOGS} verify"))
        },
    )
}

#[test]
fn neighbour() -> Result<()> {
    const OF_BILLING: &str = "--config /etc/log-sidecar/billing.yml";
    cell(
        "another service saves and prunes in the same bucket, and each line stays",
        |it| {
            prepare_with_bucket(it)?;
            it.run(&format!(
                "mkdir billing; echo invoice > billing/app.log
                 sed 's/stream: logs/stream: billing/' {CONFIG} > log-sidecar/billing.yml"
            ))?;
            it.configure(
                "billing",
                "image: 'log-sidecar:0.1.0', command: [--config, /etc/log-sidecar/billing.yml], \
                 environment: {AWS_SHARED_CREDENTIALS_FILE: /etc/log-sidecar/credentials}, \
                 volumes: ['./billing:/logs:ro', './log-sidecar:/etc/log-sidecar:ro', '/var/lib/log-sidecar']",
            )?;
            start(it)?;
            let invoices = format!("docker exec {LOGS} cat | grep -x invoice");
            eventually(|| it.run(&invoices))?;

            // `prune` takes an unsealed log for finished after twice this time, also one of the other service.
            it.run("docker stop demo-billing-1; sed -i 's/age: 2s/age: 1s, idle: 1s/' log-sidecar/billing.yml")?;
            eventually(|| it.run(&format!("docker exec {LOGS} cat --stream logs | grep -c .")))?;
            it.pause_clients()?;
            eventually(|| {
                it.run(&format!(
                    "sleep 5; docker exec {LOGS} prune {OF_BILLING} --keep 1s; ! {invoices}"
                ))
            })?;
            it.resume_clients()?;
            check_unharmed(it)
        },
    )
}

#[test]
fn restore() -> Result<()> {
    const SAVED: &str = "docker exec -w /disks/saved demo-disks-1 sh -ec";
    cell(
        "after a restore of the store, a start without the journal uploads the missing lines once",
        |it| {
            prepare(it)?;
            it.small_volume("saved", "64m")?;
            start(it)?;
            check_archive(it)?;
            it.run(&format!(
                "docker stop demo-logs-1; {SAVED} 'cp -a store backup'; docker start demo-logs-1"
            ))?;
            check_archive(it)?;

            it.run(&format!(
                "docker stop demo-logs-1; {SAVED} 'rm -r store journal; mv backup store'; docker start demo-logs-1"
            ))?;
            check_unharmed(it)?;
            it.run(&format!("docker exec {LOGS} verify"))
        },
    )
}
