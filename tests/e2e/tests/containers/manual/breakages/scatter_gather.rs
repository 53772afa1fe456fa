//! The README's Compose example between urllib and two of Python's file servers. The reference is a sort of all scores.

use anyhow::{Result, ensure};
use serde_json::json;

use super::deployment::{Deployment, cell, inapplicable, writes_no_volume};
use super::journal::Journal;

const SEARCH: &str = "demo-search-1 /scatter-gather";
const ROUTES: &str = "search/routes.yml";
const ROUTE: &str = r#"routes:
- path: /search.json
  shards: 2
  leaf: {url: "http://leaf-{shard}:8000/search.json"}
  merge: {topk: {at: /hits, by: /score, n: 10}}
"#;
const USUAL_HITS: usize = 200;

/// Distinct scores in no order.
fn scores(shard: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |hit| (2 * hit + shard) * 7919 % 100_003)
}

fn response(scores: impl Iterator<Item = usize>) -> String {
    let hits: Vec<_> = scores.map(|score| json!({"score": score})).collect();
    json!({"hits": hits}).to_string()
}

/// The right response if shard 0 has `first_hits` hits.
fn best(count: usize, first_hits: usize) -> String {
    let mut all: Vec<_> = scores(0, first_hits).chain(scores(1, USUAL_HITS)).collect();
    all.sort_unstable();
    response(all.into_iter().rev().take(count))
}

fn prepare(it: &Deployment) -> Result<()> {
    it.reader.prepare_readme("scatter-gather")?;
    it.limit("search", "scatter-gather")?;
    for shard in 0..2 {
        it.set(
            &format!("{shard}/search.json"),
            &response(scores(shard, USUAL_HITS)),
        )?;
        it.client(&format!("leaf-{shard}"), &format!("leaf.py {shard}"))?;
    }
    it.client("app", "visitor.py http://search:8080/search.json")
}

/// Like [`prepare`], with a route in a file instead of the README's arguments.
fn prepare_with_file(it: &Deployment) -> Result<()> {
    prepare(it)?;
    it.edit(
        "compose.yml",
        "    command: [--merge",
        "    volumes: ['./search:/etc/scatter-gather:ro']\n    # [--merge",
    )?;
    it.reader.save(ROUTES, ROUTE)
}

/// Returns the journal from the end of the start.
fn start(it: &Deployment) -> Result<Journal> {
    it.run("docker compose up -d search")?;
    it.reader.wait_for(
        "docker exec demo-leaf-0-1 bash -c ': > /dev/tcp/leaf-0/8000 > /dev/tcp/leaf-1/8000'",
        "",
    )?;
    it.run("docker compose up -d")?;
    it.journal.wait_for_work()?;
    it.status(SEARCH).becomes_ok()?;
    it.journal.rest()
}

/// The application must work, and must have got only the usual response and `further` ones.
fn check_results(it: &Deployment, further: &[String]) -> Result<()> {
    it.journal.wait_for_work()?;
    let expected = further
        .iter()
        .cloned()
        .chain([best(10, USUAL_HITS)])
        .collect();
    let results = it.journal.results()?;
    ensure!(
        results == expected,
        "got {results:?}, expected {expected:?}"
    );
    Ok(())
}

#[test]
fn scale() -> Result<()> {
    cell(
        "no request fails while the application and a leaf scale",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.status(SEARCH).never_shows("trouble", || {
                it.scale("leaf-0", 3)?;
                it.scale("app", 3)?;
                journal.wait_for_hosts(3)?;
                it.reader.wait_for(
                    "docker logs --tail 1 demo-leaf-0-3",
                    "...GET /search.json...",
                )?;
                it.scale("leaf-0", 1)?;
                it.scale("app", 1)?;
                check_results(it, &[])
            })?;
            journal.expect_no_failure()
        },
    )
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "no request fails; each gets the old or the new route",
        |it| {
            prepare_with_file(it)?;
            let journal = start(it)?;
            it.edit(ROUTES, "n: 10", "n: 5")?;
            it.run(&format!("docker exec {SEARCH} ctl reload"))?;
            it.recreate("app")?;
            check_results(it, &[best(5, USUAL_HITS)])?;
            journal.expect_no_failure()?;
            it.status(SEARCH).is_ok()
        },
    )
}

#[test]
fn deploy_of_other_columns() -> Result<()> {
    cell(
        "requests fail while the shards' columns differ, with `trouble`",
        |it| {
            prepare_with_file(it)?;
            it.edit(ROUTES, "8000/search.json", "8000/sales.csv")?;
            it.edit(
                ROUTES,
                "{topk: {at: /hits, by: /score, n: 10}}",
                "concat\n  table-header: true",
            )?;
            it.set("0/sales.csv", "id,cents\na,1\n")?;
            it.set("1/sales.csv", "id,cents\nb,2\n")?;
            let journal = start(it)?;

            it.set("1/sales.csv", "cents,id\n2,b\n")?;
            it.status(SEARCH).shows("trouble...columns")?;
            journal.wait_for_failure("HTTP Error 50")?;
            it.set("0/sales.csv", "cents,id\n1,a\n")?;
            journal.wait_for_work()?;
            let results = it.journal.results()?;
            ensure!(
                results.iter().eq(["cents,id 1,a 2,b", "id,cents a,1 b,2"]),
                "{results:?}"
            );
            Ok(())
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "requests fail until the leaf returns, with `trouble`; none is partial",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.replace("demo-leaf-0-1", "demo_default", || {
                journal.wait_for_failure("HTTP Error 50")?;
                it.status(SEARCH).shows("trouble...shard 0")
            })?;
            check_results(it, &[])
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell(
        "a frozen root delays requests; a frozen leaf fails them at the timeout, with a finding",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            it.stall("demo-search-1")?;
            it.status(SEARCH)
                .never_shows("trouble", || check_results(it, &[]))?;
            let failures = journal.failures()?;
            ensure!(
                failures.len() <= 1,
                "only a request in flight may time out: {failures:?}"
            );

            let journal = journal.rest()?;
            it.stall("demo-leaf-0-1")?;
            journal.wait_for_failure("HTTP Error 504")?;
            it.status(SEARCH).shows("shard 0")?;
            check_results(it, &[])
        },
    )
}

#[test]
fn overload() -> Result<()> {
    cell("no request fails, also with ten times the hits", |it| {
        prepare(it)?;
        let journal = start(it)?;
        it.use_all_cpus("demo-app-1")?;
        it.set("0/search.json", &response(scores(0, 10 * USUAL_HITS)))?;
        check_results(it, &[best(10, 10 * USUAL_HITS)])?;
        journal.expect_no_failure()?;
        it.status(SEARCH).is_ok()
    })
}

#[test]
fn full_disk() -> Result<()> {
    inapplicable(
        "images/scatter-gather/README.md",
        "the root writes to no volume",
        writes_no_volume,
    )
}

#[test]
fn new_secret() -> Result<()> {
    cell(
        "requests fail until the file follows, with `trouble` and status 401",
        |it| {
            prepare_with_file(it)?;
            it.edit(
                ROUTES,
                "search.json\"",
                "search.json\", header-files: {authorization: /etc/scatter-gather/key}",
            )?;
            it.reader.save("search/key", "Bearer one\n")?;
            it.set("key", "Bearer one")?;
            let journal = start(it)?;

            it.set("key", "Bearer two")?;
            journal.wait_for_failure("HTTP Error")?;
            it.status(SEARCH).shows("trouble...401")?;
            it.reader.save("search/key", "Bearer two\n")?;
            it.run(&format!("docker exec {SEARCH} ctl reload"))?;
            check_results(it, &[])
        },
    )
}

#[test]
fn restart() -> Result<()> {
    cell(
        "requests fail until the leaves run, with `trouble`; none is partial",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            // A frozen leaf keeps requests in flight.
            it.run("docker kill -s STOP demo-leaf-0-1")?;
            journal.wait_for_failure("HTTP Error 504")?;

            it.reboot(&["demo-app-1", "demo-search-1", "demo-leaf-1-1"], || {
                journal.rest()?.wait_for_failure("HTTP Error 50")?;
                it.status(SEARCH).shows("trouble...shard 0")
            })?;
            check_results(it, &[])?;
            it.status(SEARCH).becomes_ok()
        },
    )
}
