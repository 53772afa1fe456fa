//! Kills, stops and recreates random containers of the document search under load, and checks the outcome.
//!
//! `cargo xtask soak` runs this test, and the nextest profile `e2e` leaves it out. `CHAOS_SECONDS` sets its duration.

mod faults;
mod load;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::document_search::{DocumentSearch, eventually};
use testing::rng::Rng;

use load::{Load, Upload};

const DEFAULT_SECONDS: u64 = 600;

#[test]
fn nothing_is_lost_hidden_or_run_twice_while_containers_fail() -> Result<()> {
    let seconds = match std::env::var_os("CHAOS_SECONDS") {
        Some(text) => text.to_string_lossy().parse().context("CHAOS_SECONDS")?,
        None => DEFAULT_SECONDS,
    };
    let mut rng = Rng::from_environment();
    let application = DocumentSearch::start()?;
    break_and_check(&application, &mut rng, Duration::from_secs(seconds))
        .inspect_err(|_| println!("{}", application.compose.logs()))
}

fn break_and_check(application: &DocumentSearch, rng: &mut Rng, duration: Duration) -> Result<()> {
    let load = Load::prepare(application)?;
    let uploads = thread::scope(|scope| {
        let uploader = scope.spawn(|| load.upload());
        let searcher = scope.spawn(|| load.search());
        let faults = cause_faults(application, &load, rng, duration);
        load.stop();

        searcher.join().expect("the searches do not panic")?;
        faults?;
        uploader.join().expect("the uploads do not panic")
    })?;
    println!("{load}, {} accepted uploads", uploads.len());

    eventually("healthy containers", || application.compose.wait_healthy())?;
    check_uploads(application, &uploads)?;
    check_job(application)?;
    check_archive(application)
}

fn cause_faults(
    application: &DocumentSearch,
    load: &Load,
    rng: &mut Rng,
    duration: Duration,
) -> Result<()> {
    let start = Instant::now();
    let compose = &application.compose;

    // Whatever the seed is, the checks get an incomplete search and a second process of the job.
    compose.control("stop", "shard-0")?;
    eventually("an incomplete search", || load.ensure_incomplete_seen())?;
    compose.control("start", "shard-0")?;
    eventually("the first report", || application.page("/report"))?;
    compose.crash("report-0")?;
    compose.crash("report-1")?;

    let services = faults::long_running_services(compose)?;
    while start.elapsed() < duration {
        let fault = faults::Fault::random(rng, &services);
        println!("{:>4} s: {fault:?}", start.elapsed().as_secs());
        fault.cause(compose)?;
    }
    Ok(())
}

/// Every accepted upload is found once.
fn check_uploads(application: &DocumentSearch, uploads: &[Upload]) -> Result<()> {
    ensure!(!uploads.is_empty(), "no upload was accepted");
    // A search returns up to 20 hits, which leaves room for duplicates.
    for batch in uploads.chunks(10) {
        let words: Vec<&str> = batch.iter().map(|it| it.word.as_str()).collect();
        let ids: Vec<String> = batch.iter().map(|it| it.id.clone()).collect();
        application.wait_found(&words.join("+"), &ids)?;
    }
    Ok(())
}

/// The job still runs, and none of its processes has logged a line after the first line of its successor.
fn check_job(application: &DocumentSearch) -> Result<()> {
    let previous = application.log("report")?;
    let log = eventually("the periodic job to run", || {
        let log = application.log("report")?;
        ensure!(log != previous, "its log does not grow");
        Ok(log)
    })?;

    let mut turns: Vec<&str> = log
        .split_whitespace()
        .filter(|it| it.starts_with("process="))
        .collect();
    turns.dedup();
    let processes = BTreeSet::from_iter(&turns);
    ensure!(processes.len() > 1, "the job never moved:\n{log}");
    ensure!(turns.len() == processes.len(), "the job overlapped:\n{log}");
    println!("{} processes of the job, one at a time", turns.len());
    Ok(())
}

fn check_archive(application: &DocumentSearch) -> Result<()> {
    // The logs must stop growing.
    application.compose.run(&["stop", "report-0", "report-1"])?;
    for stream in ["web", "report"] {
        let lines = eventually(&format!("the archive to equal {stream}.log"), || {
            let log = application.log(stream)?;
            let archive = application.archive(stream)?;
            let lines = log.lines().count();
            let saved = archive.lines().count();
            ensure!(archive == log, "{saved} lines are saved, of {lines}");
            Ok(lines)
        })?;
        println!("the archive equals {stream}.log: {lines} lines");
    }
    Ok(())
}
