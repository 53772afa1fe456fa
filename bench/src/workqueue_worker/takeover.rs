//! Measures how long a new process needs to take over a queue on Redis from an owner that was killed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::server::{Redis, Server};
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::table::thousands;
use crate::{Bench, Program, Report};

/// Number of items in the queue.
const ITEMS: usize = 200_000;
/// Time for which the lease of an owner lasts after its last renewal.
const LEASE: Duration = Duration::from_secs(10);
/// The only stage of the queue.
const STAGE: &str = "a: {run: [\"true\"]}";

/// Measures workqueue-worker only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "For the takeover, the owner of a queue is killed. When its lease has expired, a new \
         process starts with an empty state directory. The time counts from that start to its first \
         response, and is measured once.",
    );

    let count = bench.scaled(ITEMS);
    let results = measure_in_turn(1, &mut bench.images(), |program, _, figures| {
        figures.add("s", take_over(bench, program, count)?.as_secs_f64());
        Ok(())
    })?;
    let items = thousands(count as f64);
    let label = format!("Takeover of a queue with {items} items on Redis");
    report.record(Case::cost(label, "s"), &results, "s");
    Ok(())
}

fn take_over(bench: &Bench, program: &Program, count: usize) -> Result<Duration> {
    let redis = Redis::start(bench)?;
    let words = format!("serve {}", redis.store_flag());
    let mut owner = Server::start(bench, program, &words, STAGE)?;
    owner.client()?.submit(0..count)?;
    owner.child.kill();
    pause(LEASE);

    let start = Instant::now();
    let successor = Server::start(bench, program, &words, STAGE)?;
    let ready = successor.client()?.count("ready")?;
    let elapsed = start.elapsed();

    ensure!(
        ready == count,
        "the new owner of the queue has {ready} ready items, but {count} were submitted"
    );
    Ok(elapsed)
}
