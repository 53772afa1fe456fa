//! Reloads while inputs are half done, and workers that lack room for some items. Seeds replay.

use std::collections::BTreeSet;

use testing::rng::{Rng, seeds};

use super::*;

const BOOKS: [&str; 3] = ["a", "b", "c"];

fn gather(name: &str, needs: &[&str], per: Scope) -> Stage {
    let kind = Kind::Gather {
        per,
        on_dead: OnDead::Wait,
        fan: None,
    };
    Stage {
        kind,
        ..stage(name, needs)
    }
}

fn random_stages(rng: &mut Rng) -> Vec<Stage> {
    let sources: [&[&str]; 5] = [
        &["ocr"],
        &["spell"],
        &["ocr", "spell"],
        &["ocr", "cover"],
        &["pages", "spell"],
    ];
    let mut stages = vec![
        stage("pages", &[]),
        stage("cover", &[]),
        stage("ocr", &["pages"]),
        stage("spell", &[*rng.pick(&["pages", "ocr"])]),
        gather("text", sources[rng.below(5)], Scope::Root),
    ];
    if rng.one_in(2) {
        stages.push(gather("archive", sources[rng.below(5)], Scope::Root));
    }
    if rng.one_in(2) {
        stages.push(gather("report", &[*rng.pick(&["text", "ocr"])], Scope::Run));
    }
    stages
}

/// The name of an output tells through which stages it has come.
fn outputs(stage: &str, input: &str) -> Vec<String> {
    match stage {
        "pages" => (1..=3).map(|page| format!("{input}{page}")).collect(),
        "text" => vec![format!("{}-text", &input[..1])],
        _ => vec![format!("{input}-{stage}")],
    }
}

/// The files of a book that reach a stage if the pipeline never changes.
fn expected_inputs(stages: &[Stage], name: &str, book: &str) -> BTreeSet<String> {
    let Some(stage) = stages.iter().find(|it| it.name == name) else {
        return BTreeSet::new();
    };
    let mut files = BTreeSet::from_iter(stage.needs.is_empty().then(|| book.to_owned()));
    for need in &stage.needs {
        for input in expected_inputs(stages, &need.stage, book) {
            files.extend(outputs(&need.stage, &input));
        }
    }
    files
}

/// Claims an item as the server does for a waiting worker.
fn claim_as(bench: &mut Bench, worker: &str) -> Option<Item> {
    let claim = Claim {
        worker: worker.into(),
        max: 1,
        ..Claim::default()
    };
    let mut done = bench
        .queue
        .transact(&mut bench.records, Vec::new(), [&claim], bench.now)
        .unwrap();
    match done.claim_replies.remove(0) {
        Reply::Items(mut page) => page.items.pop(),
        other => panic!("{other:?}"),
    }
}

fn full_disk() -> Outcome {
    let mut failure = Failure::default();
    failure.mark_full_disk();
    failure.into()
}

fn no_room() -> Outcome {
    Failure {
        verdict: Verdict::Postponed,
        ..Failure::default()
    }
    .into()
}

fn finish(bench: &mut Bench, item: &Item, history: &[Vec<Stage>]) {
    if !item.parts.is_empty() {
        let names: BTreeSet<_> = item.files.values().map(|file| file.name).collect();
        let books = BOOKS
            .iter()
            .filter(|book| item.stage == "report" || item.root == **book);
        let is_whole = |stages: &Vec<Stage>| {
            names
                == books
                    .clone()
                    .flat_map(|book| expected_inputs(stages, &item.stage, book))
                    .collect()
        };
        assert!(history.iter().any(is_whole), "{} got {names:?}", item.id);
    }
    let names = outputs(&item.stage, item.input_name());
    bench.report(
        item,
        Outcome::Done(names.iter().map(|name| file(name)).collect()),
    );
}

fn is_settled(bench: &mut Bench) -> bool {
    bench
        .states()
        .iter()
        .all(|(id, state)| state.is_final() || id.starts_with("huge"))
}

fn simulate(seed: u64) {
    println!("TEST_SEED={seed}");
    let mut rng = Rng::new(seed);
    let mut history = vec![random_stages(&mut rng)];
    let mut bench = Bench::new(&history[0]);
    // No worker has room for the first item, and the second one fills every disk.
    bench.submit(&["huge", "filler"]);
    bench.submit(&BOOKS);
    let run = bench.item("a").unwrap().run;

    let mut running: BTreeMap<&str, Item> = BTreeMap::new();
    for step in 0..600 {
        bench.now += Duration::from_secs(3);
        bench.queue.extend_all(bench.now);
        if step < 80 && rng.one_in(25) {
            let stages = random_stages(&mut rng);
            if let Reply::Changed(_) =
                bench.ask(Request::Adopt(Pipeline::new("test", stages.clone())))
            {
                history.push(stages);
            }
            bench.agrees();
        }
        if step >= 120 && step % 10 == 0 {
            let error = Some("sources of this join".to_owned());
            bench.ask(Request::Requeue(Choice {
                error,
                ..Choice::default()
            }));
        }
        if step > 120 && step % 10 == 0 && is_settled(&mut bench) {
            break;
        }
        let mut workers = ["large", "small"];
        rng.shuffle(&mut workers);
        for worker in workers.into_iter().take(1 + rng.below(2)) {
            if let Some(item) = running.remove(worker) {
                match (worker, item.root.as_str()) {
                    (_, "huge") | ("small", "a") => drop(bench.report(&item, no_room())),
                    (_, "filler") | ("small", "b") => {
                        bench.report(&item, full_disk());
                        // The worker pauses.
                        continue;
                    }
                    _ => finish(&mut bench, &item, &history),
                }
            }
            running.extend(claim_as(&mut bench, worker).map(|item| (worker, item)));
        }
    }

    if bench.queue.pipeline().position(&"archive".into()).is_none() {
        // The dead-lettered items of a removed stage cannot be requeued.
        let stage = Some("archive".into());
        bench.ask(Request::Cancel(Choice {
            stage,
            ..Choice::default()
        }));
    }
    bench.agrees();
    let states = bench.states();
    assert_eq!(states["filler"], State::Dead);
    assert!(!states["huge"].is_final());
    for book in BOOKS {
        assert_eq!(
            states.get(&format!("{book}>text")),
            Some(&State::Done),
            "{book}: {states:?}"
        );
    }
    let has_report = states.get(&format!("{run}>report")) == Some(&State::Done);
    let Reply::SubmissionStatus(run) = bench.ask(Request::SubmissionStatus(run)) else {
        panic!()
    };
    assert_eq!(run.left + run.dead, 0, "{states:?}");
    if history
        .iter()
        .all(|stages| stages.iter().any(Stage::is_reduce))
    {
        assert!(has_report || run.reduce_cancelled, "{states:?}");
    }
}

#[test]
fn every_result_has_all_its_parts_and_every_item_that_fits_somewhere_finishes() {
    let fails = |seed: &u64| std::panic::catch_unwind(|| simulate(*seed)).is_err();
    assert_eq!(Vec::from_iter(seeds(30).filter(fails)), [0; 0]);
}

#[test]
fn a_join_that_is_added_before_its_first_part_gets_all_of_them() {
    let mut stages = vec![stage("pages", &[]), stage("ocr", &["pages"])];
    let mut bench = Bench::new(&stages);
    bench.submit(&["a"]);
    let book = bench.claim(1).remove(0);
    finish(&mut bench, &book, &[]);

    stages.extend([
        stage("thumbnails", &["pages"]),
        gather("text", &["ocr"], Scope::Root),
    ]);
    bench.ask(Request::Adopt(Pipeline::new("test", stages.clone())));
    while let Some(item) = bench.claim(1).pop() {
        finish(&mut bench, &item, std::slice::from_ref(&stages));
    }
    assert_eq!(bench.states()["a>text"], State::Done);
}
