//! The recipe `leader-election` with faults: there is always another leader, never two at once, and
//! nothing is lost that the store has accepted.
//!
//! The tests report the times to the next leader on stderr (`failover CASE MILLISECONDS`), and do
//! not check them.

mod exec;

use std::io::Write;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::docker::inspect;
use e2e::fleet::Fleet;
use e2e::leader_election::{
    Hold, INSTANCES, LeaderElection, NEXT_LEADER_WITHIN, app, pod, sidecar,
};
use e2e::wait;
use testing::http;

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("leader-election");
}

#[test]
fn another_instance_leads_after_each_kill_freeze_and_cut() {
    on_a_copy(Hold::Renew, |recipe| {
        let failover = recipe.fail_over(|leader| recipe.kill_application(leader.member))?;
        report_time("application killed", failover.took);
        recipe.settle()?;

        let failover =
            recipe.fail_over(|leader| recipe.compose.control("kill", &sidecar(leader.member)))?;
        report_time("sidecar killed", failover.took);
        recipe
            .compose
            .control("start", &sidecar(failover.old.member))?;
        recipe.settle()?;

        let failover = recipe.fail_over(|leader| {
            recipe.compose.control("kill", &app(leader.member))?;
            recipe.compose.control("kill", &sidecar(leader.member))
        })?;
        report_time("both killed", failover.took);
        start_both(recipe, failover.old.member)?;
        recipe.settle()?;

        leader_of_the_group_dies(recipe)?;
        leader_is_frozen_or_cut_off(recipe)
    });
}

fn leader_is_frozen_or_cut_off(recipe: &LeaderElection) -> Result<()> {
    // Paused processes keep their network, so connections to them stay open.
    let failover = recipe.fail_over(|leader| {
        recipe.compose.control("pause", &app(leader.member))?;
        recipe.compose.control("pause", &sidecar(leader.member))
    })?;
    let old = failover.old.member;
    report_time("both stopped (SIGSTOP)", failover.took);
    recipe.compose.control("unpause", &sidecar(old))?;
    recipe.compose.control("unpause", &app(old))?;
    recipe.settle()?;

    let failover =
        recipe.fail_over(|leader| recipe.compose.control("pause", &sidecar(leader.member)))?;
    report_time("sidecar stopped (SIGSTOP)", failover.took);
    recipe
        .compose
        .control("unpause", &sidecar(failover.old.member))?;
    recipe.settle()?;

    let failover = recipe.fail_over(|leader| recipe.disconnect(leader.member))?;
    let old = failover.old.member;
    report_time("network cut", failover.took);
    // There is a new leader, so the old lease has expired, whatever clock it is measured with.
    ensure!(
        !recipe.leads_within(old)?,
        "{old} still leads, although it is cut off"
    );
    recipe.connect(old)?;
    recipe.settle()
}

#[test]
fn the_group_survives_restarts_new_addresses_and_a_lost_disk() {
    on_a_copy(Hold::Renew, |recipe| {
        all_containers_get_new_addresses(recipe)?;
        a_sidecar_loses_its_disk(recipe)?;

        let terms_before = recipe.observer.terms().len();
        for instance in 0..INSTANCES {
            recipe.compose.control("stop", &sidecar(instance))?;
            recipe.compose.control("start", &sidecar(instance))?;
            recipe.settle()?;
        }
        let changes = recipe.observer.terms().len() - terms_before;
        report(&format!(
            "rolling restart of 3: {changes} changes of leader"
        ));
        Ok(())
    });
}

#[test]
fn a_dead_application_frees_its_connection_and_sidecars_stop_cleanly() {
    on_a_copy(Hold::Connection, |recipe| {
        runs_with_least_privileges(recipe)?;
        let failover = recipe.fail_over(|leader| recipe.kill_application(leader.member))?;
        report_time("connected application killed", failover.took);
        recipe.settle()?;

        let failover =
            recipe.fail_over(|leader| recipe.compose.control("stop", &sidecar(leader.member)))?;
        report_time("sidecar shut down gracefully", failover.took);
        let container = recipe.compose.container(&sidecar(failover.old.member))?;
        // After ten seconds the Docker engine kills the process, and the exit code is 137.
        assert_eq!(inspect(&container, "{{.State.ExitCode}}")?, "0");
        Ok(())
    });
}

#[test]
fn paused_holders_lose_updates_without_the_token_and_none_with_it() {
    on_a_copy(Hold::Renew, |recipe| {
        let refused_before = recipe.report()?.refused;
        pause_leader_while_others_write(recipe)?;
        let with_token = recipe.report()?;
        ensure!(
            with_token.refused > refused_before && with_token.lost == 0,
            "with the token: {with_token:?}"
        );
        recipe.verdict()?;

        recipe.fencing(false)?;
        pause_leader_while_others_write(recipe)?;
        let without_token = recipe.report()?;
        ensure!(
            without_token.backwards >= 1,
            "the old token should have been accepted: {without_token:?}"
        );
        // The late write undoes everything that others have written. If the new leader has read the
        // set just before the late write, it undoes only the late write itself.
        ensure!(
            without_token.lost >= 1,
            "an update should have been lost: {without_token:?}"
        );
        report(&format!(
            "paused holder: 0 updates lost with the token, {} without",
            without_token.lost
        ));
        Ok(())
    });
}

#[test]
fn ten_sidecars_are_restarted_one_by_one() {
    on_a_fleet(10, 0, |fleet| {
        let mut last = fleet.observer.after(0, NEXT_LEADER_WITHIN)?;
        for member in 0..10 {
            fleet.restart(member)?;
            last = fleet.observer.after(last.token - 1, NEXT_LEADER_WITHIN)?;
        }
        let changes = fleet.observer.terms().len() - 1;
        report(&format!(
            "rolling restart of 10: {changes} changes of leader"
        ));
        Ok(())
    });
}

#[test]
fn two_and_a_witness_lead_on_after_one_is_killed() {
    on_a_fleet(3, 1, |fleet| {
        let old = fleet.observer.after(0, NEXT_LEADER_WITHIN)?;
        fleet.kill(old.member)?;
        let new = fleet.observer.after(old.token, NEXT_LEADER_WITHIN)?;
        report_time("one of two killed, with a witness", new.seen - old.seen);
        ensure!(
            new.member == 1 - old.member,
            "the witness never leads: {new:?}"
        );
        fleet.start_again(old.member)
    });
}

/// Runs a test on its own copy of the recipe. A failed test panics while the containers are still
/// there, so that their logs are printed.
fn on_a_copy(hold: Hold, test: impl FnOnce(&LeaderElection) -> Result<()>) {
    let recipe = LeaderElection::start(hold).unwrap_or_else(|error| panic!("{error:#}"));
    recipe
        .settle()
        .and_then(|()| test(&recipe))
        .and_then(|()| recipe.verdict())
        .unwrap_or_else(|error| panic!("{error:#}"));
}

/// Runs a test on a group of `count` sidecars without applications, the last `witnesses` of which
/// are witnesses.
fn on_a_fleet(count: usize, witnesses: usize, test: impl FnOnce(&Fleet) -> Result<()>) {
    let fleet = Fleet::start(count, witnesses).unwrap_or_else(|error| panic!("{error:#}"));
    test(&fleet)
        .and_then(|()| fleet.observer.verdict())
        .unwrap_or_else(|error| panic!("{error:#}\n{}", fleet.logs()));
}

/// Starts an application and its sidecar.
fn start_both(recipe: &LeaderElection, instance: usize) -> Result<()> {
    recipe.compose.control("start", &app(instance))?;
    recipe.compose.control("start", &sidecar(instance))
}

fn leader_of_the_group_dies(recipe: &LeaderElection) -> Result<()> {
    let group_leader = recipe.group_leader()?;
    let leader = recipe.leader()?;
    recipe.compose.control("kill", &sidecar(group_leader))?;
    let start = Instant::now();
    if leader.member == group_leader {
        let next = recipe.observer.after(leader.token, NEXT_LEADER_WITHIN)?;
        ensure!(
            next.member != group_leader,
            "a dead sidecar leads: {next:?}"
        );
    }

    // The application that leads must be able to renew its lease through the new leader of the
    // group.
    let accepted_before = recipe.report()?.accepted;
    wait::until(
        "another leader of the group, and work",
        NEXT_LEADER_WITHIN,
        || {
            let has_changed = recipe.group_leader()? != group_leader;
            let works = has_changed && recipe.report()?.accepted > accepted_before;
            Ok(works.then_some(()))
        },
    )?;
    report_time("leader of the group killed, work goes on", start.elapsed());
    recipe.compose.control("start", &sidecar(group_leader))?;
    recipe.settle()
}

fn all_containers_get_new_addresses(recipe: &LeaderElection) -> Result<()> {
    let addresses_before = addresses(recipe)?;
    let old = recipe.leader()?;
    for instance in 0..INSTANCES {
        recipe.compose.control("kill", &sidecar(instance))?;
        recipe.compose.control("kill", &app(instance))?;
        recipe.compose.control("kill", &pod(instance))?;
    }

    let start = Instant::now();
    // Docker gives each container the lowest free address. In this order, each instance gets the
    // address that another one had.
    let mut order: Vec<usize> = (0..INSTANCES).collect();
    order.sort_by_key(|&instance| addresses_before[instance].parse::<Ipv4Addr>().ok());
    order.rotate_left(1);
    for instance in order {
        recipe.compose.control("start", &pod(instance))?;
        start_both(recipe, instance)?;
    }
    let new = recipe.observer.after(old.token, NEXT_LEADER_WITHIN)?;
    report_time("all restarted with new addresses", new.seen - start);

    let addresses_after = addresses(recipe)?;
    let all_changed = addresses_before
        .iter()
        .zip(&addresses_after)
        .all(|(before, after)| before != after);
    ensure!(
        all_changed,
        "addresses before and after: {addresses_before:?}, {addresses_after:?}"
    );
    recipe.settle()
}

fn addresses(recipe: &LeaderElection) -> Result<Vec<String>> {
    (0..INSTANCES)
        .map(|instance| recipe.inner_address(instance))
        .collect()
}

fn a_sidecar_loses_its_disk(recipe: &LeaderElection) -> Result<()> {
    let victim = recipe.leader()?.member;
    let ids_before = member_ids(recipe, victim)?;
    let failover = recipe.fail_over(|_| recipe.compose.control("kill", &sidecar(victim)))?;
    recipe.wipe(victim)?;
    recipe.compose.control("start", &sidecar(victim))?;

    // The member comes back with a new id, and may vote again.
    recipe.settle()?;
    let ids_after = member_ids(recipe, victim)?;
    let kept = ids_after
        .iter()
        .filter(|id| ids_before.contains(id))
        .count();
    ensure!(
        kept == INSTANCES - 1 && ids_after.len() == INSTANCES,
        "members before and after: {ids_before:?}, {ids_after:?}"
    );
    report_time("sidecar killed, disk wiped", failover.took);
    Ok(())
}

/// The ids of all members, as the sidecar of an instance knows them.
fn member_ids(recipe: &LeaderElection, instance: usize) -> Result<Vec<String>> {
    let members = recipe.cluster(instance)?.members;
    Ok(members.into_iter().map(|member| member.id).collect())
}

/// Pauses the leader between reading and writing, until another instance leads and has written.
/// Then lets the old leader write.
fn pause_leader_while_others_write(recipe: &LeaderElection) -> Result<()> {
    let failover = recipe.fail_over(|leader| recipe.pause(leader.member))?;
    let old = failover.old.member;
    let accepted_before = recipe.report()?.accepted;
    wait::until("writes of the next leader", NEXT_LEADER_WITHIN, || {
        let report = recipe.report()?;
        let has_written =
            report.token >= failover.new.token && report.accepted > accepted_before + 3;
        Ok(has_written.then_some(()))
    })?;

    let before = recipe.instance(old)?;
    ensure!(
        before.paused,
        "the old leader should be paused between reading and writing: {before:?}"
    );
    recipe.resume(old)?;
    wait::until("the write of the paused leader", NEXT_LEADER_WITHIN, || {
        let after = recipe.instance(old)?;
        let has_written = after.accepted + after.refused > before.accepted + before.refused;
        Ok((!after.paused && has_written).then_some(()))
    })
}

fn runs_with_least_privileges(recipe: &LeaderElection) -> Result<()> {
    let container = recipe.compose.container(&sidecar(0))?;
    crate::has_least_privileges(&container)?;
    assert_eq!(http::get(recipe.probe(0)?, "/readyz")?.status, 200);
    let metrics = http::get(recipe.probe(0)?, "/metrics")?.text();
    assert!(metrics.contains("leader_elector_"));
    Ok(())
}

fn report_time(case: &str, took: Duration) {
    report(&format!("failover {case:<40} {:>6} ms", took.as_millis()));
}

/// Prints a line even if the test passes. The test harness would hide the output of `eprintln!`.
fn report(line: &str) {
    // Without stderr there is no reader either.
    let _ = writeln!(std::io::stderr(), "{line}");
}
