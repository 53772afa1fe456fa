//! A queue in memory with random requests, with which queues in other stores are compared.

use std::time::Duration;

use queue::pipeline::{Kind, Need, OnDead, Pipeline, Run, Scope, Stage};
use queue::records::MemoryRecords;
use queue::{
    Choice, Claim, Failure, File, Item, Outcome, Page, Queue, Reply, Report, Request, Submission,
    Submitted,
};
use timestamps::WallMs;

use testing::Rng;

pub(super) struct Model {
    pub(super) rng: Rng,
    pub(super) records: MemoryRecords,
    pub(super) now: WallMs,
    queue: Queue,
    /// Items that were claimed and not reported yet.
    claimed: Vec<Item>,
}

impl Model {
    pub(super) fn new(seed: u64) -> Self {
        let now = WallMs::new(1000);
        let mut records = MemoryRecords::default();
        let queue = Queue::open(&mut records, pipeline(), now).unwrap();
        Self {
            rng: Rng::new(seed),
            records,
            now,
            queue,
            claimed: Vec::new(),
        }
    }

    /// Opens the queue again, so that it only knows what is in its records.
    pub(super) fn restart(&mut self) {
        self.queue = Queue::open(&mut self.records, pipeline(), self.now).unwrap();
    }

    /// Lets some time pass, and returns any request. A submitted item has `number` as its id.
    pub(super) fn draw_request(&mut self, number: usize) -> Request {
        self.now += Duration::from_millis(self.rng.draw() % 5000);
        match self.rng.below(8) {
            0 => Request::Submit(Submission {
                items: vec![submitted(&number.to_string())],
                ..Submission::default()
            }),
            1 => Request::Claim(Claim {
                max: 3,
                ..Claim::default()
            }),
            2 => Request::Requeue(Choice::default()),
            3 if self.rng.one_in(5) => Request::Cancel(Choice::default()),
            _ if self.claimed.is_empty() => Request::Check,
            _ => {
                let item = self.claimed.swap_remove(self.rng.below(self.claimed.len()));
                let fails = self.rng.one_in(3);
                let outcome = if fails {
                    failed()
                } else {
                    Outcome::Done(outputs(&item))
                };
                Request::Report(vec![Report::new(&item, outcome)])
            }
        }
    }

    /// Checks that the queue in memory replies to a request as another queue did.
    pub(super) fn expect(&mut self, request: Request, replies: &[Reply]) {
        let expected = self
            .queue
            .transact(&mut self.records, vec![request], [], self.now)
            .unwrap()
            .replies
            .remove(0);
        assert_eq!(replies, std::slice::from_ref(&expected));
        if let Reply::Items(Page { items, .. }) = expected {
            self.claimed.extend(items);
        }
    }
}

/// A pipeline with a port, a limit of concurrency, a `join` and a `reduce`, so that it writes all their records.
pub(super) fn pipeline() -> Pipeline {
    let gather = |per, fan| Kind::Gather {
        per,
        on_dead: OnDead::Wait,
        fan,
    };
    let mut left = stage("left", &["split"]);
    left.concurrency = Some(2);
    let mut right = stage("right", &["split"]);
    right.needs[0].port = Some("r".to_owned());
    let mut join = stage("join", &["left", "right"]);
    join.kind = gather(Scope::Root, None);
    let mut sum = stage("sum", &["join"]);
    sum.kind = gather(Scope::Run, Some(5));
    Pipeline::new("test", vec![stage("split", &[]), left, right, join, sum])
}

fn stage(name: &str, needs: &[&str]) -> Stage {
    let need = |stage: &&str| Need {
        stage: (*stage).into(),
        port: None,
    };
    Stage {
        name: name.into(),
        needs: needs.iter().map(need).collect(),
        run: Some(Run::default()),
        lease_ms: 30_000,
        ..Stage::default()
    }
}

pub(super) fn submitted(id: &str) -> Submitted {
    Submitted {
        id: id.into(),
        files: vec![file(id)],
        ..Submitted::default()
    }
}

fn outputs(item: &Item) -> Vec<File> {
    if item.stage != "split" {
        return vec![file("result")];
    }
    let parts = item.root.len() % 3 + 3;
    ["r/0", "1", "r/2", "3", "r/4"][..parts]
        .iter()
        .map(|name| file(name))
        .collect()
}

fn file(name: &str) -> File {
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
