//! Measures a queue on a Redis server: items per second, the server's CPU time, its memory, and a takeover.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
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
/// Numbers of items in the queues that are taken over.
const TAKEN_OVER: [usize; 2] = [20_000, 200_000];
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

/// Measures how a new process takes over queues of two sizes from an owner that was killed.
pub(super) fn takeover(bench: &Bench, report: &mut Report) -> Result<()> {
    let counts = TAKEN_OVER.map(|count| bench.scaled(count));
    let small = take_over(bench, counts[0])?;
    let large = take_over(bench, counts[1])?;

    let [few, many] = counts.map(|count| format!("{} items", thousands(count as f64)));
    let mut section = Section::new("Takeover of a queue on Redis", &["", &few, &many, "limit"]);
    section.note(
        "The owner is killed, and a new process with an empty state folder starts when the lease has ended. It reads \
         all items before it answers.",
    );
    for (label, figures, unit) in [
        ("CPU time, s", [small.cpu_s, large.cpu_s], " s"),
        (
            "written to the disk, MiB",
            [small.written_mib, large.written_mib],
            " MiB",
        ),
    ] {
        report.limited(&mut section, label, &figures, None, unit);
    }
    section.row([
        "time to the first answer, s".to_owned(),
        format!("{:.2}", small.answer_s),
        format!("{:.2}", large.answer_s),
        "5".to_owned(),
    ]);
    report.at_most(
        "Takeover of the larger queue: first answer",
        5.0,
        large.answer_s,
        " s",
    );
    report.add(section);
    Ok(())
}

/// The measured cost of one takeover of a queue.
struct Takeover {
    answer_s: f64,
    cpu_s: f64,
    written_mib: f64,
}

fn take_over(bench: &Bench, count: usize) -> Result<Takeover> {
    /// Time for which the lease of an owner lasts after its last renewal.
    const LEASE: Duration = Duration::from_secs(10);

    let (_redis, port) = start_redis(bench)?;
    let mut owner = Server::start(bench, "serve", &store_flag(port), STAGE)?;
    let mut queue = owner.client()?;
    for first in (0..count).step_by(CHUNK) {
        queue.submit(first, CHUNK.min(count - first))?;
    }
    owner.child.kill();
    #[expect(
        clippy::disallowed_methods,
        reason = "the measurement begins at the end of the lease"
    )]
    std::thread::sleep(LEASE);

    let start = Instant::now();
    let successor = Server::start(bench, "serve", &store_flag(port), STAGE)?;
    let status = successor.client()?.call("status", &Value::Null)?;
    let answer_s = start.elapsed().as_secs_f64();
    let ready = &status["stages"][0]["items"]["ready"];
    ensure!(*ready == count, "{ready} of {count} items were taken over");

    let pid = successor.child.pid();
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let written = io.lines().find_map(|line| line.strip_prefix("wchar: "));
    let written: f64 = written
        .context("the kernel does not count written bytes")?
        .parse()?;
    Ok(Takeover {
        answer_s,
        cpu_s: usage::cpu(pid)?.as_secs_f64(),
        written_mib: written / f64::from(1 << 20),
    })
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
