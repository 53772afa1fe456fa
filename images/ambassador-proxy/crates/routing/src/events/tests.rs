//! Tests the core with written scenarios, and with many seeds of the simulation.

mod cluster;
mod harness;
mod pools;
mod shards;

use super::simulation;

/// Each scenario in the directory `testdata` tests a promise to users. Many of them repeat a fault that was found.
#[test]
fn scenarios() {
    let text = concat!(
        include_str!("testdata/scenarios.txt"),
        include_str!("testdata/keys.txt"),
        include_str!("testdata/cluster.txt"),
        include_str!("testdata/watch.txt"),
        include_str!("testdata/blocking.txt"),
        include_str!("testdata/subscriptions.txt"),
        include_str!("testdata/commands.txt"),
        include_str!("testdata/memory.txt"),
        include_str!("testdata/latency.txt"),
        include_str!("testdata/failover.txt"),
        include_str!("testdata/passthrough.txt"),
        include_str!("testdata/pipelines.txt"),
        include_str!("testdata/shards.txt"),
        include_str!("testdata/misses.txt"),
        include_str!("testdata/abandoned.txt"),
    );
    let mut broken = Vec::new();
    for scenario in text.split("=== ").skip(1) {
        let (name, lines) = scenario.split_once('\n').unwrap();
        if std::panic::catch_unwind(|| harness::play(name, lines)).is_err() {
            broken.push(name);
        }
    }
    assert!(broken.is_empty(), "broken scenarios: {broken:#?}");
}

/// Runs the simulation with many seeds. The message names those that fail; `TEST_SEED` repeats one of them.
#[test]
fn simulation_keeps_every_promise() {
    let seeds = testing::rng::seeds(200);
    let mut total = simulation::Summary::default();
    let mut broken = Vec::new();
    for seed in seeds.clone() {
        match std::panic::catch_unwind(|| simulation::run(seed)) {
            Ok(summary) => {
                total.good += summary.good;
                total.failed += summary.failed;
                total.cut_off += summary.cut_off;
                total.reloads += summary.reloads;
                total.refused_for_keys += summary.refused_for_keys;
                total.refused_for_watch += summary.refused_for_watch;
                total.messages += summary.messages;
                total.lost_watches += summary.lost_watches;
                total.over_memory += summary.over_memory;
            }
            Err(_) => {
                eprintln!("seed {seed} fails");
                broken.push(seed);
            }
        }
        if broken.len() > 5 {
            break;
        }
    }
    eprintln!("seeds {seeds:?}: {total:?}");
    assert!(broken.is_empty(), "TEST_SEED replays one of {broken:?}");
    if seeds.count() >= 200 {
        let rare_cases = [
            total.refused_for_keys,
            total.refused_for_watch,
            total.over_memory,
            total.messages,
            total.lost_watches,
        ];
        assert!(!rare_cases.contains(&0), "a case never occurs: {total:?}");
    }
}
