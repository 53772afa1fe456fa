//! Runs the files of the pages on scheduled jobs and on backups, with a shorter period.

use anyhow::{Result, ensure};
use testing::free_port;

use super::{Reader, SAVED_LOGS};

const PAGE: &str = "docs/leader-elector/schedule.md";
const UNHEALTHY: &str = "docker compose ps job | grep -c unhealthy";
const HOSTS: [&str; 3] = ["a", "b", "c"];
/// Prints the due time of each run of all containers, once per container that has started it.
const STARTS: &str = "for id in $(docker ps -aq --filter 'name=demo.*-job-'); do docker logs $id 2>&1; done | \
                      grep -oP 'starting the job due=\\K\\S+' | sort";

fn wait_for_more_runs(reader: &Reader) -> Result<()> {
    let count = reader.run(STARTS)?.lines().count();
    reader.wait_for(
        &format!("test $({STARTS} | wc -l) -ge {} && echo more", count + 2),
        "more",
    )?;
    let repeated = reader.run(&format!("{STARTS} | uniq -d"))?;
    ensure!(repeated.is_empty(), "{repeated}");
    Ok(())
}

#[test]
fn on_one_host_a_failed_run_shows_in_the_health_check() -> Result<()> {
    let reader = Reader::new()?;
    reader.follow_section(PAGE, "On one host")?;
    reader.run("sed -i 's|0 3 \\* \\* \\*|*/2 * * * * *|' compose.yml")?;
    reader.save(
        "compose.override.yml",
        "services: {job: {user: '4711', read_only: true, tmpfs: /tmp, deploy: {replicas: 3}, healthcheck: {interval: 1s, retries: 1}}}",
    )?;
    reader.run("docker compose up -d --wait job")?;
    wait_for_more_runs(&reader)?;

    reader.run("docker kill $(docker compose ps -q); docker compose up -d")?;
    wait_for_more_runs(&reader)?;
    let by_hand = "docker compose run --rm --entrypoint= job python3 manage.py clearsessions";
    reader.wait_for(by_hand, "cleared")?;

    reader.run("sed -i s/clearsessions/misspelt/ compose.yml; docker compose up -d")?;
    reader.wait_for(UNHEALTHY, "1")?;

    // The next deployment has another user, and no due time soon.
    reader.run("sed -i s/4711/4712/ compose.override.yml; sed -i 's|\\*/2 .*\\*\"|0 3 29 2 *\"|' compose.yml; docker compose up -d")?;
    reader.wait_for(UNHEALTHY, "1")?;
    ensure!(
        !reader
            .run("docker compose logs job")?
            .contains("cannot be written")
    );
    reader.run("docker compose exec -T job rm /lock/last-run; docker compose restart job")?;
    reader.wait_for("docker compose ps job | grep -c '(healthy)'", "3")
}

#[test]
fn a_lock_that_only_one_container_sees_is_refused() -> Result<()> {
    let reader = Reader::new()?;
    for mount in ["", "-v /tools", "--tmpfs /tools"] {
        let run = format!(
            "docker run --rm {mount} leader-elector:0.1.0 exec --lock=/tools -- /leader-elector --version 2>&1; echo $?"
        );
        reader.wait_for(&format!("set +e; {run}"), "...mount a named volume...\n2")?;
    }
    Ok(())
}

#[test]
fn a_failed_backup_keeps_the_last_dump_and_only_messages_are_archived() -> Result<()> {
    let reader = Reader::new()?;
    reader.follow_section(PAGE, "Make a nightly backup")?;
    reader.run("docker compose exec -T redis redis-cli set cart secret-cart")?;
    reader.run("sed -i 's|0 3 \\* \\* \\*|*/10 * * * * *|' compose.yml; docker compose up -d")?;
    let beside_a_run_by_hand =
        "docker compose exec -T backup flock /dumps sh -c 'rm -f /dumps/*; sleep 11; ls /dumps'";
    ensure!(reader.run(beside_a_run_by_hand)?.trim().is_empty());
    let dump = "docker compose exec -T backup sh -c 'zcat /dumps/*.gz' | grep -ac secret-cart";
    reader.wait_for(dump, "1")?;

    reader.run("docker compose exec -T redis redis-cli config set requirepass new")?;
    reader.wait_for("docker compose ps backup | grep -c unhealthy", "1")?;
    reader.wait_for(dump, "1")?;
    reader.wait_for(SAVED_LOGS, "...the job succeeded...\n...the job failed...")?;
    ensure!(!reader.run(SAVED_LOGS)?.contains("secret-cart"));
    Ok(())
}

/// Each project stands for a host. They reach each other only through their published ports.
#[test]
fn on_several_hosts_the_job_survives_the_loss_of_one_and_a_reboot_of_all() -> Result<()> {
    let reader = Reader::new()?;
    reader.save_files_of_section(PAGE, "On several hosts")?;
    reader.run(&reader.commands_with(PAGE, "urandom")?)?;
    reader.run(
        "sed -i 's|0 3 \\* \\* \\*|*/2 * * * * *|; s/--ttl=30s/--ttl=10s/' hosts/compose.yml",
    )?;

    // The default network itself does not always report its gateway.
    let gateway = reader.run(
        "id=$(docker run -d container-init:0.1.0 --idle)
         docker inspect -f '{{.NetworkSettings.Networks.bridge.Gateway}}' $id
         docker rm -f $id > /dev/null",
    )?;
    let addresses = HOSTS.map(|host| (host, format!("{}:{}", gateway.trim(), free_port())));
    let peers = addresses
        .each_ref()
        .map(|(host, address)| format!("{host}={address}"));
    for (host, address) in &addresses {
        reader.run(&format!("cp -r hosts demo-{host}"))?;
        let variables = format!(
            "MEMBER={host}\nADDRESS={address}\nPEERS={}\n",
            peers.join(",")
        );
        reader.run(&format!("printf '{variables}' > demo-{host}/.env"))?;
    }
    let start_all = "for host in a b c; do (cd demo-$host; docker compose up -d); done";
    reader.run(start_all)?;
    wait_for_more_runs(&reader)?;

    reader.run(
        "for host in a b c; do
           if docker logs demo-$host-job-1 2>&1 | grep -q 'starting the job'; then
             docker kill demo-$host-job-1 demo-$host-elector-1; break
           fi
         done",
    )?;
    wait_for_more_runs(&reader)?;

    reader.run("docker kill $(docker ps -q --filter name=demo)")?;
    reader.run(start_all)?;
    wait_for_more_runs(&reader)
}
