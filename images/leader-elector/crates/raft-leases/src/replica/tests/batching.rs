//! Concurrent renewals share a log entry, and every wait for that is short.

use super::*;

const MS: Duration = Duration::from_millis(1);

fn renewals(count: usize) -> Vec<Command> {
    vec![renew(10, FencingToken::UNSET); count]
}

/// A group whose leader has just taken a millisecond to commit this many renewals in one entry.
fn after_renewals(count: usize) -> World {
    let mut world = World::new(3);
    let leader = world.leader();
    world.execute(leader, acquire(10, false));

    let replica = world.replicas.get_mut(&leader).expect("runs");
    for command in renewals(count) {
        replica.request(world.now, command);
    }
    let ready = replica.ready(world.now).expect("an entry");
    world
        .disks
        .entry(leader)
        .or_default()
        .save(&ready.write)
        .expect("saves");
    replica.after_write(world.now);

    world.now += MS;
    for (to, frame) in ready.frames {
        world
            .replicas
            .get_mut(&to)
            .expect("runs")
            .receive(world.now, leader, frame);
    }
    world.settle();
    world.completed_requests.clear();
    world
}

/// Sends commands to the leader one by one, and returns the number of new log entries. No time passes.
fn send(world: &mut World, commands: Vec<Command>) -> u64 {
    let leader = world.leader();
    let previous_entries = world.replicas[&leader].status().log_entries;
    for command in commands {
        world
            .replicas
            .get_mut(&leader)
            .expect("runs")
            .request(world.now, command);
        world.settle();
    }
    world.replicas[&leader].status().log_entries - previous_entries
}

/// Lets time pass until the leader's next turn is due, and returns that time.
fn await_turn(world: &mut World) -> Duration {
    let leader = world.leader();
    let pause = world
        .replicas
        .get_mut(&leader)
        .expect("runs")
        .idle(world.now);
    world.now += pause;
    world.settle();
    pause
}

#[test]
fn returning_callers_share_one_entry() {
    let mut world = after_renewals(4);
    assert_eq!(send(&mut world, renewals(4)), 1);
    assert_eq!(world.completed_requests.len(), 4);
}

#[test]
fn a_single_caller_and_other_commands_never_wait() {
    assert_eq!(send(&mut after_renewals(1), renewals(1)), 1);
    assert_eq!(send(&mut after_renewals(4), vec![acquire(11, true)]), 1);
}

#[test]
fn missing_callers_are_awaited_only_as_long_as_a_commit_takes() {
    let mut world = after_renewals(4);
    assert_eq!(send(&mut world, renewals(2)), 0);
    assert_eq!(await_turn(&mut world), MS);
    assert_eq!(world.completed_requests.len(), 2);
}

#[test]
fn a_slow_commit_delays_the_next_entry_for_a_limited_time() {
    let mut world = after_renewals(1);
    let leader = world.leader();
    world.cut = (1..=3).map(MemberId).filter(|id| *id != leader).collect();
    assert_eq!(send(&mut world, renewals(3)), 1);

    let previous_entries = world.replicas[&leader].status().log_entries;
    assert_eq!(await_turn(&mut world), 10 * MS);
    assert_eq!(
        world.replicas[&leader].status().log_entries,
        previous_entries + 1
    );
}

#[test]
fn followers_learn_of_the_last_commit_without_a_heartbeat() {
    let mut world = after_renewals(4);
    assert_eq!(await_turn(&mut world), MS);
    for replica in world.replicas.values() {
        assert_eq!(replica.table(), world.replicas[&world.leader()].table());
    }
}
