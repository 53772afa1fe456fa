//! Measures how many items per second are submitted, claimed and done. Each step is on disk before
//! it is answered.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Barrier;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use queue::pipeline::{Pipeline, Stage};
use queue::{
    Claim, File, Outcome, Queue, Reply, Report as Completion, Request, Submission, Submitted,
};
use testing::free_port;
use workqueue_worker::Disk;

use super::server::Server;
use crate::figures::measure_in_turn;
use crate::report::{Report, Section};
use crate::{Bench, child};

/// Number of rounds for each measurement.
const ROUNDS: usize = 3;
/// Number of items in a round of workqueue-worker.
const ITEMS: usize = 40_000;
/// Number of items in a round of beanstalkd, which is slower.
const PEER_ITEMS: usize = 2_000;
/// Number of HTTP clients.
const CLIENTS: usize = 4;
/// Number of items in each HTTP request.
const BATCH: usize = 100;
/// Number of clients of beanstalkd.
const PEER_CLIENTS: usize = 64;

/// Returns how many items per second are submitted, claimed and done.
type Measure = fn(&Bench) -> Result<f64>;

/// Measures the queue inside this process with 64 and with 512 open items, the queue over HTTP, and
/// beanstalkd.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let mut subjects: [(&str, Measure); 4] = [
        ("in process, 64 items at once", in_process::<64>),
        ("in process, 512 items at once", in_process::<512>),
        ("over HTTP, 4 clients, 100 items per request", over_http),
        ("beanstalkd -f0, 64 clients", beanstalkd),
    ];

    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut subjects, |(label, measure), _, figures| {
        let rate = measure(bench)?;
        println!("{label}: {rate:.0} items/s");
        figures.add("rate", rate);
        Ok(())
    })?;

    let mut section = Section::new("Lifecycles", &["", "items/s"]);
    section.note(
        "Each item is submitted, claimed and done. Each step is on disk before it is answered.",
    );
    for ((label, _), figures) in subjects.iter().zip(&results) {
        section.row([(*label).to_owned(), figures.summary("rate", 0)]);
    }
    report.add(section);

    let rate_of_64 = results[0].median("rate");
    let rate_of_512 = results[1].median("rate");
    let rate_over_http = results[2].median("rate");
    let rate_of_beanstalkd = results[3].median("rate");
    report.at_least(
        "Lifecycles in process, 64 items at once",
        10_000.0,
        rate_of_64,
        "/s",
    );
    report.at_least(
        "Lifecycles in process, 512 items at once",
        20_000.0,
        rate_of_512,
        "/s",
    );
    report.at_least("Lifecycles over HTTP", 5_000.0, rate_over_http, "/s");
    report.at_least(
        "Lifecycles in process, 64 items at once, ratio to beanstalkd",
        20.0,
        rate_of_64 / rate_of_beanstalkd,
        "×",
    );
    Ok(())
}

/// Measures the queue without HTTP, with `OPEN` items at once. Requests that arrive at the same time
/// share a transaction, as in the running program.
fn in_process<const OPEN: usize>(bench: &Bench) -> Result<f64> {
    let folder = tempfile::tempdir_in(bench.folder())?;
    let mut disk = Disk::open(folder.path())?;
    let stage = Stage {
        name: "a".to_owned(),
        lease_ms: 30_000,
        ..Stage::default()
    };
    let pipeline = Pipeline::new("bench", vec![stage]);
    let mut queue = disk.write(|records| Queue::open(records, pipeline, 1))?;
    let mut transact = |requests: Vec<Request>| -> Result<Vec<Reply>> {
        let done = disk.write(|records| queue.transact(records, requests, [], 1))?;
        Ok(done.replies)
    };

    let rounds = bench.scaled(ITEMS).div_ceil(OPEN);
    let start = Instant::now();
    for round in 0..rounds {
        let mut submissions = Vec::new();
        let mut claims = Vec::new();
        for index in 0..OPEN {
            submissions.push(submission(format!("{round}-{index}")));
            claims.push(Request::Claim(Claim {
                max: 1,
                ..Claim::default()
            }));
        }
        transact(submissions)?;
        let claimed = transact(claims)?;

        let mut completions = Vec::new();
        for reply in claimed {
            let Reply::Items(page) = reply else {
                continue;
            };
            for item in &page.items {
                let completion = Completion::new(item, Outcome::Done(Vec::new()));
                completions.push(Request::Report(vec![completion]));
            }
        }
        ensure!(
            completions.len() == OPEN,
            "{} of {OPEN} items were claimed",
            completions.len()
        );
        transact(completions)?;
    }

    Ok((rounds * OPEN) as f64 / start.elapsed().as_secs_f64())
}

/// Returns a request that submits one item with an empty file.
fn submission(id: String) -> Request {
    let file = File {
        name: "a.txt".to_owned(),
        ..File::default()
    };
    let item = Submitted {
        id,
        files: vec![file],
        ..Submitted::default()
    };
    Request::Submit(Submission {
        run: "all".to_owned(),
        more: true,
        items: vec![item],
    })
}

/// Returns the items per second of workqueue-worker over HTTP.
fn over_http(bench: &Bench) -> Result<f64> {
    let server = Server::start(bench, "serve", "", "a: {run: [\"true\"]}")?;
    let batches = bench.scaled(ITEMS) / BATCH / CLIENTS;

    let start = Instant::now();
    thread::scope(|scope| {
        let server = &server;
        let mut clients = Vec::new();
        for client in 0..CLIENTS {
            let first_item = client * batches * BATCH;
            clients.push(scope.spawn(move || run_http_client(server, first_item, batches)));
        }
        for client in clients {
            client.join().expect("an HTTP client panicked")?;
        }
        anyhow::Ok(())
    })?;

    Ok((batches * BATCH * CLIENTS) as f64 / start.elapsed().as_secs_f64())
}

/// Submits, claims and completes this many batches, one after the other. The ids of the items are
/// numbers from `first_item` on.
fn run_http_client(server: &Server, first_item: usize, batches: usize) -> Result<()> {
    let mut queue = server.client()?;
    for batch in 0..batches {
        queue.submit(first_item + batch * BATCH, BATCH)?;

        // Clients share the queue, so this one may get items that another has submitted.
        let mut remaining = BATCH;
        while remaining > 0 {
            let items = queue.claim(remaining, 1000)?;
            remaining -= items.len();
            queue.done(&items)?;
        }
    }

    Ok(())
}

/// Returns the items per second of beanstalkd, which syncs each write to disk (`-f0`).
fn beanstalkd(bench: &Bench) -> Result<f64> {
    let folder = tempfile::tempdir_in(bench.folder())?;
    let port = free_port();
    let program = crate::machine::find("beanstalkd")?;
    let arguments = format!("-l 127.0.0.1 -p {port} -b {} -f0", folder.path().display());
    let mut child = child::start(&program, &arguments, &bench.layout.all, folder.path());
    child::await_listening(&mut child, port)?;

    let mut streams = Vec::new();
    for _ in 0..PEER_CLIENTS {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        streams.push(stream);
    }

    let jobs = bench.scaled(PEER_ITEMS) / PEER_CLIENTS + 1;
    // Starting the threads is not part of the measurement.
    let all_ready = &Barrier::new(PEER_CLIENTS + 1);
    let elapsed = thread::scope(|scope| {
        let mut clients = Vec::new();
        for stream in &streams {
            clients.push(scope.spawn(move || {
                all_ready.wait();
                run_beanstalkd_client(stream, jobs)
            }));
        }

        all_ready.wait();
        let start = Instant::now();
        for client in clients {
            client.join().expect("a client of beanstalkd panicked")?;
        }
        anyhow::Ok(start.elapsed())
    })?;

    Ok((jobs * PEER_CLIENTS) as f64 / elapsed.as_secs_f64())
}

/// Puts, reserves and deletes this many jobs, one after the other.
fn run_beanstalkd_client(mut stream: &TcpStream, jobs: usize) -> Result<()> {
    let mut replies = BufReader::new(stream).lines();
    let mut next_reply = || {
        replies
            .next()
            .context("beanstalkd closed a connection")?
            .map_err(anyhow::Error::from)
    };

    for _ in 0..jobs {
        stream.write_all(b"put 0 0 30 12\r\nsome payload\r\nreserve\r\n")?;
        let inserted = next_reply()?;
        ensure!(inserted.starts_with("INSERTED"), "{inserted}");
        let reserved = next_reply()?;
        let id = reserved
            .split(' ')
            .nth(1)
            .context("a reserved job has an id")?;
        let _payload = next_reply()?;

        stream.write_all(format!("delete {id}\r\n").as_bytes())?;
        let deleted = next_reply()?;
        ensure!(deleted.starts_with("DELETED"), "{deleted}");
    }

    Ok(())
}
