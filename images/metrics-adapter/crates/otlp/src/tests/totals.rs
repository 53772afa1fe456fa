//! Compares totals with the true sums, for random senders, restarts, retries and orders of arrival.

use std::net::IpAddr;

use testing::rng::{Rng, seeds};

use super::{Adapter, BEGIN, SECOND};
use crate::sample::{
    self, CUMULATIVE, DELTA, Data, HistogramPoint, counter, metric, number, points,
};

const ROUTES: [&str; 3] = ["/a", "/b", "/c"];
const STEPS: usize = 200;
/// A request arrives, and may be repeated, within this many steps. A step takes at most three seconds.
const DELAY_STEPS_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq)]
enum Sdk {
    /// Has only its start time, unless it has an id.
    Plain,
    /// Has a pid, and often the start time of another worker.
    Node,
    /// Has a pid, and starts again for each request.
    Php,
    /// Sends deltas whose times equal those of other replicas.
    Micrometer,
}

/// A process with an SDK.
struct Worker {
    sdk: Sdk,
    /// Empty, shared with other workers, or its own.
    instance: String,
    pid: String,
    address: IpAddr,
    temporality: i32,
    start: u64,
    /// The sender's count for each route since `start`.
    counts: [u64; ROUTES.len()],
}

impl Worker {
    fn new(rng: &mut Rng, time: u64) -> Self {
        let sdk = *rng.pick(&[Sdk::Plain, Sdk::Node, Sdk::Php, Sdk::Micrometer]);
        Self {
            sdk,
            pid: if matches!(sdk, Sdk::Node | Sdk::Php) {
                time.to_string()
            } else {
                String::new()
            },
            address: IpAddr::from(u128::from(time).to_be_bytes()),
            instance: rng
                .pick(&[String::new(), "pod".to_owned(), time.to_string()])
                .clone(),
            temporality: if sdk == Sdk::Micrometer {
                DELTA
            } else {
                *rng.pick(&[DELTA, CUMULATIVE])
            },
            start: if matches!(sdk, Sdk::Node | Sdk::Micrometer) {
                BEGIN
            } else {
                time
            },
            counts: [0; ROUTES.len()],
        }
    }

    fn export(&mut self, time: u64) -> Vec<u8> {
        let time = if self.sdk == Sdk::Micrometer {
            self.start + 60 * SECOND
        } else {
            time
        };
        let used = ROUTES
            .into_iter()
            .zip(self.counts)
            .filter(|(_, count)| *count > 0);
        let numbers =
            used.map(|(route, count)| number(&[("route", route)], self.start, time, count as f64));
        let buckets = HistogramPoint {
            start: self.start,
            end: time,
            sum: self.counts[0] as f64,
            counts: self.counts.to_vec(),
            bounds: vec![1.0, 2.0],
        };
        let metrics = vec![
            counter("hits", self.temporality, numbers.collect()),
            metric(
                "wait",
                Data::Histogram(points(self.temporality, vec![buckets])),
            ),
        ];
        if self.temporality == DELTA || self.sdk == Sdk::Php {
            self.start = time;
            self.counts.fill(0);
        }
        sample::request(
            &[
                ("service.name", "shop"),
                ("service.instance.id", &self.instance),
                ("process.pid", &self.pid),
            ],
            metrics,
        )
    }
}

#[test]
fn totals_equal_the_true_sums() {
    for seed in seeds(100) {
        println!("TEST_SEED={seed}");
        run(&mut Rng::new(seed));
    }
}

fn run(rng: &mut Rng) {
    let mut adapter = Adapter::at(BEGIN);
    let mut workers = Vec::from_iter((0..4).map(|index| Worker::new(rng, BEGIN + index)));
    let mut truth = [0; ROUTES.len()];
    // Each request with the step in which it arrives, and its address.
    let mut network: Vec<(usize, IpAddr, Vec<u8>)> = Vec::new();

    for step in 0..STEPS + DELAY_STEPS_MAX {
        adapter.wait(1 + rng.below(3) as u64);
        if step < STEPS {
            let index = step % workers.len();
            for _ in 0..rng.below(5) {
                let route = rng.below(ROUTES.len());
                workers[index].counts[route] += 1;
                truth[route] += 1;
            }
            let request = workers[index].export(adapter.time);
            for _ in 0..=rng.below(3) {
                network.push((
                    step + rng.below(DELAY_STEPS_MAX),
                    workers[index].address,
                    request.clone(),
                ));
            }
            if rng.one_in(10) {
                workers[index] = Worker::new(rng, adapter.time + SECOND / 2);
            }
        }
        if rng.one_in(40) {
            adapter = adapter.restarted();
        }

        rng.shuffle(&mut network);
        for (_, address, request) in network.extract_if(.., |(arrival, ..)| *arrival == step) {
            adapter.peer = address;
            let before = adapter.sum("hits_total");
            let report = adapter.receive(&request).unwrap();
            assert_eq!((report.explanation().as_str(), report.baselines), ("", 0));
            assert!(adapter.sum("hits_total") >= before);
        }
    }

    let totals = ROUTES.map(|route| adapter.sum(&format!("hits_total{{route=\"{route}\"")) as u64);
    assert_eq!(totals, truth);
    assert_eq!(adapter.lines("hits_total").lines().count(), ROUTES.len());
    assert_eq!(adapter.sum("wait_count") as u64, truth.iter().sum::<u64>());
    assert_eq!(adapter.sum("wait_sum") as u64, truth[0]);
}
