use std::time::Duration;

use super::*;
use crate::machine::tests::{Bench, file, stage};
use crate::{Changed, Choice, Failure, Outcome, Page, Reply, Request, Verdict};

/// An item whose last attempt failed.
fn failed_item(file_name: &str, cause: &str, log: &str) -> Item {
    Item {
        files: vec![file(file_name)].into(),
        attempts: vec![failure(cause, log)],
        ..Item::default()
    }
}

fn failure(cause: &str, log: &str) -> Failure {
    Failure {
        cause: cause.to_owned(),
        log: log.to_owned(),
        verdict: Verdict::Dead,
        ..Failure::default()
    }
}

#[test]
fn the_same_problem_has_the_same_cause() {
    let cases = [
        // The last line that says something is the reason in most programs.
        (
            "exit 1",
            "reading\nno space left\n\n",
            "exit 1: no space left",
        ),
        ("exit 3", "", "exit 3"),
        // Names of files and directories differ between items.
        (
            "exit 1",
            "cp: cannot stat '/data/a b/photo 7.jpg': No such file or directory",
            "exit 1: cp: cannot stat '…': No such file or directory",
        ),
        (
            "exit 1",
            "photo 7: not a JPEG (see photo 7.jpg)",
            "exit 1: …: not a JPEG (see …)",
        ),
        // Times, process ids and addresses differ too, but statuses do not.
        (
            "exit 1",
            "2026-12-22 17:03:59 [12345] 10.0.0.7:8080 answered 503",
            "exit 1: … … […] … answered 503",
        ),
        (
            "exit 1",
            "I/O error on https://example.org/x",
            "exit 1: I/O error on https://example.org/x",
        ),
        // Other causes are sentences already.
        (
            "stopped after the timeout of 10s",
            "frame 17",
            "stopped after the timeout of 10s",
        ),
    ];
    for (cause, log, expected) in cases {
        assert_eq!(cause_of(&failed_item("photo 7.jpg", cause, log)), expected);
    }
}

/// Submits items that are dead-lettered, each for its reason.
fn fail(bench: &mut Bench, failures: &[(&str, &str)]) {
    let ids: Vec<&str> = failures.iter().map(|(id, _)| *id).collect();
    bench.submit(&ids);
    for item in bench.claim(u64::MAX) {
        // The items of an earlier call may have been requeued.
        let Some((_, cause)) = failures.iter().find(|(id, _)| item.id == *id) else {
            continue;
        };
        bench.now += Duration::from_millis(1);
        assert!(bench.report(&item, Outcome::Failed(failure(cause, ""))));
    }
}

/// Number of items with each cause.
fn causes(bench: &mut Bench) -> Vec<(String, u64)> {
    match bench.ask(Request::Causes) {
        Reply::Causes(list) => {
            assert_eq!(list.counted, list.dead);
            list.causes
                .into_iter()
                .map(|it| (it.cause, it.items))
                .collect()
        }
        other => panic!("{other:?}"),
    }
}

fn with_cause(cause: &str) -> Choice {
    Choice {
        cause: Some(cause.to_owned()),
        ..Choice::default()
    }
}

#[test]
fn all_items_with_a_cause_are_tried_again_or_cancelled() {
    let mut bench = Bench::new(&[stage("one", &[])]);
    fail(
        &mut bench,
        &[
            ("a", "disk full"),
            ("b", "no such user"),
            ("c", "disk full"),
        ],
    );
    let expected = [("disk full".to_owned(), 2), ("no such user".to_owned(), 1)];
    assert_eq!(causes(&mut bench), expected);

    let changed = |changed| {
        Reply::Changed(Changed {
            changed,
            next: None,
        })
    };
    assert_eq!(
        bench.ask(Request::Requeue(with_cause("disk full"))),
        changed(2)
    );
    assert_eq!(causes(&mut bench), expected[1..]);

    // Items that fail later are found too, although all others were read before.
    fail(&mut bench, &[("d", "no such user")]);
    assert_eq!(causes(&mut bench)[0], ("no such user".to_owned(), 2));
    assert_eq!(
        bench.ask(Request::Cancel(with_cause("no such user"))),
        changed(2)
    );
    assert_eq!(causes(&mut bench), []);
    bench.agrees();
}

#[test]
fn many_failed_items_are_read_in_parts() {
    let mut bench = Bench::new(&[stage("one", &[])]);
    let ids: Vec<String> = (0..ITEMS_READ_MAX * 2 + 1)
        .map(|id| id.to_string())
        .collect();
    let failures: Vec<(&str, &str)> = ids.iter().map(|id| (id.as_str(), "disk full")).collect();
    fail(&mut bench, &failures);
    bench.now += Duration::from_millis(1);

    for counted in [ITEMS_READ_MAX, ITEMS_READ_MAX * 2, ids.len()] {
        let Reply::Causes(list) = bench.ask(Request::Causes) else {
            panic!("the causes were not listed");
        };
        assert_eq!(
            [list.counted, list.dead],
            [counted as u64, ids.len() as u64]
        );
    }

    // A list that continues several times has each item once, even if no cause is known before.
    let pipeline = bench.queue.pipeline().clone();
    bench.queue = crate::machine::Queue::open(&mut bench.records, pipeline, bench.now).unwrap();
    let mut choice = with_cause("disk full");
    let mut found = Vec::new();
    loop {
        choice.limit = Some(300);
        let Reply::Items(Page { items, next }) = bench.ask(Request::List(choice.clone())) else {
            panic!("the items were not listed");
        };
        found.extend(items.into_iter().map(|item| item.id.to_string()));
        choice.after = next;
        if choice.after.is_none() {
            break;
        }
    }
    assert_eq!(found, ids);
}

#[test]
fn causes_beyond_the_limit_are_counted_as_one_group() {
    let mut causes = StageCauses::default();
    let items: Vec<Item> = (0..CAUSES_MAX as u64 + 5)
        .map(|number| Item {
            number,
            // Short numbers are no ids, so each of these is a cause of its own.
            ..failed_item("a", &format!("{} {}", number / 100, number % 100), "")
        })
        .collect();
    items.iter().for_each(|item| causes.insert(item));
    assert_eq!(causes.groups[OTHER_CAUSES].len(), 5);

    let stage = StageNumber::at(0).unwrap();
    let mut index = CauseIndex(BTreeMap::from([(stage, causes)]));
    items.iter().for_each(|item| index.remove(stage, item));
    assert_eq!(index.0[&stage].count(), 0);
}
