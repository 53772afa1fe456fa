//! Runs the two files of the page on scheduled jobs, with a shorter period.

use anyhow::{Result, ensure};
use testing::free_port;

use super::Reader;

const PAGE: &str = "docs/leader-elector/schedule.md";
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
    reader.follow(PAGE)?;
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
    reader.wait_for("docker compose ps job | grep -c unhealthy", "1")
}

/// Each project stands for a host. They reach each other only through their published ports.
#[test]
fn on_several_hosts_the_job_survives_the_loss_of_one_and_a_reboot_of_all() -> Result<()> {
    let reader = Reader::new()?;
    reader.save_files_of(PAGE)?;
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
