//! Submissions that name the same inputs each get a complete `reduce`, and the latest one decides a shared output.

use std::collections::BTreeSet;

use testing::Rng;

use super::*;

/// Stages that split each input, join the halves again, and reduce all inputs of a submission to a book.
fn bench(fan: Option<u64>) -> Bench {
    let gather = |per, fan| Kind::Gather {
        per,
        on_dead: OnDead::Wait,
        fan,
    };
    let mut page = stage("page", &["left", "right"]);
    page.kind = gather(Scope::Root, None);
    let mut book = stage("book", &["page"]);
    book.kind = gather(Scope::Run, fan);
    book.run = Some(Command {
        publish: Some("out".to_owned()),
        replace: true,
        ..Command::default()
    });
    Bench::new(&[
        stage("scan", &[]),
        stage("left", &["scan"]),
        stage("right", &["scan"]),
        page,
        book,
    ])
}

/// Submits inputs such as `a1`, whose letter is their source.
fn submit(bench: &mut Bench, run: &str, ids: &[&str]) {
    let with_version = |id: &&str| Submitted {
        version: Some(Version {
            source: id[..1].to_owned(),
            joins: true,
            ..Version::default()
        }),
        ..submitted(id)
    };
    let reply = bench.ask(Request::Submit(Submission {
        run: run.into(),
        items: ids.iter().map(with_version).collect(),
        more: false,
    }));
    assert!(matches!(reply, Reply::Submitted(_)), "{reply:?}");
}

/// The ids of the inputs whose pages a step of the `reduce` has received.
fn pages(item: &Item) -> String {
    let files = Vec::from_iter(item.files.values());
    let mut ids: Vec<&str> = files.iter().flat_map(|it| it.name.split('+')).collect();
    ids.sort_unstable();
    ids.join("+")
}

fn finish(bench: &mut Bench, item: &Item) {
    let output = match item.stage.as_str() {
        "book" => pages(item),
        _ => item.root.to_string(),
    };
    bench.done(item, &[&output]);
}

/// Runs all items but the last step of each `reduce`. Returns those steps by their submissions.
fn work_until_books(bench: &mut Bench) -> BTreeMap<SubmissionName, Item> {
    let mut books = BTreeMap::new();
    while let Some(item) = bench.claim(1).pop() {
        if item.stage == "book" && !item.partial {
            books.insert(item.run.clone(), item);
        } else {
            finish(bench, &item);
        }
    }
    bench.agrees();
    books
}

/// Returns whether the queue lets the item write this path.
fn publish(bench: &mut Bench, item: &Item, path: &str) -> bool {
    bench.ask(Request::Beat(vec![Beat {
        publishes: vec![PlannedOutput {
            name: path.to_owned(),
            digest: pages(item).into(),
            unchanged: false,
        }],
        ..Beat::new(item.id.clone(), item.epoch)
    }]));
    bench.done(item, &[path])
}

#[test]
fn each_reduce_gets_exactly_the_inputs_of_its_submission() {
    const INPUTS: [&str; 5] = ["a1", "a2", "b1", "c1", "d1"];
    for seed in testing::rng::seeds(60) {
        println!("TEST_SEED={seed}");
        let mut rng = Rng::new(seed);
        let mut bench = bench(rng.one_in(2).then_some(2));
        let mut expected = BTreeMap::new();
        let mut leased = Vec::new();
        for step in 0..60 {
            match rng.below(10) {
                0 => {
                    let ids: BTreeSet<&str> = (0..3).map(|_| *rng.pick(&INPUTS)).collect();
                    let ids = Vec::from_iter(ids);
                    let run = format!("run{step}");
                    submit(&mut bench, &run, &ids);
                    expected.insert(run, ids.join("+"));
                }
                1 => {
                    bench.ask(Request::Requeue(Choice {
                        ids: vec![(*rng.pick(&INPUTS)).into()],
                        ..Choice::default()
                    }));
                }
                2..5 => leased.extend(bench.claim(2)),
                _ if leased.is_empty() => {}
                _ => {
                    let item = leased.swap_remove(rng.below(leased.len()));
                    if rng.one_in(8) {
                        let failure = Failure {
                            verdict: Verdict::Dead,
                            ..Failure::default()
                        };
                        bench.report(&item, Outcome::Failed(failure));
                    } else {
                        finish(&mut bench, &item);
                    }
                }
            }
            bench.agrees();
        }

        for item in leased {
            finish(&mut bench, &item);
        }
        bench.ask(Request::Requeue(Choice::default()));
        for book in work_until_books(&mut bench).values() {
            finish(&mut bench, book);
        }
        for (run, inputs) in expected {
            let book = bench.item(&format!("{run}>book")).unwrap();
            assert_eq!((book.state, pages(&book)), (State::Done, inputs), "{run}");
        }
    }
}

#[test]
fn cancelling_a_submission_leaves_a_shared_input_to_the_other_one() {
    for (cancelled, other, expected) in [
        ("english", "german", "c1+g1"),
        ("german", "english", "c1+e1"),
    ] {
        let mut bench = bench(None);
        submit(&mut bench, "english", &["c1", "e1"]);
        submit(&mut bench, "german", &["c1", "g1"]);
        bench.ask(Request::Cancel(Choice {
            run: Some(cancelled.into()),
            ..Choice::default()
        }));

        let books = work_until_books(&mut bench);
        assert_eq!(Vec::from_iter(books.keys()), [&other]);
        assert_eq!(pages(&books[other]), expected);
    }
}

#[test]
fn a_late_reduce_yields_only_to_a_related_submission_with_the_same_output() {
    for (later_inputs, path, may_publish) in [
        (["a1", "c1"], "total", false),
        (["a2", "c1"], "total", false),
        (["a1", "c1"], "other", true),
        (["a2", "b2"], "other", true),
        (["c1", "d1"], "total", true),
    ] {
        let mut bench = bench(None);
        submit(&mut bench, "earlier", &["a1", "b1"]);
        submit(&mut bench, "later", &later_inputs);
        let books = work_until_books(&mut bench);

        assert!(publish(&mut bench, &books["later"], "total"));
        let has_published = publish(&mut bench, &books["earlier"], path);
        assert_eq!(has_published, may_publish, "{later_inputs:?}, {path}");
        bench.agrees();
    }
}
