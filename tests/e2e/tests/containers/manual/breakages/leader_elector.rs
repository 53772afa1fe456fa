//! The README's three instances with the manual's Python client, and the singleton of the Compose guide. The reference
//! is a file lock that each leader holds, and the order of the fencing tokens.

use anyhow::{Context, Result, ensure};

use super::deployment::{Deployment, cell};
use super::journal::Journal;

const PROJECTS: [&str; 3] = ["demo-1", "demo-2", "demo-3"];

fn elector(project: &str) -> String {
    format!("{project}-elector-1 /leader-elector")
}

fn prepare(it: &Deployment) -> Result<()> {
    it.reader.prepare_readme("leader-elector")?;
    it.limit("elector", "leader-elector")?;
    it.client("app", "leader.py")?;
    let page = testing::readme::read("docs/leader-elector/clients.md");
    let client = page
        .split("```")
        .find_map(|block| block.strip_prefix("python\n"));
    it.set("candidate.py", client.context("the Python client")?)
}

/// Returns the journal from the end of the start.
fn start(it: &Deployment) -> Result<Journal> {
    it.run(
        &it.reader
            .commands_with("images/leader-elector/README.md", "compose up")?,
    )?;
    it.journal.wait_for_work()?;
    for project in PROJECTS {
        it.status(&elector(project)).becomes_ok()?;
    }
    it.journal.rest()
}

/// Waits until an application works, checks all tokens so far, and returns the leader's project.
fn leader(it: &Deployment) -> Result<&'static str> {
    let host = it.journal.wait_for_work()?.host;
    for pair in it.journal.successes()?.windows(2) {
        let is_same = pair[0].host == pair[1].host && pair[0].detail == pair[1].detail;
        let is_higher = pair[0].detail.parse::<u64>()? < pair[1].detail.parse()?;
        ensure!(is_same || is_higher, "the token has not grown: {pair:?}");
    }
    let name = it.output(&format!("docker inspect -f '{{{{.Name}}}}' {host}"))?;
    let is_named =
        |project: &&str| name.contains(&format!("{}-app", project.trim_start_matches("demo")));
    PROJECTS.into_iter().find(is_named).context(name.clone())
}

fn other_than(project: &str) -> &'static str {
    PROJECTS[usize::from(project == PROJECTS[0])]
}

/// No lease may have been lost, and each sidecar must name the application that works.
fn check_unharmed(it: &Deployment, journal: &Journal) -> Result<()> {
    let leader = leader(it)?;
    journal.expect_no_failure()?;
    for process in PROJECTS.map(elector) {
        it.status(&process).is_ok()?;
        it.reader.wait_for(
            &format!("docker exec {process} ctl status"),
            &format!("...default ...{leader}..."),
        )?;
    }
    Ok(())
}

#[test]
fn scale() -> Result<()> {
    cell("three applications share a sidecar, and one leads", |it| {
        prepare(it)?;
        let journal = start(it)?;
        let project = leader(it)?;
        for replicas in [3, 1] {
            it.run(&format!("docker compose -p {project} up -d --no-deps --no-recreate --scale app={replicas} app"))?;
            check_unharmed(it, &journal)?;
        }
        Ok(())
    })
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "the leader hands over before its application or sidecar stops",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.run(&format!(
                "docker compose -p {} up -d --no-deps --force-recreate app",
                leader(it)?
            ))?;
            check_unharmed(it, &journal)?;

            // Compose replaces the sidecar first, which tells its application to stop leading.
            it.run("echo 'grace: 20s' >> elector/leader-elector.yml")?;
            for project in PROJECTS {
                it.run(&format!(
                    "docker compose -p {project} up -d --force-recreate"
                ))?;
                it.status(&elector(project)).becomes_ok()?;
            }
            check_unharmed(it, &journal.rest()?)
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "another instance leads; the dead member is `trouble` until it rejoins",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            let dead = leader(it)?;
            let survivor = elector(other_than(dead));
            it.replace(&format!("{dead}-elector-1"), "demo-peers", || {
                journal.wait_for_failure("lost the lease")?;
                ensure!(
                    leader(it)? != dead,
                    "an application leads without its sidecar"
                );
                it.status(&survivor).shows("trouble: members")
            })?;
            it.status(&survivor).clears("members")?;

            // The next leader needs the vote of the member that has returned.
            let second = leader(it)?;
            it.run(&format!("docker compose -p {second} stop"))?;
            ensure!(leader(it)? != second, "a stopped application leads");
            Ok(())
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell(
        "the leader keeps its lease, whichever member is frozen",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            for project in PROJECTS {
                it.stall(&format!("{project}-elector-1"))?;
                journal.wait_for_work()?;
            }
            check_unharmed(it, &journal)
        },
    )
}

fn start_singleton(it: &Deployment) -> Result<()> {
    it.reader.save_copied_project()?;
    it.limit("elector", "leader-elector")?;
    it.mount_clients("cron")?;
    it.configure("cron", "command: python3 /routine/leader.py singleton")?;
    it.run("docker compose up -d cron")?;
    it.journal.wait_for_work()?;
    it.status(&elector("demo")).becomes_ok()
}

#[test]
fn stall_beside_a_singleton() -> Result<()> {
    cell("the job keeps running", |it| {
        start_singleton(it)?;
        it.stall("demo-elector-1")?;
        it.journal.wait_for_work()?;
        let tokens = it.journal.results()?;
        ensure!(tokens.len() == 1, "the job was restarted: {tokens:?}");
        it.status(&elector("demo")).is_ok()
    })
}

#[test]
fn replace_beside_a_singleton() -> Result<()> {
    cell(
        "the job stops with its only elector, and one job runs when that returns",
        |it| {
            start_singleton(it)?;
            it.replace("demo-elector-1", "demo_default", || {
                it.reader.wait_for("flock -n shared/lock echo free", "free")
            })?;
            it.journal.wait_for_work()?;
            let tokens = it.journal.results()?;
            ensure!(tokens.len() == 2, "the job has run with {tokens:?}");
            Ok(())
        },
    )
}

#[test]
fn deploy_of_a_singleton() -> Result<()> {
    cell(
        "one job runs at a time; a release that keeps crashing is `trouble`",
        |it| {
            start_singleton(it)?;
            it.recreate("cron")?;
            it.journal.wait_for_hosts(2)?;
            it.journal.wait_for_work()?;
            it.status(&elector("demo")).is_ok()?;

            it.configure("cron", "command: [sh, -c, 'sleep 1; exit 1']")?;
            it.recreate("cron")?;
            it.status(&elector("demo")).shows("trouble: command")
        },
    )
}

#[test]
fn overload() -> Result<()> {
    cell(
        "the leader keeps its lease; requests have a fixed size",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.use_all_cpus(&format!("{}-app-1", leader(it)?))?;
            check_unharmed(it, &journal)
        },
    )
}

#[test]
fn full_disk() -> Result<()> {
    cell(
        "the member warns, and exits when a write fails; the group keeps electing",
        |it| {
            prepare(it)?;
            it.small_volume("state", "64m")?;
            start(it)?;
            let full = leader(it)?;
            let healthy = other_than(full);
            it.fill(full, "state", || {
                it.status(&elector(full)).shows("warning: disk...is full")?;

                // Leases of another election use up the space that the member's files have already.
                it.run(&format!(
                    "docker exec -d {healthy}-app-1 python3 /routine/short_leases.py"
                ))?;
                it.reader.wait_for(
                    &format!("docker logs {full}-elector-1"),
                    "...No space left...",
                )?;
                it.run(&format!("docker stop {full}-app-1"))?;
                it.journal.wait_for_hosts(2)?;
                leader(it)?;
                it.set("enough", "yes")
            })?;
            // Docker waits longer before each restart.
            it.reader.wait_for(
                &format!("docker exec {} healthcheck ready", elector(full)),
                "",
            )?;
            it.status(&elector(full)).clears("is full")?;
            it.status(&elector(healthy)).clears("members")?;
            leader(it).map(drop)
        },
    )
}

#[test]
fn new_secret() -> Result<()> {
    cell(
        "a member with another secret is rejected, with a finding; applications read a new token",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            let early = other_than(leader(it)?);
            it.run("cp -r elector early; openssl rand -hex 16 > early/peer-secret")?;
            it.configure("elector", "volumes: ['./early:/etc/leader-elector:ro']")?;
            it.run(&format!(
                "docker compose -p {early} up -d --no-deps elector"
            ))?;
            it.status(&elector(early)).shows("trouble...secret")?;
            it.run("cp early/peer-secret elector/")?;
            it.status(&elector(early)).clears("secret")?;
            let project = leader(it)?;
            journal.expect_no_failure()?;

            // The successor has been running since before the rotation, and must renew with the new token.
            it.reader.save("api/token", "the-new-token-of-the-api\n")?;
            it.run(&format!("docker stop {project}-app-1"))?;
            ensure!(leader(it)? != project, "a stopped application leads");
            journal.expect_no_failure()
        },
    )
}

#[test]
fn restart() -> Result<()> {
    // The second member gets the address of the first, and each of the others that of another member.
    const FIRST: [&str; 4] = [
        "demo-1-app-1",
        "demo-2-app-1",
        "demo-3-app-1",
        "demo-2-elector-1",
    ];
    cell(
        "a member without a quorum is `trouble`; then one application leads, with a higher token",
        |it| {
            prepare(it)?;
            start(it)?;
            let tokens = it.journal.results()?;
            it.reboot(&FIRST, || {
                let journal = it.journal.rest()?;
                it.status(&elector("demo-2")).shows("trouble: backend")?;
                ensure!(
                    journal.results()?.is_empty(),
                    "an application leads without a quorum"
                );
                Ok(())
            })?;

            let journal = it.journal.rest()?;
            leader(it)?;
            ensure!(
                journal.results()?.is_disjoint(&tokens),
                "an old token is in use"
            );
            check_unharmed(it, &journal)
        },
    )
}

#[test]
fn neighbour() -> Result<()> {
    cell(
        "a group with its own peers and secret elects its own leader on the same network",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            let tokens = it.journal.results()?;

            it.run(
                "mkdir staging; openssl rand -hex 16 > staging/peer-secret
                 sed '/^peers-dns/d; /^expect/d' elector/leader-elector.yml > staging/leader-elector.yml
                 docker run -d --name demo-staging --network demo-peers --network-alias staging -p 127.0.0.1:4040:4040 \\
                   -v \"$PWD/staging:/etc/leader-elector:ro\" -v \"$PWD/api:/api:ro\" leader-elector:0.1.0 \\
                   --config=/etc/leader-elector/leader-elector.yml --id=staging --peers=staging=staging:4041",
            )?;
            it.reader.wait_for(
                "curl -s -X POST -H \"Authorization: Bearer $(cat api/token)\" localhost:4040/becomeLeader",
                r#"{"leader":true,..."#,
            )?;

            check_unharmed(it, &journal)?;
            ensure!(it.journal.results()? == tokens, "the leader has changed");
            Ok(())
        },
    )
}

#[test]
fn restore() -> Result<()> {
    cell(
        "members that start with empty data directories issue a higher token",
        |it| {
            prepare(it)?;
            start(it)?;
            let tokens = it.journal.results()?;
            for project in PROJECTS {
                it.run(&format!("docker compose -p {project} down --volumes"))?;
            }

            for project in PROJECTS {
                it.run(&format!("docker compose -p {project} up -d"))?;
            }
            leader(it)?;
            ensure!(it.journal.results()? != tokens, "no new token was issued");
            Ok(())
        },
    )
}
