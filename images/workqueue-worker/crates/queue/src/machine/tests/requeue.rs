//! Finished items that are retried: everything that was made from them is made again, too.

use std::time::Duration;

use testing::Rng;

use super::*;

/// A pipeline in which results meet twice: those of a file in `join`, and those of all files in `sum`.
fn pipeline(fan: Option<u64>) -> Vec<Stage> {
    let gather = |per, fan| Kind::Gather {
        per,
        on_dead: OnDead::Wait,
        fan,
    };
    let mut bare = stage("bare", &["split.r"]);
    bare.kind = gather(Scope::Root, None);
    bare.run = None;
    let mut join = stage("join", &["left", "right"]);
    join.kind = gather(Scope::Root, None);
    let mut sum = stage("sum", &["join"]);
    sum.kind = gather(Scope::Run, fan);
    let mut left = stage("left", &["split"]);
    left.key = Some(Property::Root);
    left.concurrency = Some(1);
    vec![
        stage("split", &[]),
        left,
        bare,
        stage("right", &["bare"]),
        join,
        sum,
        stage("end", &["sum"]),
    ]
}

/// Commands whose results depend on their inputs, and on the numbers that the user changes.
struct World {
    bench: Bench,
    rng: Rng,
    /// A number for each submitted file, which the command of `split` reads.
    data: BTreeMap<String, u64>,
    claimed: Vec<Item>,
}

impl World {
    fn new(seed: u64, fan: Option<u64>, data: BTreeMap<String, u64>) -> Self {
        let mut bench = Bench::new(&pipeline(fan));
        let items = data.keys().map(|id| submitted(id)).collect();
        bench.ask(Request::Submit(Submission {
            run: "all".into(),
            more: false,
            items,
        }));
        Self {
            bench,
            rng: Rng::new(seed),
            data,
            claimed: Vec::new(),
        }
    }

    fn outputs(&self, item: &Item) -> Vec<String> {
        if item.stage == "split" {
            let number = self.data[item.root.as_str()];
            let name = |part| {
                let port = if part % 2 == 0 { "r/" } else { "" };
                format!("{port}{part}={number}")
            };
            return (0..2 + number % 11).map(name).collect();
        }
        let names: Vec<String> = item.files.values().map(|file| file.name).collect();
        vec![format!("({})", names.join("+"))]
    }

    /// Finishes a claimed item, as its worker does. A command reads its data when it begins.
    fn finish_one(&mut self) {
        let at = self.rng.below(self.claimed.len());
        let item = self.claimed.swap_remove(at);
        let outputs = self.outputs(&item);
        let names: Vec<&str> = outputs.iter().map(String::as_str).collect();
        self.bench.done(&item, &names);
    }

    fn requeue(&mut self, id: &str) {
        let choice = Choice {
            ids: vec![id.into()],
            ..Choice::default()
        };
        let reply = self.bench.ask(Request::Requeue(choice));
        assert!(matches!(reply, Reply::Changed(_)), "{reply:?}");
    }

    fn step(&mut self, restless: bool) {
        self.bench.now += Duration::from_millis(10);
        match self.rng.below(8) {
            0..3 => {
                let max = 1 + self.rng.draw() % 5;
                let items = self.bench.claim(max);
                self.claimed.extend(items);
            }
            3 if restless => {
                let ids: Vec<String> = self.bench.states().into_keys().collect();
                let id = &ids[self.rng.below(ids.len())];
                self.requeue(id);
                self.bench.agrees();
            }
            4 if restless => {
                let ids: Vec<String> = self.data.keys().cloned().collect();
                let id = &ids[self.rng.below(ids.len())];
                *self.data.get_mut(id).unwrap() += 1;
                self.requeue(id);
                self.bench.agrees();
            }
            _ if self.claimed.is_empty() => {}
            _ => self.finish_one(),
        }
    }

    /// Works until everything has ended, and returns the result.
    fn result(&mut self) -> String {
        for _ in 0..100_000 {
            self.step(false);
            let Reply::SubmissionStatus(run) =
                self.bench.ask(Request::SubmissionStatus("all".into()))
            else {
                panic!()
            };
            if run.left == 0 {
                self.bench.agrees();
                let states = self.bench.states();
                assert_eq!(run.done, states.len() as u64);
                let mut ends = states.keys().filter(|id| id.ends_with(">end"));
                let end = ends.next().unwrap();
                assert_eq!(ends.next(), None);
                return self.bench.item(end).unwrap().outputs[0].name.clone();
            }
        }
        panic!("the submission does not end")
    }
}

#[test]
fn results_after_requeues_equal_those_of_one_run_with_the_latest_data() {
    for seed in testing::rng::seeds(4) {
        println!("TEST_SEED={seed}");
        let data = (0..5)
            .map(|at| ("f".repeat(at * 90 + 1) + &at.to_string(), seed + at as u64))
            .collect();
        let mut world = World::new(seed, None, data);
        (0..300).for_each(|_| world.step(true));
        let result = world.result();
        let expected = World::new(1, None, world.data).result();
        assert_eq!(result, expected);
    }
}

#[test]
fn steps_of_a_fan_are_made_again() {
    for seed in testing::rng::seeds(4) {
        println!("TEST_SEED={seed}");
        let data = (0..9).map(|at| (at.to_string(), seed + at)).collect();
        let mut world = World::new(seed, Some(2), data);
        (0..300).for_each(|_| world.step(true));
        // The steps have other parts each time, but together they have the same ones.
        let sorted = |result: String| {
            let mut parts: Vec<String> = result
                .split(['+', '(', ')'])
                .filter(|part| !part.is_empty())
                .map(str::to_owned)
                .collect();
            parts.sort();
            parts
        };
        let result = sorted(world.result());
        let expected = sorted(World::new(1, Some(2), world.data).result());
        assert_eq!(result, expected);
    }
}

#[test]
fn a_join_that_went_on_without_a_dead_item_waits_when_that_is_tried_again() {
    for on_dead in [OnDead::Skip, OnDead::Fail] {
        let mut join = stage("join", &["half"]);
        join.kind = Kind::Gather {
            per: Scope::Root,
            on_dead,
            fan: None,
        };
        let mut bench = Bench::new(&[stage("split", &[]), stage("half", &["split"]), join]);
        bench.submit(&["x"]);
        let root = bench.claim(1).remove(0);
        assert!(bench.done(&root, &["1", "2"]));
        let parts = bench.claim(9);
        let dead = Failure {
            verdict: Verdict::Dead,
            ..Failure::default()
        };
        assert!(bench.report(&parts[0], Outcome::Failed(dead)));
        assert!(bench.done(&parts[1], &["b"]));

        let ids = vec![parts[0].id.clone()];
        let choice = Choice {
            ids,
            ..Choice::default()
        };
        bench.ask(Request::Requeue(choice));
        bench.agrees();
        let again = bench.claim(9);
        assert_eq!(again.len(), 1, "{on_dead:?}");
        assert!(bench.done(&again[0], &["a"]));
        let joined = bench.claim(9).remove(0);
        let names: Vec<String> = joined.files.values().map(|file| file.name).collect();
        assert_eq!(names, ["a", "b"]);
        assert!(bench.done(&joined, &["all"]));
        assert_eq!(bench.agrees(), 4);
    }
}

#[test]
fn a_part_is_made_again_for_a_join_of_an_earlier_version() {
    let mut join = stage("join", &["half"]);
    join.kind = Kind::Gather {
        per: Scope::Root,
        on_dead: OnDead::Wait,
        fan: None,
    };
    let mut bench = Bench::new(&[stage("split", &[]), stage("half", &["split"]), join]);
    bench.submit(&["x", "y"]);
    let work = |bench: &mut Bench, version: &str| {
        let mut joined = Vec::new();
        loop {
            let items = bench.claim(9);
            if items.is_empty() {
                return joined;
            }
            for item in items {
                let names: Vec<String> = item.files.values().map(|file| file.name).collect();
                let outputs = match item.stage.as_str() {
                    "split" => ["1", "2"].map(|part| format!("{part}{version}")).to_vec(),
                    _ => vec![names.join("+")],
                };
                let outputs: Vec<&str> = outputs.iter().map(String::as_str).collect();
                if item.stage == "join" {
                    joined.push((item.root.to_string(), outputs[0].to_owned()));
                }
                assert!(bench.done(&item, &outputs));
            }
        }
    };
    assert_eq!(work(&mut bench, "a").len(), 2);

    // Older binaries have not stored the parts of a join.
    let mut result = bench.item("x>join").unwrap();
    assert_eq!(result.parts.len(), 2);
    result.parts = crate::List::default();
    write(&mut bench.records, &key::item(&"x>join".into()), &result).unwrap();

    let parts: Vec<String> = bench.states().into_keys().collect();
    let parts = parts.into_iter().filter(|id| id.starts_with("x>half"));
    let reply = bench.ask(Request::Requeue(Choice {
        ids: parts.map(ItemId::from).collect(),
        ..Choice::default()
    }));
    assert!(matches!(reply, Reply::Changed(Changed { changed: 2, .. })));
    bench.agrees();
    let joined = [("x".to_owned(), "1b+2b".to_owned())];
    assert_eq!(work(&mut bench, "b"), joined);
    assert_eq!(bench.agrees(), 8);
}

#[test]
fn usage_is_stored_for_failed_and_successful_attempts() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["x"]);
    let usage = |cpu_ms| {
        Some(crate::Usage {
            cpu_ms,
            memory_bytes: 1 << 20,
        })
    };
    for (cpu_ms, outcome) in [(5, failed()), (7, Outcome::Done(Vec::new()))] {
        bench.now += Duration::from_mins(1);
        let item = bench.claim(1).remove(0);
        bench.now += Duration::from_millis(30);
        let report = Report {
            usage: usage(cpu_ms),
            ..Report::new(&item, outcome)
        };
        bench.ask(Request::Report(vec![report]));
    }
    let item = bench.item("x").unwrap();
    assert_eq!((item.usage, item.took_ms), (usage(7), 30));
    assert_eq!(item.started_at, bench.now - Duration::from_millis(30));
    assert_eq!(item.attempts[0].usage, usage(5));
}
