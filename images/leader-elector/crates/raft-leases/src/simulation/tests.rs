//! Runs many seeds, and checks that the simulation finds known mistakes.
//!
//! The message of a failure has the seed, and `TEST_SEED=N` replays it with all events.
//! `TEST_SEEDS=100000` runs that many seeds instead of 60, as `cargo xtask soak` does. Use `--release` for this.

use testing::rng::amount;

use super::{PodChanges, Setup, Stops, Summary, Transfers, run};
use crate::FencingToken;
use crate::election::TableBugs;
use crate::replica::InjectedBugs;

/// Runs this percentage of all seeds.
fn seeds(name: &str, setup: Setup, percent: u64) {
    let seeds = testing::rng::seeds(60);
    let first = seeds.start;
    let count = seeds.end - seeds.start;
    if count == 1 {
        match run(
            first,
            Setup {
                whole_trace: true,
                ..setup
            },
        ) {
            Ok(summary) => eprintln!("{name}: seed {first}: {summary:?}"),
            Err(violation) => panic!(
                "{}{name}: seed {first}: {}",
                violation.trace, violation.text
            ),
        }
        return;
    }
    let count = count * percent / 100;
    let mut total = Summary::default();
    for seed in first..first + count {
        match run(seed, setup) {
            Ok(summary) => add(&mut total, summary),
            Err(violation) => {
                eprintln!("{}", violation.trace);
                panic!("{name}: TEST_SEED={seed} replays it: {}", violation.text);
            }
        }
    }
    eprintln!("{name}: {count} seeds from {first}: {total:?}");
    // A simulation in which little happens would prove little.
    assert!(total.grants >= 5 * count && total.commands >= 50 * count && total.reads >= 30 * count);
    assert!(total.snapshots >= count && total.faults >= 5 * count);
    match setup.pods {
        PodChanges::Never => {
            assert!(total.transfers >= count / 2 && total.withdrawals >= count / 2)
        }
        _ => assert!(total.stopped_pods >= 3 * count),
    }
}

fn add(total: &mut Summary, one: Summary) {
    total.grants += one.grants;
    total.transfers += one.transfers;
    total.withdrawals += one.withdrawals;
    total.commands += one.commands;
    total.dropped += one.dropped;
    total.reads += one.reads;
    total.snapshots += one.snapshots;
    total.faults += one.faults;
    total.wiped += one.wiped;
    total.stopped_pods += one.stopped_pods;
    total.duration += one.duration;
}

#[test]
fn three_nodes_keep_all_invariants() {
    seeds("three nodes", Setup::of(3), 50);
}

#[test]
fn five_nodes_keep_all_invariants() {
    seeds("five nodes", Setup::of(5), 25);
}

#[test]
fn membership_changes_keep_all_invariants() {
    seeds(
        "churn",
        Setup {
            churn: true,
            ..Setup::of(3)
        },
        25,
    );
}

fn with_pods(pods: PodChanges) -> Setup {
    Setup {
        pods,
        stops: Stops::Never,
        ..Setup::of(3)
    }
}

#[test]
fn a_group_keeps_its_leader_through_rollouts_scaling_and_evictions() {
    seeds("graceful pods", with_pods(PodChanges::Graceful), 10);
}

#[test]
fn pod_changes_during_faults_keep_all_invariants() {
    seeds("pods and faults", with_pods(PodChanges::WithFaults), 20);
}

#[test]
fn a_vote_that_is_taken_without_a_majority_is_found() {
    let words = [
        "two groups",
        "two sessions",
        "both lead",
        "not linearizable",
    ];
    is_found(1, with_pods(PodChanges::WithoutMajority), &words);
}

/// Transfers and stops change all later events of a seed, so a seed that was chosen without them runs without them.
fn without_transfers(setup: Setup) -> Setup {
    Setup {
        transfers: Transfers::Never,
        stops: Stops::Never,
        ..setup
    }
}

#[test]
fn seeds_that_once_failed_pass() {
    let churn = Setup {
        churn: true,
        ..Setup::of(3)
    };
    for (seed, setup) in [
        // The response to a resignation was lost.
        (3556, Setup::of(3)),
        (16_550, churn),
        // There were too many possible orders of the operations.
        (16_355, Setup::of(5)),
        // The response came under an older session of the same request.
        (227_211_226_260_448, Setup::of(5)),
        // A disk was lost twice within the time for which a request to join is valid.
        (227_211_226_268_531, churn),
    ] {
        run(seed, without_transfers(setup))
            .unwrap_or_else(|violation| panic!("seed {seed}: {}", violation.text));
    }
}

#[test]
fn a_seed_replays_exactly() {
    for seed in 1..amount(2, 6) {
        for setup in [
            Setup::of(3),
            Setup {
                churn: true,
                ..Setup::of(5)
            },
        ] {
            let first = run(seed, setup).map_err(|violation| violation.text);
            let second = run(seed, setup).map_err(|violation| violation.text);
            assert_eq!(first, second, "seed {seed}");
        }
    }
}

#[test]
fn a_new_group_issues_higher_tokens_than_the_lost_group() {
    for seed in 1..amount(4, 20) {
        let old = run(seed, Setup::of(3)).expect("keeps every promise");
        let wall_seconds = Setup::of(3).wall_seconds + old.duration.as_secs() + 1;
        let new = run(
            seed + 100,
            Setup {
                wall_seconds,
                ..Setup::of(3)
            },
        );
        let new = new.expect("keeps every promise");
        assert!(
            new.token_first > old.token_last,
            "seed {seed}: {old:?}, then {new:?}"
        );
        assert!(new.token_last < FencingToken(1 << 53), "exact in JSON");
    }
}

/// Checks that the simulation finds a mistake with this description. The search begins at a seed that has found it
/// before; changes of the simulation may move that seed.
fn is_found(first_seed: u64, setup: Setup, words: &[&str]) {
    for seed in first_seed..first_seed + 300 {
        if let Err(violation) = run(seed, setup) {
            let known = words.iter().any(|word| violation.text.contains(word));
            assert!(
                known,
                "seed {seed} finds something else: {}",
                violation.text
            );
            eprintln!("seed {seed} finds it: {}", violation.text);
            return;
        }
    }
    panic!("no seed finds it");
}

#[test]
fn expiry_without_compare_is_found() {
    let table = TableBugs {
        expire_without_compare: true,
        ..TableBugs::default()
    };
    let bugs = InjectedBugs {
        table,
        ..InjectedBugs::default()
    };
    is_found(
        67,
        Setup {
            bugs,
            ..without_transfers(Setup::of(3))
        },
        &["both lead", "not linearizable"],
    );
}

#[test]
fn a_resignation_that_lets_another_in_beside_the_holder_is_found() {
    let table = TableBugs {
        resign_without_compare: true,
        ..TableBugs::default()
    };
    let bugs = InjectedBugs {
        table,
        ..InjectedBugs::default()
    };
    is_found(
        1,
        Setup {
            bugs,
            ..without_transfers(Setup::of(3))
        },
        &["not linearizable"],
    );
}

#[test]
fn a_deadline_from_after_the_send_is_found() {
    is_found(
        69,
        Setup {
            deadline_after_send: true,
            ..without_transfers(Setup::of(3))
        },
        &["both lead"],
    );
}

#[test]
fn a_read_under_a_lease_is_found() {
    let bugs = InjectedBugs {
        lease_read: true,
        ..InjectedBugs::default()
    };
    is_found(
        5,
        Setup {
            bugs,
            ..without_transfers(Setup::of(3))
        },
        &["not linearizable"],
    );
}

#[test]
fn a_transfer_before_the_deadline_of_the_old_leader_is_found() {
    for transfers in [Transfers::AtOnce, Transfers::WithMovingDeadline] {
        let setup = Setup {
            transfers,
            ..Setup::of(3)
        };
        is_found(1, setup, &["both lead"]);
    }
}

#[test]
fn a_release_while_the_application_relies_on_its_lease_is_found() {
    let setup = Setup {
        stops: Stops::ReleaseAtOnce,
        ..without_transfers(Setup::of(3))
    };
    is_found(1, setup, &["both lead"]);
}
