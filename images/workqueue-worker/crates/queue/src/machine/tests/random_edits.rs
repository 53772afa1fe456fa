//! After random edits of the pipeline, also with unfinished and failed items, a call equals one on an empty queue.
//!
//! A failed seed prints its script. Shorten that script, and add it to [`super::rare_edits`].

use testing::rng::{Rng, seeds};

use super::edits::step;
use super::script::{Player, filter_out, pipeline_action, toggle_deps};
use super::*;
use crate::records::LAST_KEY;

const NAMES: [&str; 6] = ["p", "q", "r", "s", "t", "u"];
const INPUTS: [&str; 4] = ["a,b", "a,b", "a,b,c", "b"];

/// A further change before each call. The function edits the stages, and returns the actions that edit files.
type ExtraEdit = fn(&mut [Stage], &mut Rng) -> Vec<String>;

pub(super) fn edit(stages: &mut Vec<Stage>, rng: &mut Rng) {
    let at = rng.below(stages.len());
    let name = stages[at].name.clone();
    let unused = Some(*rng.pick(&NAMES)).filter(|new| stages.iter().all(|it| it.name != *new));
    match (rng.below(9), unused) {
        (0 | 1, Some(new)) => stages.insert(at + 1, step(new, &[&name])),
        (2, Some(new)) => {
            stages[at].name = new.into();
            if let Some(run) = &mut stages[at].run {
                run.publish = Some(new.to_owned());
            }
            stages
                .iter_mut()
                .flat_map(|it| &mut it.needs)
                .filter(|it| it.stage == name)
                .for_each(|it| it.stage = new.into());
        }
        (3, _) if stages.len() > 1 => {
            stages.remove(at);
            for stage in stages {
                stage.needs.retain(|need| need.stage != name);
            }
        }
        (4, _) => {
            let needs: Vec<_> = stages[..at]
                .iter()
                .map(|it| it.name.as_str())
                .filter(|_| rng.one_in(2))
                .collect();
            stages[at].needs = stage("", &needs).needs;
        }
        (5, _) if at > 0 && !stages[at].follows(&stages[at - 1]) => stages.swap(at, at - 1),
        (6, _) => {
            let has_fan = has_fan(&stages[at]);
            if let Some(run) = stages[at].run.as_mut().filter(|_| !has_fan) {
                run.command = vec![(*rng.pick(&["once", "twice", "twice", "nothing"])).to_owned()];
            }
        }
        _ => change_kind(&mut stages[at], rng),
    }
}

fn change_kind(stage: &mut Stage, rng: &mut Rng) {
    let per = *rng.pick(&[Scope::Root, Scope::Run]);
    let on_dead = *rng.pick(&[OnDead::Wait, OnDead::Skip, OnDead::Fail]);
    let filter = filter_out(rng.pick::<&str>(&["a*", "*1"]));
    let run = stage.run.take().or(step(&stage.name, &[]).run);
    stage.concurrency = rng.one_in(4).then_some(1);
    (stage.kind, stage.run) = match rng.below(7) {
        0 => (filter, None),
        1 => (
            Kind::Gather {
                per,
                on_dead,
                fan: None,
            },
            None,
        ),
        2..=4 => (
            Kind::Gather {
                per,
                on_dead,
                fan: rng.one_in(3).then_some(2),
            },
            run,
        ),
        _ => (Kind::Run, run),
    };
    // Intermediate steps come in any order, so their command must be commutative.
    if has_fan(stage)
        && let Some(run) = &mut stage.run
    {
        run.command = vec!["sum".to_owned()];
    }
}

fn has_fan(stage: &Stage) -> bool {
    matches!(stage.kind, Kind::Gather { fan: Some(_), .. })
}

/// Adds and removes `deps`, and changes their content. There are few contents, so that earlier ones return.
fn edit_deps(stages: &mut [Stage], rng: &mut Rng) -> Vec<String> {
    if rng.one_in(2) {
        toggle_deps(&mut stages[rng.below(stages.len())]);
    }
    (0..rng.below(5))
        .map(|_| format!("write {} {}", rng.pick(stages).name, rng.below(2)))
        .collect()
}

/// The actions of a call, which is either interrupted or checked.
fn call(player: &Player, inputs: &str, seed: u64, rng: &mut Rng) -> Vec<String> {
    let mut actions = vec![format!("work {}", rng.below(3))];
    if rng.one_in(5) {
        let from = &rng.pick(&player.stages).name;
        actions.push(format!("submit {inputs} from {from}"));
    } else {
        actions.push(format!("submit {inputs}"));
    }
    if player.has_running_command() {
        actions.push("report".to_owned());
    }

    if rng.one_in(3) {
        if rng.one_in(2) {
            let failing = &rng.pick(&player.stages).name;
            actions.push(format!("work {} failing {failing}", rng.below(9)));
        } else {
            actions.push(format!("work {}", rng.below(9)));
        }
        actions.push("claim".to_owned());
        return actions;
    }

    actions.push("check".to_owned());
    if seed.is_multiple_of(3) {
        actions.push("forget-replaced".to_owned());
    }
    if rng.one_in(8) {
        actions.push(format!("expire {}", rng.below(30)));
    }
    actions
}

/// Generates a script call by call, because the next edit depends on whether the queue has accepted the last one.
fn check(seed: u64, extra_edit: ExtraEdit) {
    eprintln!("TEST_SEED={seed}");
    let mut rng = Rng::new(seed);
    let mut player = Player::start("pipeline p; q; r needs=q");
    if seed.is_multiple_of(2) {
        player.play("discard-unfinished");
    }

    let mut history = vec![player.stages.clone()];
    for _ in 0..12 {
        let back = if rng.one_in(4) { 2 } else { 1 };
        let mut stages = history[history.len().saturating_sub(back)].clone();
        for _ in 0..rng.below(3) {
            edit(&mut stages, &mut rng);
        }
        player.play(&extra_edit(&mut stages, &mut rng).join("\n"));
        let inputs = *rng.pick(&INPUTS);
        if player.run_from_scratch(&stages, inputs).is_none() {
            continue;
        }

        player.play(&pipeline_action(&stages));
        let is_refused = player.stages != stages;
        if is_refused {
            player.play("work");
            continue;
        }
        history.push(stages);
        player.play(&call(&player, inputs, seed, &mut rng).join("\n"));
    }
}

/// Plays a year of calls that all have the input `a`. Time jumps beyond the retention, and garbage is collected,
/// between any two steps. Failures of old calls are cancelled or retried long after later calls have published.
fn check_year(seed: u64) {
    const COLLECT: &str = "expire 86400000";

    eprintln!("TEST_SEED={seed}");
    let mut rng = Rng::new(seed);
    let mut player = Player::start("pipeline p; q needs=p; r needs=q reduce=wait");
    let end = player.project.bench.now + Duration::from_hours(365 * 24);
    while player.project.bench.now < end {
        let mut stages = player.stages.clone();
        if rng.one_in(3) {
            edit(&mut stages, &mut rng);
        }
        let inputs = format!("a,b{},c{}", rng.below(4), rng.below(1_000));
        if player.run_from_scratch(&stages, &inputs).is_none() {
            continue;
        }
        player.play(&pipeline_action(&stages));

        let submit = format!("submit {inputs}");
        let fail = format!("work 999 failing {}", rng.pick(&player.stages).name);
        let actions = if rng.one_in(3) {
            vec![submit.as_str(), &fail]
        } else {
            let release = *rng.pick(&["cancel-old", "requeue-old", "sleep 1"]);
            vec![
                &submit, "work 2", "finish", "compare", release, "work 1", "work", "compare",
            ]
        };
        for action in actions {
            player.play(action);
            if rng.one_in(3) {
                player.play(&format!("sleep {}", 2 + rng.below(14)));
            }
            if rng.one_in(2) {
                player.play(COLLECT);
            }
        }
    }

    // A `reduce` that fails for its dead-lettered parts is dead-lettered itself.
    player.play(&"finish\ncancel-old\nwork\n".repeat(NAMES.len()));
    // The inputs are remembered for 90 days after their items have expired.
    player.play(&format!("sleep 2\n{COLLECT}\nsleep 91\n{COLLECT}"));
    let records = player
        .project
        .bench
        .records
        .scan(&[], LAST_KEY, usize::MAX)
        .unwrap();
    let mut keys = Vec::from_iter(records.iter().map(|(key, _)| String::from_utf8_lossy(key)));
    keys.retain(|it| ![SUMMARY_KEY, key::SHAPES, key::HISTORY].contains(&it.as_bytes()));
    assert_eq!(keys, [""; 0]);
}

pub(super) fn check_seeds(count: u64, check: fn(u64)) {
    let fails = |seed: &u64| std::panic::catch_unwind(|| check(*seed)).is_err();
    let failed_seeds: Vec<u64> = seeds(count).filter(fails).collect();
    assert_eq!(failed_seeds, [0; 0]);
}

#[test]
fn a_rerun_equals_a_run_from_scratch() {
    check_seeds(20, |seed| check(seed, |_, _| Vec::new()));
}

#[test]
fn a_rerun_after_edits_of_deps_equals_a_run_from_scratch() {
    check_seeds(20, |seed| check(seed, edit_deps));
}

#[test]
fn a_year_with_expiry_publishes_the_results_of_fresh_runs_and_leaves_no_record() {
    check_seeds(8, check_year);
}
