//! The recipe `scatter-gather` with faults: a search finds everything, or says what is missing.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::docker;
use e2e::scatter_gather::ScatterGather;
use testing::http;

/// Number of clients that send a request at the same time.
const CLIENTS: usize = 500;
/// How long a client waits for its response. Routes of the recipe have a timeout of 5 seconds.
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("scatter-gather");
}

#[test]
fn a_search_finds_all_or_says_what_is_missing() {
    let recipe = ScatterGather::start().unwrap_or_else(|error| panic!("{error:#}"));
    break_and_check(&recipe).unwrap_or_else(|error| panic!("{error:#}"));
}

fn break_and_check(recipe: &ScatterGather) -> Result<()> {
    crate::has_least_privileges(&recipe.compose.container("scatter-gather")?)?;
    let total = recipe.total("import")?;
    assert_eq!(total, recipe.total_without_shards("import")?);

    // One copy of a shard is enough.
    recipe.compose.control("kill", "leaf-2")?;
    assert_eq!(recipe.total("import")?, total);

    recipe.compose.control("kill", "leaf-3")?;
    // The request ends when a required shard fails, which may be before the other one has responded.
    let coverage = recipe.coverage("/search", 502)?;
    let has_responded = coverage.starts_with("total=2, ok=1") && coverage.contains("skipped=0");
    let is_skipped = coverage.starts_with("total=2, ok=0") && coverage.contains("skipped=1");
    assert!(has_responded || is_skipped, "/search: {coverage}");
    for route in ["/half", "/first"] {
        let coverage = recipe.coverage(route, 200)?;
        assert!(coverage.starts_with("total=2, ok=1"), "{route}: {coverage}");
    }
    let missing = recipe.missing_shard()?;
    assert!(missing.contains("shard 1 of the route /"), "{missing}");

    recipe.compose.control("start", "leaf-3")?;
    assert_eq!(recipe.total("import")?, total);
    send_many_requests(recipe)
}

/// The memory of the container is enough for 500 clients.
fn send_many_requests(recipe: &ScatterGather) -> Result<()> {
    let total = recipe.total("import")?;
    let container = recipe.compose.container("scatter-gather")?;
    let state = "{{.State.StartedAt}} {{.State.OOMKilled}}";
    let state_before = docker::inspect(&container, state)?;

    let root = recipe.compose.address("scatter-gather", 8080)?;
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        clients.push(thread::spawn(move || {
            let stream = http::connect(root, RESPONSE_WITHIN)?;
            http::exchange(stream, &http::request("GET", "/half?q=import", &[], ""))
        }));
    }
    let mut succeeded = 0;
    for client in clients {
        let reply = client
            .join()
            .expect("a client panicked")
            .context("a client got no response")?;
        // The leaves of the recipe are slow, so most requests are refused or run into the timeout.
        let is_expected = [200, 429, 502, 504].contains(&reply.status);
        ensure!(is_expected, "status {}: {}", reply.status, reply.text());
        succeeded += usize::from(reply.status == 200);
    }

    assert!(succeeded > 0, "all requests have failed");
    assert_eq!(docker::inspect(&container, state)?, state_before);
    assert_eq!(recipe.total("import")?, total);
    Ok(())
}
