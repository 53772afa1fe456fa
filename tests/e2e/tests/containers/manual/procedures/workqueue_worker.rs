//! Restores a snapshot of the queue on Redis, and tries one beside production.

use anyhow::{Context, Result, ensure};

use crate::images::main_container;
use crate::manual::Reader;

const PAGE: &str = "docs/workqueue-worker/several-hosts.md";
const BACKUP_PAGE: &str = "docs/workqueue-worker/backup.md";
/// The store shows its buckets as directories on this port.
const BUCKET: &str = "localhost:8080/buckets/my-bucket";
const REPORT: &str = "./a.txt:3 different words\n./b.txt:1 different words\n";

/// The page's project with a store and two texts, before its first command.
fn project() -> Result<Reader> {
    let reader = Reader::new()?;
    reader.save_files_of(PAGE)?;
    let store = main_container("SEAWEEDFS_IMAGE", "chrislusf/seaweedfs:4.48");
    let files = e2e::root().join("compose/log-saver");
    reader.run(&format!(
        "printf '%s\\n' AWS_ENDPOINT_URL=http://store:8333 AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any > s3.env
         echo 'services: {{store: {{image: \"{store}\", volumes: [\"{}:/etc/store:ro\"], ports: [\"127.0.0.1:8080:8888\"],
           entrypoint: [weed, server, -ip=127.0.0.1, -ip.bind=0.0.0.0, -dir=/tmp, -volume.max=20,
           -master.telemetry=false, -filer, -s3, -s3.config=/etc/store/identities.json]}}}}' > compose.override.yml
         docker compose up -d store",
        files.display()
    ))?;
    for (name, text) in [("a.txt", "One fish, two Fish"), ("b.txt", "red")] {
        let upload =
            format!("echo {text} | curl -sf -o /dev/null -T - {BUCKET}/texts/{name} && echo saved");
        reader.wait_for(&upload, "saved")?;
    }
    Ok(reader)
}

/// Runs the first block of the two pages that has `text`.
fn run_block(reader: &Reader, text: &str) -> Result<String> {
    let commands = reader
        .commands_with(PAGE, text)
        .or_else(|_| reader.commands_with(BACKUP_PAGE, text))?;
    reader.run(&commands)
}

/// Adds a text that is large enough for a blob. Returns its line of the report.
fn add_large_text(reader: &Reader, name: &str) -> Result<String> {
    reader.run(&format!(
        "yes blue | head -n 9000 | curl -sf -o /dev/null -T - {BUCKET}/texts/{name}"
    ))?;
    Ok(format!("./{name}:1 different words\n"))
}

fn check_report(reader: &Reader, directory: &str, expected: &str) -> Result<()> {
    let report = reader.run(&format!("curl -sf {BUCKET}/{directory}/report.txt"))?;
    ensure!(report == expected, "{report}");
    Ok(())
}

/// Restarts all but the store, and expects a queue that has nothing left to do.
fn check_after_restart(reader: &Reader, report: &str) -> Result<()> {
    reader.run(
        "docker compose restart $(docker compose config --services | grep -v 'store\\|install')
         docker compose up -d --wait queue-a queue-b",
    )?;
    let output = run_block(reader, "submit --wait")?;
    ensure!(output.contains("new=0"), "{output}");
    check_report(reader, "results", report)
}

#[test]
fn a_restore_gives_the_whole_report_even_without_the_blobs() -> Result<()> {
    let reader = project()?;
    run_block(&reader, "queue/tokens")?;
    run_block(&reader, "submit --wait")?;
    check_report(&reader, "results", REPORT)?;

    // The intermediate files of the report are blobs too, which the manual's short counts are not.
    reader.run(
        "sed -i \"s/'different words')/&; print(end=chr(10) * 40000)/\" queue/pipeline.yml
         docker compose restart queue-a queue-b; docker compose up -d --wait queue-a queue-b",
    )?;
    let mut report = REPORT.to_owned() + &add_large_text(&reader, "c.txt")?;
    run_block(&reader, "submit --wait")?;
    run_block(&reader, "redis-cli --rdb")?;

    report += &add_large_text(&reader, "d.txt")?;
    let lose_files = format!(
        "for name in queue results; do curl -sf -X DELETE \"{BUCKET}/$name?recursive=true\"; done"
    );
    let restore = reader.commands_with(BACKUP_PAGE, "redis-check-rdb")?;

    // Without `--from`, the error's remedy leads to the same report.
    reader.run(&lose_files)?;
    let failure = reader.run(&restore.replace("--from words ", ""));
    let failure = format!("{:#}", failure.err().context("no blob was missing")?);
    ensure!(
        failure.contains("with all its inputs, and add --again"),
        "{failure}"
    );
    let submit = reader.commands_with(PAGE, "submit --wait")?;
    reader.run(&submit.replace("--wait", "--wait --again"))?;
    check_report(&reader, "results", &report)?;

    reader.run(&lose_files)?;
    reader.run(&restore)?;
    check_report(&reader, "results", &report)?;
    check_after_restart(&reader, &report)
}

#[test]
fn trying_a_snapshot_leaves_production_alone() -> Result<()> {
    let reader = project()?;
    let report = REPORT.to_owned() + &add_large_text(&reader, "c.txt")?;
    run_block(&reader, "queue/tokens")?;
    run_block(&reader, "submit --wait")?;
    run_block(&reader, "redis-cli --rdb")?;

    // The trial reaches the same store.
    reader.run(
        "docker network create --label com.docker.compose.project=demo-trial \
           --label com.docker.compose.network=default demo-trial_default
         docker network connect --alias store demo-trial_default demo-store-1",
    )?;
    let newer_line = add_large_text(&reader, "d.txt")?;
    let output = run_block(&reader, "demo-trial")?;
    ensure!(output.contains("new=1 known=3"), "{output}");
    check_report(&reader, "trial", &format!("{report}{newer_line}"))?;
    check_report(&reader, "results", &report)?;

    reader.run(&format!(
        "docker exec demo-trial-queue-a-1 /workqueue-worker gc
         docker network disconnect demo-trial_default demo-store-1
         docker compose -p demo-trial down --volumes
         curl -sf -X DELETE {BUCKET}/texts/d.txt"
    ))?;
    check_after_restart(&reader, &report)?;
    reader
        .run("docker compose exec -T queue-a /workqueue-worker fsck")
        .map(drop)
}
