//! Workers that crash, stall, and report twice or too late, beside a queue that is killed between any two
//! requests: every submitted item is joined once with all of its parts. Seeds replay.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use testing::Rng;

use super::*;
use crate::item::Epoch;

fn pipeline() -> Pipeline {
    let gather = |per, fan| Kind::Gather {
        per,
        on_dead: OnDead::Wait,
        fan,
    };
    let mut join = stage("join", &["left", "right"]);
    join.kind = gather(Scope::Root, None);
    let mut sum = stage("sum", &["join"]);
    sum.kind = gather(Scope::Run, Some(5));
    let mut left = stage("left", &["split"]);
    left.concurrency = Some(2);
    let stages = vec![
        stage("split", &[]),
        left,
        stage("right", &["split.r"]),
        join,
        sum,
    ];
    Pipeline::new("chaos", stages)
}

/// Mistakes that must be found.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// Whoever has ever had an item may finish it.
    ReportWithoutEpoch,
    /// The worker that had an item before its lease was lost is taken for the one that has it now.
    LossWithoutEpoch,
    /// A killed queue may have finished an item, and not made those that follow from it.
    HalfATransaction,
}

/// The results of a run.
struct World {
    rng: Rng,
    bench: Bench,
    bug: Option<Bug>,
    /// Items that workers had, some long ago, with the number of the lease.
    had: Vec<(u64, Item)>,
    leases: u64,
    /// The last lease of each item.
    holders: BTreeMap<ItemId, u64>,
    /// Which parts went into which item.
    committed: BTreeMap<ItemId, Vec<String>>,
}

/// Writes so many records, and forgets the rest.
struct TornRecords<'a>(&'a mut MemoryRecords, usize);

impl TornRecords<'_> {
    fn writes(&mut self) -> bool {
        self.1 = self.1.saturating_sub(1);
        self.1 > 0
    }
}

impl Records for TornRecords<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.0.get(key)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if self.writes() {
            self.0.put(key, value)
        } else {
            Ok(())
        }
    }

    fn remove(&mut self, key: &[u8]) -> Result<()> {
        if self.writes() {
            self.0.remove(key)
        } else {
            Ok(())
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<crate::records::Record>> {
        self.0.scan(from, to, limit)
    }
}

impl World {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        Self {
            rng: Rng::new(seed),
            bench: Bench::new(&pipeline().stages),
            bug,
            had: Vec::new(),
            leases: 0,
            holders: BTreeMap::new(),
            committed: BTreeMap::new(),
        }
    }

    /// The outputs of an item, which depend on it alone.
    fn outputs(item: &Item) -> Vec<String> {
        let parts = item.root.len() % 3 + 1;
        match item.stage.as_str() {
            "split" => {
                let part = |at| {
                    if at % 2 == 0 {
                        format!("r/{at}")
                    } else {
                        format!("{at}")
                    }
                };
                (0..parts + 2).map(part).collect()
            }
            _ => {
                let names = item.files.iter().map(|file| file.name.replace('/', "+"));
                vec![format!("({})", names.collect::<Vec<_>>().join("+"))]
            }
        }
    }

    fn step(&mut self, restless: bool) {
        self.bench.now += Duration::from_millis(self.rng.draw() % 2000);
        match self.rng.below(10) {
            0..4 => {
                let max = 1 + self.rng.draw() % 5;
                for item in self.bench.claim(max) {
                    self.leases += 1;
                    self.holders.insert(item.id.clone(), self.leases);
                    self.had.push((self.leases, item));
                }
            }
            4 if restless => self.kill_queue(),
            5 if restless => self.bench.now += Duration::from_secs(40),
            _ if self.had.is_empty() => {}
            _ => self.tell(restless),
        }
    }

    /// Only durable records survive.
    fn kill_queue(&mut self) {
        let pipeline = Pipeline::clone(self.bench.queue.pipeline());
        let now = self.bench.now;
        self.bench.queue = Queue::open(&mut self.bench.records, pipeline, now).unwrap();
    }

    /// The epoch that a worker shows, or is taken to have shown.
    fn shown(&self, item: &Item) -> Epoch {
        let now = self
            .bench
            .item(&item.id)
            .map_or(item.epoch, |item| item.epoch);
        match self.bug {
            Some(Bug::ReportWithoutEpoch) => now,
            Some(Bug::LossWithoutEpoch) if now == item.epoch.next().next() => now,
            _ => item.epoch,
        }
    }

    fn tell(&mut self, restless: bool) {
        let at = self.rng.below(self.had.len());
        let (lease, mut item) = self.had[at].clone();
        // Some reports are sent twice, and some never.
        if !restless || !self.rng.one_in(4) {
            self.had.swap_remove(at);
        }
        if restless && self.rng.one_in(8) {
            self.bench.report(&item, failed());
            return;
        }
        item.epoch = self.shown(&item);
        let outputs = Self::outputs(&item);
        let names: Vec<&str> = outputs.iter().map(String::as_str).collect();
        if self.bug == Some(Bug::HalfATransaction) && self.rng.one_in(5) {
            let outcome = Outcome::Done(names.iter().map(|name| file(name)).collect());
            let report = Report::new(&item, outcome);
            let mut torn = TornRecords(&mut self.bench.records, 1 + self.rng.below(8));
            let request = Request::Report(vec![report]);
            // A torn write may be detected at once.
            let _ = self.bench.queue.apply(&mut torn, request, self.bench.now);
            return self.kill_queue();
        }
        if self.bench.done(&item, &names) {
            assert_eq!(
                self.holders[&item.id], lease,
                "{} was no more this worker's",
                item.id
            );
            let files = item
                .files
                .iter()
                .map(|file| file.name.clone())
                .collect::<Vec<_>>();
            let before = self.committed.insert(item.id.clone(), files.clone());
            assert!(
                before.is_none_or(|before| before == files),
                "{} came twice",
                item.id
            );
        }
    }

    fn submission(&mut self, count: usize) {
        let ids: Vec<String> = (0..count)
            .map(|at| "i".repeat(at % 4) + &at.to_string())
            .collect();
        for some in ids.chunks(7) {
            let items = some.iter().map(|id| submitted(id)).collect();
            self.bench.ask(Request::Submit(Submission {
                run: "all".into(),
                more: true,
                items,
            }));
            (0..20).for_each(|_| self.step(true));
            self.bench.agrees();
        }
        let end = Submission {
            run: "all".into(),
            ..Submission::default()
        };
        self.bench.ask(Request::Submit(end));
        (0..count * 10).for_each(|_| self.step(true));
        for round in 0.. {
            assert!(round < 1000 * count, "it does not end");
            self.step(false);
            if round % 100 == 0 {
                self.bench.ask(Request::Requeue(Choice::default()));
            }
            if round % 10 > 0 {
                continue;
            }
            let Reply::SubmissionStatus(run) =
                self.bench.ask(Request::SubmissionStatus("all".into()))
            else {
                panic!()
            };
            if run.left + run.dead == 0 {
                break;
            }
        }
        self.bench.agrees();
        self.judge(&ids);
    }

    /// Each input must have produced its output exactly once.
    fn judge(&self, ids: &[String]) {
        for id in ids {
            let parts = id.len() % 3 + 3;
            let joined = self.committed.get(format!("{id}>join").as_str());
            let joined = joined.unwrap_or_else(|| panic!("{id} was never joined"));
            let parts: BTreeSet<String> = (0..parts).map(|at| format!("({at})")).collect();
            assert_eq!(
                joined.iter().cloned().collect::<BTreeSet<_>>(),
                parts,
                "{id}"
            );
            assert_eq!(joined.len(), parts.len(), "{id}");
        }
        let sums = self.committed.iter().filter(|(id, _)| id.contains(">sum"));
        let summed: usize = sums.clone().map(|(_, files)| files.len()).sum();
        // Each sum but the last is a part of another.
        assert_eq!(summed, ids.len() + sums.count() - 1);
    }
}

#[test]
fn everything_is_joined_once_whatever_breaks() {
    for seed in testing::rng::seeds(12) {
        println!("TEST_SEED={seed}");
        World::new(seed, None).submission(12 + (seed % 20) as usize);
    }
}

#[test]
fn planted_bugs_are_found() {
    let hook = std::panic::take_hook();
    // They are expected, and would fill the log.
    std::panic::set_hook(Box::new(|_| {}));
    let found = [
        Bug::ReportWithoutEpoch,
        Bug::LossWithoutEpoch,
        Bug::HalfATransaction,
    ]
    .map(|bug| {
        let finds = |seed: &u64| {
            let run = || World::new(*seed, Some(bug)).submission(12);
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_err()
        };
        (bug, (1..50).find(finds))
    });
    std::panic::set_hook(hook);
    assert!(found.iter().all(|(_, seed)| seed.is_some()), "{found:?}");
}
