//! Measures idle memory, the latency from submitting an item to a waiting
//! worker, and a queue with a million items.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::server::Server;
use crate::figures::Figures;
use crate::machine::pause;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, usage};

/// Number of items in the full queue.
const MANY: usize = 1_000_000;
/// Number of items that are submitted in one request.
const CHUNK: usize = 10_000;
/// How many times the latency of a claim is measured.
const CLAIMS: usize = 300;
/// How many times the latency from submission to a worker is measured.
const STARTS: usize = 300;
/// The only stage of the pipeline.
const STAGE: &str = "a: {run: [\"true\"]}";

/// Figures of a queue with a million items.
struct FullQueue {
    /// 99th percentile of the latency of a claim, in milliseconds.
    claim: f64,
    /// Time in seconds from killing the process until it answers again.
    restart: f64,
    /// Memory in megabytes.
    memory: f64,
}

/// Measures workqueue-worker only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let program = &bench.programs[0];
    let mut section = Section::new("Footprint", &["", program.name, "limit"]);
    section.note("Memory is anonymous resident memory (`RssAnon`).");

    let idle = idle_memory(bench)?;
    let latency = latency_to_waiting_worker(bench)?;
    let full = measure_full_queue(bench)?;
    for (label, figure, limit, unit) in [
        ("idle memory, MB", idle, 10.0, " MB"),
        (
            "from submission to a waiting worker, p99, ms",
            latency,
            10.0,
            " ms",
        ),
        (
            "with a million items: claim, p99, ms",
            full.claim,
            10.0,
            " ms",
        ),
        (
            "with a million items: restart after kill -9, s",
            full.restart,
            5.0,
            " s",
        ),
        (
            "with a million items: memory, MB",
            full.memory,
            100.0,
            " MB",
        ),
    ] {
        report.limited(&mut section, label, &[figure], Some(limit), unit);
    }

    report.add(section);
    Ok(())
}

/// Returns the memory of a queue without items, in megabytes.
fn idle_memory(bench: &Bench) -> Result<f64> {
    let server = Server::start(bench, "run", "", STAGE)?;
    pause(Duration::from_secs(2));
    usage::anonymous(server.child.pid()).map(megabytes)
}

/// Returns the 99th percentile, in milliseconds, of the time from submitting an item until a waiting
/// worker has it.
fn latency_to_waiting_worker(bench: &Bench) -> Result<f64> {
    let server = Server::start(bench, "serve", "", STAGE)?;
    let mut submitter = server.client()?;
    let mut worker = server.client()?;

    let mut figures = Figures::default();
    for number in 0..bench.scaled(STARTS) {
        let (submitted_at, items, claimed_at) = thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                let items = worker.claim(1, 10_000);
                (items, Instant::now())
            });

            // The request of the worker has to reach the queue first.
            pause(Duration::from_millis(10));
            let submitted_at = Instant::now();
            submitter.submit(number, 1)?;
            let (items, claimed_at) = waiting.join().expect("the waiting worker panicked");
            anyhow::Ok((submitted_at, items?, claimed_at))
        })?;

        let latency = claimed_at.saturating_duration_since(submitted_at);
        figures.add("ms", latency.as_secs_f64() * 1e3);
        worker.done(&items)?;
    }

    Ok(figures.quantile("ms", 0.99))
}

/// Fills a queue with a million items and measures it.
fn measure_full_queue(bench: &Bench) -> Result<FullQueue> {
    let mut server = Server::start(bench, "serve", "", STAGE)?;
    let mut queue = server.client()?;
    for first in (0..bench.scaled(MANY)).step_by(CHUNK) {
        queue.submit(first, CHUNK)?;
    }

    let mut figures = Figures::default();
    for _ in 0..CLAIMS {
        let start = Instant::now();
        let items = queue.claim(1, 0)?;
        figures.add("ms", start.elapsed().as_secs_f64() * 1e3);
        queue.done(&items)?;
    }
    let memory = megabytes(usage::anonymous(server.child.pid())?);

    let start = Instant::now();
    server.restart("serve").context("after kill -9")?;
    Ok(FullQueue {
        claim: figures.quantile("ms", 0.99),
        restart: start.elapsed().as_secs_f64(),
        memory,
    })
}
