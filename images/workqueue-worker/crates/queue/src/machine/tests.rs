mod byte_order;
mod chaos;
mod client;
mod deps;
mod edits;
mod expiry;
mod front_ends;
mod meta_keys;
mod order;
mod random_edits;
mod rare_edits;
mod remembered;
mod replies;
mod requeue;
mod script;
mod sharing;
mod unattended;

use std::collections::BTreeMap;
use std::time::Duration;

use timestamps::WallMs;

use super::*;
use crate::id::ID_BYTES_MAX;
use crate::item::{Content, Failure, File, Verdict};
use crate::pipeline::{Condition, Kind, Need, OnDead, Property, Run as Command, Scope, Stage};
use crate::records::MemoryRecords;

/// A stage that runs a command on the files of another, or on what is submitted.
pub(super) fn stage(name: &str, needs: &[&str]) -> Stage {
    let need = |text: &&str| {
        let (stage, port) = text
            .split_once('.')
            .map_or((*text, None), |(it, port)| (it, Some(port)));
        Need {
            stage: stage.into(),
            port: port.map(str::to_owned),
        }
    };
    Stage {
        name: name.into(),
        needs: needs.iter().map(need).collect(),
        run: Some(Command::default()),
        lease_ms: 30_000,
        ..Stage::default()
    }
}

/// A queue with its records and a clock.
pub(super) struct Bench {
    pub(super) records: MemoryRecords,
    pub(super) queue: Queue,
    pub(super) now: WallMs,
}

impl Bench {
    pub(super) fn new(stages: &[Stage]) -> Self {
        let pipeline = Pipeline::new("test", stages.to_vec());
        let mut records = MemoryRecords::default();
        let queue = Queue::open(&mut records, pipeline, WallMs::new(1000)).unwrap();
        Self {
            records,
            queue,
            now: WallMs::new(1000),
        }
    }

    pub(super) fn ask(&mut self, request: Request) -> Reply {
        self.queue
            .transact(&mut self.records, vec![request], [], self.now)
            .unwrap()
            .replies
            .remove(0)
    }

    pub(super) fn submit(&mut self, ids: &[&str]) {
        let items = ids.iter().map(|id| submitted(id)).collect();
        let reply = self.ask(Request::Submit(Submission {
            items,
            ..Submission::default()
        }));
        assert!(matches!(reply, Reply::Submitted(_)), "{reply:?}");
    }

    pub(super) fn claim(&mut self, max: u64) -> Vec<Item> {
        let claim = Claim {
            worker: "w".into(),
            max,
            ..Claim::default()
        };
        match self.ask(Request::Claim(claim)) {
            Reply::Items(page) => page.items,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn report(&mut self, item: &Item, outcome: Outcome) -> bool {
        let report = Report::new(item, outcome);
        self.ask(Request::Report(vec![report]))
            == Reply::Held(Held {
                held: vec![true],
                own: Vec::new(),
            })
    }

    pub(super) fn done(&mut self, item: &Item, outputs: &[&str]) -> bool {
        self.report(
            item,
            Outcome::Done(outputs.iter().map(|name| file(name)).collect()),
        )
    }

    /// An item as it is written.
    pub(super) fn item(&self, id: &str) -> Option<Item> {
        read(&self.records, &key::item(&id.into())).unwrap()
    }

    pub(super) fn states(&mut self) -> BTreeMap<String, State> {
        match self.ask(Request::List(Choice::default())) {
            Reply::Items(Page { items, next: None }) => items
                .into_iter()
                .map(|it| (it.id.to_string(), it.state))
                .collect(),
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn agrees(&mut self) -> u64 {
        match self.ask(Request::Check) {
            Reply::Checked(it) if it.problems.is_empty() => it.checked,
            other => panic!("{other:#?}"),
        }
    }
}

pub(super) fn submitted(id: &str) -> Submitted {
    Submitted {
        id: id.into(),
        files: vec![file(id)],
        ..Submitted::default()
    }
}

pub(super) fn file(name: &str) -> File {
    File {
        name: name.to_owned(),
        ..File::default()
    }
}

fn failed() -> Outcome {
    Outcome::Failed(Failure {
        cause: "exit 1".to_owned(),
        ..Failure::default()
    })
}

#[test]
fn only_the_worker_with_the_latest_lease_finishes_an_item() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["x"]);
    let first = bench.claim(1).remove(0);
    // The worker stalls until the lease of the item has expired.
    bench.now += Duration::from_secs(31);
    assert_eq!(bench.claim(1), []);
    bench.now += Duration::from_secs(2);
    let second = bench.claim(1).remove(0);
    assert_eq!(
        (second.crashes, second.epoch),
        (1, first.epoch.next().next())
    );
    assert!(!bench.done(&first, &["late"]));
    assert!(bench.done(&second, &["x.jpg"]));
    // The response was lost, so the worker repeats its report.
    assert!(bench.done(&second, &["x.jpg"]));
    assert!(!bench.done(&first, &["late"]));
    assert_eq!(bench.queue.counters.fenced, 2);
    assert_eq!(bench.agrees(), 1);
}

#[test]
fn each_attempt_has_a_wait_time_and_a_run_time() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["x"]);
    bench.now += Duration::from_millis(70);
    let first = bench.claim(1).remove(0);
    bench.now += Duration::from_millis(500);
    bench.report(&first, failed());

    // The backoff before a retry does not count as waiting for a worker.
    bench.now = bench.item("x").unwrap().due_at;
    let second = bench.claim(1).remove(0);
    bench.now += Duration::from_millis(30);
    bench.done(&second, &[]);
    // A repeated report counts once.
    bench.done(&second, &[]);

    let expected = [
        Timing::Wait(Duration::from_millis(70)),
        Timing::Run(Duration::from_millis(500)),
        Timing::Wait(Duration::ZERO),
        Timing::Run(Duration::from_millis(30)),
    ];
    assert_eq!(
        bench.queue.timings,
        expected.map(|timing| ("a".into(), timing))
    );
}

#[test]
fn failures_and_crashes_have_separate_retry_limits() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["fails", "crashes"]);
    loop {
        let items = bench.claim(9);
        if items.is_empty() && bench.queue.next_due(&bench.records).unwrap().is_none() {
            break;
        }
        for item in items {
            match item.id.as_str() {
                "fails" => assert!(bench.report(&item, failed())),
                _ => assert!(bench.queue.leases.get(&"crashes".into()).is_some()),
            }
        }
        bench.now = bench
            .queue
            .next_due(&bench.records)
            .unwrap()
            .unwrap_or(bench.now);
    }
    let dead = [
        ("crashes".to_owned(), State::Dead),
        ("fails".to_owned(), State::Dead),
    ];
    assert_eq!(bench.states(), dead.into());
    let requeued = bench.ask(Request::Requeue(Choice {
        error: Some("exit 1".to_owned()),
        ..Choice::default()
    }));
    assert_eq!(
        requeued,
        Reply::Changed(Changed {
            changed: 1,
            next: None
        })
    );
    let again = bench.claim(9).remove(0);
    assert!(bench.done(&again, &[]));
    assert_eq!(bench.agrees(), 2);
}

#[test]
fn the_time_that_a_worker_reports_is_ignored() {
    const HOUR: Duration = Duration::from_hours(1);
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.now = WallMs::after_origin(10 * HOUR);
    for at in [bench.now - HOUR, bench.now + HOUR] {
        let id = at.ticks().to_string();
        bench.submit(&[&id]);
        let item = bench.claim(1).remove(0);
        let failure = Failure {
            at,
            after_ms: Some(5),
            ..Failure::default()
        };
        assert!(bench.report(&item, Outcome::Failed(failure)));
        let item = bench.item(&id).unwrap();
        assert_eq!(
            (item.attempts[0].at, item.due_at),
            (bench.now, bench.now + Duration::from_millis(5))
        );
        bench.now += Duration::from_millis(5);
        let item = bench.claim(1).remove(0);
        assert!(bench.done(&item, &[]));
    }
}

#[test]
fn a_released_item_loses_no_attempt() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["x"]);
    for _ in 0..20 {
        let item = bench.claim(1).remove(0);
        assert!(bench.report(&item, Outcome::Released));
    }
    let item = bench.claim(1).remove(0);
    assert_eq!((item.failures, item.crashes), (0, 0));
}

#[test]
fn a_join_waits_for_all_parts_and_runs_once() {
    let mut join = stage("join", &["half"]);
    let kind = |on_dead| Kind::Gather {
        per: Default::default(),
        on_dead,
        fan: None,
    };
    for (on_dead, joined) in [(OnDead::Wait, 0), (OnDead::Skip, 1), (OnDead::Fail, 0)] {
        join.kind = kind(on_dead);
        let mut bench = Bench::new(&[stage("split", &[]), stage("half", &["split"]), join.clone()]);
        bench.submit(&["x"]);
        let root = bench.claim(9).remove(0);
        assert!(bench.done(&root, &["1", "2", "3"]));
        let parts = bench.claim(9);
        assert_eq!(parts.len(), 3);
        assert!(bench.done(&parts[0], &["a"]) && bench.done(&parts[1], &["b"]));
        assert_eq!(bench.claim(9), []);
        let dead = Failure {
            verdict: Verdict::Dead,
            ..Failure::default()
        };
        assert!(bench.report(&parts[2], Outcome::Failed(dead)));
        let items = bench.claim(9);
        assert_eq!(items.len(), joined, "{on_dead:?}");
        bench.agrees();
        if on_dead == OnDead::Fail {
            assert_eq!(bench.states()["x>join"], State::Dead);
        }
        if on_dead == OnDead::Wait {
            bench.ask(Request::Requeue(Choice::default()));
            let last = bench.claim(9).remove(0);
            assert!(bench.done(&last, &["c"]));
            let joined = bench.claim(9).remove(0);
            let names: Vec<_> = joined.files.values().map(|file| file.name).collect();
            assert_eq!(joined.id, "x>join");
            assert_eq!(names, ["a", "b", "c"]);
        }
        bench.agrees();
    }
}

#[test]
fn blobs_that_a_rerun_can_return_to_a_join_outlive_their_items() {
    let mut all = stage("all", &["count"]);
    all.run = None;
    all.kind = Kind::Gather {
        per: Scope::Run,
        on_dead: OnDead::Wait,
        fan: None,
    };
    // The result of the join is filtered out, so no item has its files.
    let mut none = stage("none", &["all"]);
    none.run = None;
    none.kind = Kind::Filter(Condition {
        of: Property::Name,
        not: true,
        patterns: vec!["*".to_owned()],
    });
    let mut bench = Bench::new(&[stage("count", &[]), all, none]);
    bench.submit(&["early", "late"]);
    let early = bench.claim(1).remove(0);
    let output = File {
        content: Content::Blob("of-early".to_owned()),
        ..file("output")
    };
    assert!(bench.report(&early, Outcome::Done(vec![output])));
    bench.now += Duration::from_secs(10);
    let late = bench.claim(1).remove(0);
    assert!(bench.done(&late, &["output"]));

    bench.ask(Request::Forget(Duration::from_secs(5)));
    assert_eq!(bench.item(&early.id), None);
    let needed = ["of-early".to_owned()].into();
    assert_eq!(bench.ask(Request::Blobs), Reply::Blobs(needed));
}

#[test]
fn a_submission_is_reduced_in_rounds() {
    let mut sum = stage("sum", &["count"]);
    sum.kind = Kind::Gather {
        per: Scope::Run,
        on_dead: OnDead::Wait,
        fan: Some(4),
    };
    let mut bench = Bench::new(&[stage("count", &[]), sum]);
    let items = (0..30).map(|id| submitted(&id.to_string())).collect();
    let more = Submission {
        run: "all".into(),
        more: true,
        items,
    };
    bench.ask(Request::Submit(more));
    let mut rounds = 0;
    let mut work = |bench: &mut Bench| loop {
        let items = bench.claim(3);
        for item in &items {
            assert!(item.files.len() <= 4);
            rounds += usize::from(item.stage == "sum");
            assert!(bench.done(item, &["sum"]));
        }
        if items.is_empty() {
            break;
        }
    };
    work(&mut bench);
    // More could have come until now.
    let last = vec![submitted("last")];
    bench.ask(Request::Submit(Submission {
        run: "all".into(),
        more: false,
        items: last,
    }));
    work(&mut bench);
    let Reply::SubmissionStatus(run) = bench.ask(Request::SubmissionStatus("all".into())) else {
        panic!()
    };
    assert_eq!((run.left, run.dead, run.open), (0, 0, false));
    // 31 files, of which each round makes one of four; the last one is the result.
    assert_eq!(rounds, 10);
    assert_eq!(bench.agrees(), 31 + 10 + 1);
}

#[test]
fn an_id_that_is_submitted_again_adds_no_item() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    for expected in [(1, 0), (0, 1), (0, 1)] {
        let items = vec![submitted("x")];
        let reply = bench.ask(Request::Submit(Submission {
            items,
            ..Submission::default()
        }));
        let Reply::Submitted(receipt) = reply else {
            panic!()
        };
        assert_eq!((receipt.new, receipt.known), expected);
    }
    let items = vec![submitted("a\nb")];
    let reply = bench.ask(Request::Submit(Submission {
        items,
        ..Submission::default()
    }));
    assert!(matches!(reply, Reply::Refused(_)));
}

#[test]
fn files_with_the_same_name_from_several_ports_all_become_items() {
    let mut bench = Bench::new(&[stage("s", &[]), stage("m", &["s.x", "s.y", "s"])]);
    bench.submit(&["a"]);
    let root = bench.claim(1).remove(0);
    assert!(bench.done(&root, &["x/f", "y/f", "f"]));
    assert_eq!(bench.claim(9).len(), 3);
}

#[test]
fn a_part_that_is_done_again_counts_once() {
    let mut sum = stage("sum", &["count"]);
    sum.kind = Kind::Gather {
        per: Scope::Run,
        on_dead: OnDead::Wait,
        fan: Some(2),
    };
    let mut bench = Bench::new(&[stage("count", &[]), sum]);
    bench.submit(&["1", "2", "3"]);
    let items = bench.claim(9);
    assert!(bench.done(&items[0], &["one"]) && bench.done(&items[1], &["two"]));
    // The first two are being added already, the third is not there yet.
    let sum = bench.claim(9).remove(0);
    let ids = vec!["1".into()];
    bench.ask(Request::Requeue(Choice {
        ids,
        ..Choice::default()
    }));
    assert!(!bench.done(&sum, &["a sum with the old part"]));
    let again = bench.claim(9).remove(0);
    assert!(bench.done(&again, &["new"]) && bench.done(&items[2], &["three"]));

    let mut sums = Vec::new();
    while let Some(sum) = bench.claim(1).pop() {
        let names: Vec<_> = sum.files.iter().map(|file| file.name.clone()).collect();
        sums.push(names);
        assert!(bench.done(&sum, &["sum"]));
    }
    assert_eq!(sums, [vec!["new", "two"], vec!["sum", "three"]]);
    bench.agrees();
}

#[test]
fn a_changed_pipeline_leaves_no_item_waiting_for_ever() {
    let mut one = stage("a", &[]);
    one.concurrency = Some(1);
    let mut bench = Bench::new(&[one]);
    bench.submit(&["1", "2", "3"]);
    let open = |bench: &mut Bench, stages: Vec<Stage>| {
        let pipeline = Pipeline::new("test", stages);
        Queue::open(&mut bench.records, pipeline, bench.now)
    };
    let error = open(&mut bench, vec![stage("b", &[])])
        .err()
        .unwrap()
        .to_string();
    assert!(
        error.contains("stage a was removed from the pipeline, but has 3 unfinished items"),
        "{error}"
    );
    bench.queue = open(&mut bench, vec![stage("a", &[])]).unwrap();
    assert_eq!(bench.claim(9).len(), 3);
    bench.agrees();
}

#[test]
fn a_submission_that_is_cancelled_has_ended() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    let items = vec![submitted("1")];
    bench.ask(Request::Submit(Submission {
        run: "r".into(),
        more: true,
        items,
    }));
    bench.ask(Request::Cancel(Choice {
        run: Some("r".into()),
        ..Choice::default()
    }));
    let Reply::SubmissionStatus(run) = bench.ask(Request::SubmissionStatus("r".into())) else {
        panic!()
    };
    assert_eq!((run.open, run.left, run.cancelled), (false, 0, 1));
}

#[test]
fn invalid_ids_and_file_names_are_refused() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    let mut refuses = |change: fn(&mut Submitted)| {
        let mut item = submitted("x");
        change(&mut item);
        let submission = Submission {
            items: vec![item],
            ..Submission::default()
        };
        matches!(bench.ask(Request::Submit(submission)), Reply::Refused(_))
    };
    assert!(refuses(|item| item.files[0].name = "../x".to_owned()));
    assert!(refuses(|item| item.files.clear()));
    assert!(refuses(|item| item.id = "x".repeat(ID_BYTES_MAX + 1).into()));
    assert!(!refuses(
        |item| (item.delay_ms, item.ttl_ms) = (u64::MAX, u64::MAX)
    ));
    assert_eq!(
        bench.states(),
        BTreeMap::from([("x".to_owned(), State::Delayed)])
    );
    let choice = Choice {
        ids: vec!["y".into()],
        ..Choice::default()
    };
    assert_eq!(
        bench.ask(Request::Cancel(choice)),
        Reply::Refused("there is no item y".to_owned())
    );
    bench.submit(&["z"]);
    let item = bench.claim(1).remove(0);
    let report = Report::new(&item, Outcome::Done(vec![file("../z")]));
    assert!(matches!(
        bench.ask(Request::Report(vec![report])),
        Reply::Refused(_)
    ));
    assert!(bench.done(&item, &["z"]));
}

#[test]
fn fsck_names_a_damaged_record() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["x", "y"]);
    bench.records.put(&key::item(&"x".into()), b"{").unwrap();
    let Reply::Checked(Checked {
        checked: 2,
        problems,
        ..
    }) = bench.ask(Request::Check)
    else {
        panic!()
    };
    assert!(
        problems.contains(&"the record of item x is damaged".to_owned()),
        "{problems:?}"
    );
}

#[test]
fn a_reduce_with_collected_files_cannot_become_another_kind_of_stage() {
    let gather = Kind::Gather {
        per: Scope::Run,
        on_dead: OnDead::Wait,
        fan: None,
    };
    let all = Stage {
        kind: gather,
        ..stage("all", &["a"])
    };
    let mut bench = Bench::new(&[stage("a", &[]), all]);
    bench.submit(&["x", "y"]);
    let first = bench.claim(1).remove(0);
    assert!(bench.done(&first, &["one"]));
    let plain = Pipeline::new("test", vec![stage("a", &[]), stage("all", &["a"])]);
    assert!(matches!(
        bench.ask(Request::Adopt(plain.clone())),
        Reply::Refused(_)
    ));
    let second = bench.claim(1).remove(0);
    assert!(bench.done(&second, &["two"]));
    let both = bench.claim(1).remove(0);
    assert_eq!(both.files.len(), 2);
    assert_eq!(
        bench.ask(Request::Adopt(plain)),
        Reply::Changed(Changed::default())
    );
    bench.agrees();
}

#[test]
fn the_progress_of_a_submitted_item_counts_all_its_descendants() {
    let stages = [stage("a", &[]), stage("b", &["a"]), stage("c", &["b"])];
    let mut bench = Bench::new(&stages);
    // Ids that follow from long ones are shortened, also on the way.
    let ids = ["x".to_owned(), "y".repeat(250), "z".repeat(300)].map(ItemId::from);
    bench.submit(&[&ids[0], &ids[1], &ids[2], "x>b"]);
    let left = |bench: &mut Bench| {
        let asked = [&ids[..], &["unknown".into()]].concat();
        match bench.ask(Request::Known(asked)) {
            Reply::Known(Known { submitted, .. }) => submitted
                .iter()
                .map(|item| (item.left, item.done))
                .collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(left(&mut bench), [(1, 0); 3]);
    for round in 1..=3 {
        for item in bench.claim(99) {
            assert!(bench.done(&item, &["one", "two"]));
        }
        // Each makes two files, which are an item each in the next stage.
        let expected = [(2, 1), (4, 3), (0, 7)][round - 1];
        assert_eq!(left(&mut bench), [expected; 3], "round {round}");
    }
}

#[test]
fn opening_a_queue_changes_only_the_held_items_that_may_start() {
    let mut limited = stage("limited", &[]);
    limited.concurrency = Some(1);
    let mut bench = Bench::new(&[limited.clone()]);
    bench.submit(&["a", "b", "c", "d"]);
    let last_held = bench.item("d");

    limited.concurrency = Some(3);
    let pipeline = Pipeline::new("test", vec![limited]);
    bench.queue = Queue::open(&mut bench.records, pipeline, WallMs::new(2000)).unwrap();
    assert_eq!(bench.item("d"), last_held);
    assert_eq!(bench.claim(9).len(), 3);
    bench.agrees();
}

#[test]
fn large_items_are_claimed_one_at_a_time() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    let mut items = Vec::from(["large", "larger", "small", "smaller"].map(submitted));
    for item in &mut items[..2] {
        item.files[0].content = Content::Text("x".repeat(items::claim::CLAIM_TEXT_BYTES));
    }
    bench.ask(Request::Submit(Submission {
        items,
        ..Submission::default()
    }));

    let counts = [(); 3].map(|()| bench.claim(9).len());
    assert_eq!(counts, [1, 1, 2]);
}

#[test]
fn a_removed_stage_is_known_only_if_it_has_stored_items() {
    let mut bench = Bench::new(&[stage("used", &[]), stage("unused", &["used"])]);
    bench.submit(&["x"]);
    let item = bench.claim(1).remove(0);
    assert!(bench.done(&item, &[]));
    let pipeline = Pipeline::new("test", vec![stage("new", &[])]);
    bench.queue = Queue::open(&mut bench.records, pipeline, bench.now).unwrap();

    let choice = |stage: &str| Choice {
        stage: Some(stage.into()),
        ..Choice::default()
    };
    for request in [Request::Requeue, Request::Cancel] {
        for name in ["new", "used"] {
            let reply = bench.ask(request(choice(name)));
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }
        for name in ["unused", "typo"] {
            let reason = format!("there is no stage {name}; choose from new");
            assert_eq!(bench.ask(request(choice(name))), Reply::Refused(reason));
        }
    }
}
