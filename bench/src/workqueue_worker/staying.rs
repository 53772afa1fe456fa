//! Measures commands that are started once and then process one item after the other.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testing::python;

use super::redis::{start_redis, store_flag};
use super::server::Server;
use crate::report::{Report, Section, thousands};
use crate::{Bench, child, until};

/// Number of items for workqueue-worker.
const ITEMS: usize = 40_000;
/// Number of items for the other queues, which are slower.
const PEER_ITEMS: usize = 2_000;
/// Number of items that are submitted in one request.
const CHUNK: usize = 1000;
/// Time limit for all items to be done.
const DONE_WITHIN: Duration = Duration::from_mins(5);

/// A stage that returns each item unchanged, which is a valid result.
pub(super) const CAT: &str = "a: {mode: persistent, stdin: in, stdout: out, run: [cat]}";
/// A stage in Python that reads each item and reports that it is done. `PYTHON` is replaced by the interpreter.
const PYTHON_STAGE: &str = r#"a: {mode: persistent, stdin: in, stdout: out, run: [PYTHON, -uc, "import json, sys\nfor line in sys.stdin: print(json.dumps({'text': json.loads(line)['text']}))"]}"#;
/// The task for Celery, and a client that measures items per second.
const CELERY: &str = "
import sys, time
from celery import Celery
port = sys.argv[1] if sys.argv[0].endswith('celery_task.py') else open('port').read()
app = Celery('celery_task', broker=f'redis://127.0.0.1:{port}/0', backend=f'redis://127.0.0.1:{port}/0')
@app.task
def nothing(payload): return None
if __name__ == '__main__':
    count = int(sys.argv[2])
    nothing.delay('warm').get()
    start = time.time()
    results = [nothing.delay('some payload') for _ in range(count)]
    for result in results: result.get()
    print(count / (time.time() - start))
";
/// The task for RQ, and a client that measures items per second.
const RQ: &str = "
import sys, time
from redis import Redis
from rq import Queue, SimpleWorker
def nothing(payload): return None
if __name__ == '__main__':
    import rq_task
    connection, count = Redis(port=int(sys.argv[1]), db=1), int(sys.argv[2])
    queue = Queue(connection=connection)
    start = time.time()
    for _ in range(count): queue.enqueue(rq_task.nothing, 'some payload')
    SimpleWorker([queue], connection=connection).work(burst=True, logging_level='ERROR')
    print(count / (time.time() - start))
";

/// The task for BullMQ, and a client that measures items per second.
const BULLMQ: &str = "
import asyncio, sys, time
from bullmq import Queue, Worker
async def measure(port: str, count: int) -> float:
    connection = f'redis://127.0.0.1:{port}/2'
    async def nothing(job: object, token: str) -> None: return None
    queue = Queue('bench', {'connection': connection})
    worker = Worker('bench', nothing, {'connection': connection, 'concurrency': 32})
    start = time.time()
    await queue.addBulk([{'name': 'nothing', 'data': {'text': 'some payload'}} for _ in range(count)])
    while await queue.getCompletedCount() < count: await asyncio.sleep(0.01)
    seconds = time.time() - start
    await worker.close()
    await queue.close()
    return count / seconds
print(asyncio.run(measure(sys.argv[1], int(sys.argv[2]))))
";

/// Measures workqueue-worker with 32 processes, Celery with one process for each of two cores, RQ
/// with its worker that does not fork, and BullMQ with 32 tasks in one process.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let celery_programs = python::programs("celery[redis]==5.5.3").context("install Celery")?;
    // `python3` may be a script that selects a version, and takes longer to start than Python itself.
    let interpreter = celery_programs.join("python").display().to_string();

    let python_stage = PYTHON_STAGE.replace("PYTHON", &interpreter);
    let cat = measure_worker(bench, "", CAT)?;
    let python = measure_worker(bench, "", &python_stage)?;
    let (_redis, port) = start_redis(bench)?;
    let on_redis = measure_worker(bench, &store_flag(port), &python_stage)?;
    println!("workqueue-worker: {cat:.0} items/s with cat, {python:.0} with Python");
    let [celery, rq, bullmq] = measure_peers(bench, &celery_programs, port)?;
    println!("Celery: {celery:.0} items/s, RQ: {rq:.0}, BullMQ: {bullmq:.0}");
    let mut section = Section::new("Persistent commands", &["", "items/s"]);
    section.note(
        "Each process handles many items with a small payload and does nothing with them. An item \
         counts once it is submitted and done. All queues on Redis use the same server, which writes \
         its append-only file to the disk once a second.",
    );
    let rates = [
        ("workqueue-worker, `cat`", cat),
        ("workqueue-worker, Python", python),
        ("workqueue-worker on Redis, Python", on_redis),
        ("Celery", celery),
        ("RQ", rq),
        ("BullMQ for Python", bullmq),
    ];

    for (what, rate) in rates {
        section.row([what.to_owned(), thousands(rate)]);
    }
    report.add(section);
    report.at_least("Items of a persistent command, `cat`", 5_000.0, cat, "/s");
    report.at_least(
        "Items of a persistent command in Python, ratio to Celery",
        10.0,
        python / celery,
        "×",
    );
    for (peer, rate) in [("Celery", celery), ("RQ", rq)] {
        let figure =
            format!("Queue on Redis: items of a persistent command in Python, ratio to {peer}");
        report.at_least(&figure, 10.0, on_redis / rate, "×");
    }

    Ok(())
}

/// Returns the items per second of workqueue-worker.
fn measure_worker(bench: &Bench, flags: &str, stages: &str) -> Result<f64> {
    let server = Server::start(bench, "run", &format!("-j 32 {flags}"), stages)?;
    items_per_second(&server, bench.scaled(ITEMS))
}

/// Submits items to a server that also runs the commands, and returns how many are done in a second.
pub(super) fn items_per_second(server: &Server<'_>, count: usize) -> Result<f64> {
    let mut queue = server.client()?;
    let start = Instant::now();
    for first in (0..count).step_by(CHUNK) {
        queue.submit(first, CHUNK.min(count - first))?;
    }
    until("all items to be done", DONE_WITHIN, || {
        let status = queue.call("status", &serde_json::Value::Null)?;
        let done = status["stages"][0]["items"]["done"].as_u64();
        Ok((done == Some(count as u64)).then_some(()))
    })?;

    Ok(count as f64 / start.elapsed().as_secs_f64())
}

/// Returns the items per second of Celery, RQ and BullMQ, with the Redis server at this port.
fn measure_peers(bench: &Bench, celery: &Path, port: u16) -> Result<[f64; 3]> {
    let folder = tempfile::tempdir_in(bench.folder())?;
    fs::write(folder.path().join("port"), port.to_string())?;
    fs::write(folder.path().join("celery_task.py"), CELERY)?;
    fs::write(folder.path().join("rq_task.py"), RQ)?;
    fs::write(folder.path().join("bullmq_task.py"), BULLMQ)?;
    let rq = python::programs("rq==2.6.0").context("install RQ")?;
    let bullmq = python::programs("bullmq==3.4.4").context("install BullMQ")?;
    let worker = "-A celery_task worker --concurrency 2 --loglevel ERROR";
    let program = celery.join("celery");
    let _worker = child::start(&program, worker, &bench.layout.all, folder.path());

    let count = bench.scaled(PEER_ITEMS);
    Ok([
        run_client(celery, folder.path(), "celery_task.py", port, count)?,
        run_client(&rq, folder.path(), "rq_task.py", port, count)?,
        run_client(&bullmq, folder.path(), "bullmq_task.py", port, count)?,
    ])
}

/// Runs a script that sends `count` tasks and prints the items per second on its last line. Returns
/// this number.
fn run_client(
    programs: &Path,
    folder: &Path,
    script: &str,
    port: u16,
    count: usize,
) -> Result<f64> {
    let mut command = Command::new(programs.join("python"));
    command
        .args([script, &port.to_string(), &count.to_string()])
        .current_dir(folder);
    let output = python::checked(&mut command).map_err(anyhow::Error::msg)?;
    let text = String::from_utf8_lossy(&output.stdout);
    let last_line = text.lines().last().unwrap_or_default();
    last_line
        .parse()
        .with_context(|| format!("{script} did not end with a number: {text}"))
}
