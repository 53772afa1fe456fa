//! Measures commands that are started once and then process one item after the other.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::CELERY_PACKAGE;
use super::server::{Redis, Server};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::machine::pause;
use crate::usage::Memory;
use crate::{Bench, Program, Report, child, until, write_file};

/// Number of rounds for each program.
const ROUNDS: usize = 3;
/// Number of items for two processes.
const ITEMS: usize = 2_000;
/// Number of items for 32 processes.
const MANY_ITEMS: usize = 20_000;
/// Time limit for all items to be done.
const DONE_WITHIN: Duration = Duration::from_mins(5);
/// Time between two requests for the number of done items. They must not slow down the queue.
const STATUS_EVERY: Duration = Duration::from_millis(10);

/// A stage that returns each item unchanged, which is a valid result.
const CAT_STAGE: &str = "a: {mode: persistent, stdin: in, stdout: out, run: [cat]}";
/// A stage in Python that returns each item. `PYTHON` is replaced by the interpreter.
const PYTHON_STAGE: &str = r#"a: {mode: persistent, stdin: in, stdout: out, run: [PYTHON, -uc, "import json, sys\nfor line in sys.stdin: print(json.dumps({'text': json.loads(line)['text']}))"]}"#;
/// The task for Celery, and a client that prints items per second. `PORT` is replaced by the port
/// of Redis.
const CELERY_TASK: &str = "
import sys, time
from celery import Celery
app = Celery('celery_task', broker='redis://127.0.0.1:PORT/0', backend='redis://127.0.0.1:PORT/0')
@app.task
def nothing(payload): return None
if __name__ == '__main__':
    count = int(sys.argv[1])
    nothing.delay('warm').get(timeout=60)
    start = time.time()
    results = [nothing.delay('some payload') for _ in range(count)]
    for result in results: result.get(timeout=60)
    print(count / (time.time() - start))
";

/// Measures two Python processes beside Celery, and then workqueue-worker with 32 processes.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "A persistent process handles many items with a small payload, and does nothing with them. \
         An item counts once it is submitted and done. workqueue-worker gets up to 1,000 items in \
         one request, and Celery one in each call. Redis writes \
         its append-only file to the disk once a second.",
    );
    compare_with_celery(bench, report)?;

    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut bench.images(), |program, _, figures| {
        let server = Server::start(bench, program, "run -j 32", CAT_STAGE)?;
        figures.add("rate", items_per_second(&server, bench.scaled(MANY_ITEMS))?);
        Ok(())
    })?;
    let case = Case::rate("32 persistent `cat` processes, queue on disk", "items/s");
    report.record(case, &results, "rate");
    Ok(())
}

fn compare_with_celery(bench: &Bench, report: &mut Report) -> Result<()> {
    let python_programs = child::python_programs(CELERY_PACKAGE)?;
    // `python3` may be a script that selects a version, and takes longer to start than Python.
    let python = python_programs.join("python");
    let stage = PYTHON_STAGE.replace("PYTHON", &python.display().to_string());

    let mut programs = bench.images();
    if !bench.has_older_binary() {
        programs.push(Program {
            name: "Celery",
            path: python_programs.join("celery"),
            is_image: false,
        });
    }

    let count = bench.scaled(ITEMS);
    let results = measure_in_turn(
        bench.scaled(ROUNDS),
        &mut programs,
        |program, _, figures| {
            let redis = Redis::start(bench)?;
            if !program.is_image {
                return measure_celery(bench, program, &python, &redis, count, figures);
            }

            let on_disk = Server::start(bench, program, "run -j 2", &stage)?;
            figures.add("disk", items_per_second(&on_disk, count)?);
            drop(on_disk);

            let words = format!("run -j 2 {}", redis.store_flag());
            let on_redis = Server::start(bench, program, &words, &stage)?;
            figures.add("Redis", items_per_second(&on_redis, count)?);
            figures.add_memory("memory", Memory::peak_of(on_redis.child.pid())?);
            Ok(())
        },
    )?;

    let without_celery = &results[..bench.images().len()];
    for (store, results) in [("disk", without_celery), ("Redis", &results)] {
        let label = format!("Two persistent Python processes, queue on {store}");
        report.record(Case::rate(label, "items/s"), results, store);
    }
    let memory = Case::cost(
        "Peak resident memory of the main process, queue on Redis",
        "MB",
    );
    report.record(memory, &results, "memory");
    Ok(())
}

/// Submits items to a server that also runs the commands, and returns how many are done in a second.
fn items_per_second(server: &Server, count: usize) -> Result<f64> {
    let mut queue = server.client()?;
    // The first item waits for a process to start, so it is not measured. Celery's first item is left out too.
    let mut process = |first: usize, end: usize| {
        queue.submit(first..end)?;
        until("all items to be done", DONE_WITHIN, || {
            pause(STATUS_EVERY);
            Ok((queue.count("done")? == end).then_some(()))
        })
    };
    process(0, 1)?;

    let start = Instant::now();
    process(1, count + 1)?;
    Ok(count as f64 / start.elapsed().as_secs_f64())
}

/// Measures one round of Celery with two processes.
fn measure_celery(
    bench: &Bench,
    celery: &Program,
    python: &Path,
    redis: &Redis,
    count: usize,
    figures: &mut Figures,
) -> Result<()> {
    let dir = bench.new_dir()?;
    let task = CELERY_TASK.replace("PORT", &redis.port.to_string());
    write_file(&dir.path().join("celery_task.py"), task)?;
    let arguments = "-A celery_task worker --concurrency 2 --loglevel ERROR";
    let worker = child::start(&celery.path, arguments, &bench.layout.all, dir.path());

    let mut client = Command::new(python);
    client.args(["celery_task.py", &count.to_string()]);
    let output = child::run(client.current_dir(dir.path()))
        .with_context(|| format!("the log of Celery ends: {}", child::log_tail(&worker)))?;
    let rate = output
        .trim()
        .parse()
        .with_context(|| format!("celery_task.py must print a number, but printed: {output}"))?;

    figures.add("Redis", rate);
    figures.add_memory("memory", Memory::peak_of(worker.pid())?);
    Ok(())
}
