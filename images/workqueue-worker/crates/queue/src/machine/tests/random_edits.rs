//! After random edits of the pipeline, also with unfinished and failed items, a call equals one on an empty queue.

use std::time::Duration;

use testing::rng::{Rng, seeds};

use super::edits::{Project, step};
use super::*;

const NAMES: [&str; 6] = ["p", "q", "r", "s", "t", "u"];
const INPUTS: [&[&str]; 4] = [&["a", "b"], &["a", "b"], &["a", "b", "c"], &["b"]];

fn edit(stages: &mut Vec<Stage>, rng: &mut Rng) {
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
    let when = Condition {
        of: Property::Name,
        not: true,
        patterns: vec![(*rng.pick(&["a*", "*1"])).to_owned()],
    };
    let run = stage.run.take().or(step(&stage.name, &[]).run);
    stage.concurrency = rng.one_in(4).then_some(1);
    (stage.kind, stage.run) = match rng.below(7) {
        0 => (Kind::Filter(when), None),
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

/// The files of a run from scratch. `None` if they depend on timing, because two items have the same output.
fn from_scratch(stages: &[Stage], inputs: &[&str]) -> Option<BTreeMap<String, String>> {
    let mut project = Project::new(stages);
    project.call(inputs, None);
    let has_conflict = project
        .known(inputs)
        .iter()
        .any(|it| it.replaced + it.cancelled > 0);
    (!has_conflict).then_some(project.disk)
}

fn describe(stages: &[Stage]) {
    eprintln!("pipeline:");
    for Stage {
        name,
        needs,
        kind,
        run,
        ..
    } in stages
    {
        let needs: Vec<_> = needs.iter().map(|it| &it.stage).collect();
        eprintln!(
            "  {name} {needs:?} {kind:?} {:?}",
            run.as_ref().map(|it| &it.command)
        );
    }
}

fn check(seed: u64) {
    eprintln!("TEST_SEED={seed}");
    let mut rng = Rng::new(seed);
    let mut history = vec![vec![step("p", &[]), step("q", &[]), step("r", &["q"])]];
    let mut project = Project::new(&history[0]);
    let mut running = None;
    for _ in 0..12 {
        let back = if rng.one_in(4) { 2 } else { 1 };
        let mut stages = history[history.len().saturating_sub(back)].clone();
        for _ in 0..rng.below(3) {
            edit(&mut stages, &mut rng);
        }
        let inputs = *rng.pick(&INPUTS);
        let Some(expected) = from_scratch(&stages, inputs) else {
            continue;
        };
        describe(&stages);
        if !project.edit(&stages, seed.is_multiple_of(2)) {
            eprintln!("refused");
            project.work(usize::MAX);
            continue;
        }
        history.push(stages.clone());
        eprintln!("before the call: {:?}", project.work(rng.below(3)));

        let from = rng.one_in(5).then(|| rng.pick(&stages).name.as_str());
        eprintln!("call with {inputs:?} from {from:?}");
        project.submit(inputs, from);
        if let Some((item, stage)) = running.take() {
            project.execute(&item, &stage);
        }
        if rng.one_in(3) {
            project.failing = rng.one_in(2).then(|| rng.pick(&stages).name.clone());
            let ran = project.work(rng.below(9));
            eprintln!(
                "interrupted after {ran:?}; failing: {:?}",
                project.failing.take()
            );
            running = project.claim();
            continue;
        }
        finish(&mut project, inputs, &expected);
        if seed.is_multiple_of(3) {
            project.bench.ask(Request::ForgetReplaced(Duration::ZERO));
            assert_eq!(project.call(inputs, None), [""; 0]);
        }
        if rng.one_in(8) {
            eprintln!("expiry");
            project
                .bench
                .ask(Request::Forget(Duration::from_millis(rng.below(30) as u64)));
        }
    }
}

fn finish(project: &mut Project, inputs: &[&str], expected: &BTreeMap<String, String>) {
    eprintln!("ran {:?}", project.work(usize::MAX));
    project.bench.ask(Request::Requeue(Choice::default()));
    eprintln!("retried {:?}", project.work(usize::MAX));
    let stale: Vec<_> = project
        .known(inputs)
        .into_iter()
        .flat_map(|it| it.stale)
        .collect();
    assert_eq!(stale, []);

    let mut outputs = project.disk.clone();
    outputs.retain(|name, _| expected.contains_key(name));
    assert_eq!(outputs, *expected);
    assert_eq!(project.call(inputs, None), [""; 0]);
    for name in project.left_over(inputs) {
        assert!(!expected.contains_key(&name), "{name} is needed");
    }
}

#[test]
fn a_rerun_equals_a_run_from_scratch() {
    let fails = |seed: &u64| std::panic::catch_unwind(|| check(*seed)).is_err();
    let failed_seeds: Vec<u64> = seeds(20).filter(fails).collect();
    assert_eq!(failed_seeds, [0; 0]);
}

#[test]
fn rare_sequences_equal_a_run_from_scratch() {
    // A discarded round, a cancelled last round, a follower with the id of an old item, and a retried old `reduce`.
    [68, 476, 500, 675].into_iter().for_each(check);
    // Unfinished work in a stage that becomes a `reduce`, or stops being one.
    [209, 468, 732, 855, 881].into_iter().for_each(check);
}
