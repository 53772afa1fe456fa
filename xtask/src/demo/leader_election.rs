//! The demo of the recipe `leader-election`: one of three instances works, while leaders are killed
//! and paused.

use anyhow::{Result, ensure};
use e2e::leader_election::{
    Failover, Hold, INSTANCES, LeaderElection, NEXT_LEADER_WITHIN, Report, app, sidecar,
};
use e2e::wait;

use super::{Args, hint, show, step};

/// How many writes of the next leader to wait for while the old leader is paused.
const WRITES: u64 = 5;

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start three instances of an application, a leader-elector beside each, and a store.");
    println!("Waiting until the containers of compose/leader-election.yml are healthy …");
    let recipe = LeaderElection::start(Hold::Renew)?;
    show(
        &recipe.compose,
        args.keep,
        || steps(&recipe),
        || addresses(&recipe),
    )
}

fn addresses(recipe: &LeaderElection) -> Result<Vec<(&'static str, String)>> {
    let mut addresses = Vec::new();
    for instance in 0..INSTANCES {
        addresses.push(("application", format!("{}/", recipe.app(instance)?)));
    }
    addresses.push(("store", format!("{}/report", recipe.store())));
    addresses.push(("metrics", format!("{}/metrics", recipe.probe(0)?)));
    Ok(addresses)
}

fn steps(recipe: &LeaderElection) -> Result<()> {
    recipe.settle()?;
    show_leader(recipe)?;
    kill_application(recipe)?;
    kill_sidecar(recipe)?;
    pause_with_tokens(recipe)?;
    pause_without_tokens(recipe)
}

fn show_leader(recipe: &LeaderElection) -> Result<()> {
    step("Each instance requests leadership from its leader-elector. Only the leader writes.");
    print_instances(recipe);
    print_report(&recipe.report()?);
    println!("The leader keeps renewing its lease. Each new leader gets a higher fencing token.");
    hint(&format!("curl http://{}/", recipe.app(0)?));
    hint(&format!("curl http://{}/report", recipe.store()));
    Ok(())
}

fn kill_application(recipe: &LeaderElection) -> Result<()> {
    step("Kill the leader's process. Another instance takes over as soon as the lease expires.");
    let failover = recipe.fail_over(|leader| recipe.kill_application(leader.member))?;
    print_failover(recipe, &failover);
    println!(
        "{} was restarted and counts its writes from 0.",
        app(failover.old.member)
    );
    println!(
        "A lease lasts 3 s here. Start the recipe with the variable HOLD=connection, and the next \
         instance leads at once."
    );
    hint(&format!(
        "curl -X POST http://{}/kill",
        recipe.app(failover.old.member)?
    ));
    recipe.settle()
}

fn kill_sidecar(recipe: &LeaderElection) -> Result<()> {
    step(
        "Kill the leader-elector of the leader. The leader cannot renew its lease and stops writing, \
         and another instance leads.",
    );
    let failover =
        recipe.fail_over(|leader| recipe.compose.control("kill", &sidecar(leader.member)))?;
    print_failover(recipe, &failover);
    let killed = sidecar(failover.old.member);
    hint(&format!("{} kill {killed}", recipe.compose.hint()?));
    recipe.compose.control("start", &killed)?;
    recipe.settle()?;
    println!("{killed} is running again and takes part in elections.");
    Ok(())
}

fn pause_with_tokens(recipe: &LeaderElection) -> Result<()> {
    step("Pause the leader between reading and writing, as a garbage collector might.");
    let before = recipe.report()?;
    pause_leader_while_others_write(recipe)?;
    let after = recipe.report()?;
    print_report(&after);

    let refused = after.refused - before.refused;
    println!(
        "Each write carries a fencing token. The store has seen the new leader's higher token, so \
         it rejects the old leader's late write. Late writes rejected: {refused}; updates lost: \
         {}.",
        after.lost
    );
    ensure!(
        refused > 0 && after.lost == 0,
        "the store checks fencing tokens, but accepted the former leader's late write or lost updates"
    );
    recipe.verdict()
}

fn pause_without_tokens(recipe: &LeaderElection) -> Result<()> {
    step(
        "Repeat this with fencing disabled in the store. A lease alone cannot prevent lost updates.",
    );
    recipe.fencing(false)?;
    hint(&format!(
        "curl -X POST 'http://{}/fencing?on=false'",
        recipe.store()
    ));
    pause_leader_while_others_write(recipe)?;
    let after = recipe.report()?;
    print_report(&after);
    println!(
        "The late write has undone updates of the new leader that the store had accepted. Updates \
         lost: {}.",
        after.lost
    );
    ensure!(
        after.lost > 0,
        "without fencing, the former leader's late write should have undone other writes"
    );
    recipe.fencing(true)
}

/// Pauses the leader between reading and writing, until another instance leads and has written.
/// Then lets the old leader write.
fn pause_leader_while_others_write(recipe: &LeaderElection) -> Result<()> {
    let failover = recipe.fail_over(|leader| recipe.pause(leader.member))?;
    let old = failover.old.member;
    hint(&format!("curl -X POST http://{}/pause", recipe.app(old)?));
    print_failover(recipe, &failover);

    let accepted_before = recipe.report()?.accepted;
    wait::until("writes of the next leader", NEXT_LEADER_WITHIN, || {
        let report = recipe.report()?;
        let has_written =
            report.token >= failover.new.token && report.accepted >= accepted_before + WRITES;
        Ok(has_written.then_some(()))
    })?;

    let before = recipe.instance(old)?;
    recipe.resume(old)?;
    println!("{} resumes and sends its write …", app(old));
    wait::until("the write of the paused leader", NEXT_LEADER_WITHIN, || {
        let after = recipe.instance(old)?;
        let has_written = after.accepted + after.refused > before.accepted + before.refused;
        Ok((!after.paused && has_written).then_some(()))
    })
}

/// Prints which instance leads after a fault, and how long that took.
fn print_failover(recipe: &LeaderElection, failover: &Failover) {
    println!(
        "{} leads instead of {} after {:.1} s, with token {}.",
        app(failover.new.member),
        app(failover.old.member),
        failover.took.as_secs_f64(),
        failover.new.token
    );
    print_instances(recipe);
}

/// Prints the status of each instance.
fn print_instances(recipe: &LeaderElection) {
    for number in 0..INSTANCES {
        let name = app(number);
        match recipe.instance(number) {
            Ok(instance) if instance.leading => println!(
                "  {name}  leads with token {}; its lease expires in {} ms unless it is renewed; \
                 {} writes so far",
                instance.token.unwrap_or_default(),
                instance.valid_for_ms,
                instance.accepted
            ),
            Ok(instance) if instance.paused => {
                println!("  {name}  is paused between reading and writing");
            }
            Ok(instance) => println!("  {name}  waits; {} writes so far", instance.accepted),
            Err(_) => println!("  {name}  does not respond"),
        }
    }
}

fn print_report(report: &Report) {
    println!(
        "Store: {} writes accepted, {} rejected, {} updates lost; last write by {} with token {}.",
        report.accepted,
        report.refused,
        report.lost,
        report.writer.as_deref().unwrap_or("no instance"),
        report.token
    );
}
