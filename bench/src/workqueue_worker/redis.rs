//! Measures a queue on a Redis server: items per second, the server's CPU time, and its memory.

use std::time::{Duration, Instant};

use anyhow::Result;
use testing::{Child, free_port};

use super::server::Server;
use super::staying::{CAT, items_per_second};
use crate::figures::Figures;
use crate::machine::find;
use crate::report::{Report, Section, thousands};
use crate::{Bench, child, usage};

/// Number of items that are processed.
const ITEMS: usize = 40_000;
/// Number of items in the full queue.
const MANY: usize = 1_000_000;
/// Number of items that are submitted in one request.
const CHUNK: usize = 10_000;
/// How many times the latency of a claim is measured.
const CLAIMS: usize = 300;
/// The only stage of the full queue.
const STAGE: &str = "a: {run: [\"true\"]}";

/// Starts a Redis server that writes its append-only file to the disk once a second. Returns the server and its
/// port.
pub(super) fn start_redis(bench: &Bench) -> Result<(Child, u16)> {
    let folder = tempfile::tempdir_in(bench.folder())?.keep();
    let port = free_port();
    let arguments = format!("--port {port} --bind 127.0.0.1 --appendonly yes --save ");
    let program = find("redis-server")?;
    let mut redis = child::start(&program, arguments.trim(), &bench.layout.all, &folder);
    child::await_listening(&mut redis, port)?;
    Ok((redis, port))
}

/// The flag with which workqueue-worker uses the Redis server at this port.
pub(super) fn store_flag(port: u16) -> String {
    format!("--store redis://127.0.0.1:{port}")
}

/// Measures persistent commands, and a queue with a million items.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let (redis, port) = start_redis(bench)?;
    let server = Server::start(bench, "run", &format!("-j 32 {}", store_flag(port)), CAT)?;
    let cpu_before = usage::cpu(redis.pid())?;
    let count = bench.scaled(ITEMS);
    let rate = items_per_second(&server, count)?;
    let cpu = usage::cpu(redis.pid())? - cpu_before;
    let cpu_us = cpu.as_secs_f64() * 1e6 / count as f64;
    drop(server);

    let (redis, port) = start_redis(bench)?;
    let server = Server::start(bench, "serve", &store_flag(port), STAGE)?;
    let mut queue = server.client()?;
    let memory_before = usage::anonymous(redis.pid())?;
    let count = bench.scaled(MANY);
    for first in (0..count).step_by(CHUNK) {
        queue.submit(first, CHUNK)?;
    }
    let memory = usage::anonymous(redis.pid())? - memory_before;
    let bytes = memory as f64 / count as f64;

    let mut claims = Figures::default();
    for _ in 0..CLAIMS {
        let start = Instant::now();
        let items = queue.claim(1, 0)?;
        claims.add("ms", milliseconds(start.elapsed()));
        queue.done(&items)?;
    }

    let mut section = Section::new("Queue on Redis", &["", "workqueue-worker", "limit"]);
    section.note(
        "The Redis server writes its append-only file to the disk once a second. The command is `cat`, as in the table \
         of persistent commands. Each waiting item has a payload of 12 bytes.",
    );
    section.row([
        "items/s of a persistent command".to_owned(),
        thousands(rate),
        "≥ 5,000".to_owned(),
    ]);
    report.at_least(
        "Queue on Redis: items of a persistent command",
        5_000.0,
        rate,
        "/s",
    );
    for (label, figure, limit, unit) in [
        ("CPU time of Redis for an item, µs", cpu_us, 80.0, " µs"),
        (
            "with a million items: claim, p99, ms",
            claims.quantile("ms", 0.99),
            10.0,
            " ms",
        ),
        (
            "with a million items: memory of Redis for each, bytes",
            bytes,
            600.0,
            " bytes",
        ),
    ] {
        report.limited(&mut section, label, &[figure], Some(limit), unit);
    }
    report.add(section);
    Ok(())
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
