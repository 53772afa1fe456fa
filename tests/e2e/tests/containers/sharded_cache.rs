//! The recipe `sharded-cache` with faults: the application can use its cache and its database while
//! servers are killed and paused.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use e2e::docker::inspect;
use e2e::sharded_cache::{Filled, Read, ShardedCache, Store};
use e2e::wait;
use testing::http;

/// Number of keys that are written and read together. A server that has none of them is not used.
const KEYS: u32 = 300;
/// Longest wait until ambassador-proxy notices that a server has stopped or started.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

const ALL_READ: Read = Read {
    hits: KEYS as u64,
    misses: 0,
    wrong: 0,
    errors: 0,
    error_texts: BTreeMap::new(),
};
const ALL_STORED: Filled = Filled {
    stored: KEYS as u64,
    errors: 0,
    error_texts: BTreeMap::new(),
};

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("sharded-cache");
}

#[test]
fn the_application_works_whatever_breaks() {
    on_a_copy(|recipe| {
        the_application_works(recipe)?;
        a_killed_memcached_is_ejected_and_taken_back(recipe)?;
        a_stalled_redis_costs_only_its_own_keys(recipe)?;
        stops_cleanly(recipe)
    });
}

fn the_application_works(recipe: &ShardedCache) -> Result<()> {
    crate::has_least_privileges(&recipe.compose.container("ambassador-proxy")?)?;
    for store in [Store::Cache, Store::Db] {
        values_come_back_whole(recipe, store)?;
        keys_are_spread(recipe, store)?;
    }
    assert_eq!(http::get(recipe.probe(), "/readyz")?.status, 200);
    let metrics = http::get(recipe.probe(), "/metrics")?.text();
    assert!(metrics.contains("ambassador_proxy_"));
    Ok(())
}

fn a_killed_memcached_is_ejected_and_taken_back(recipe: &ShardedCache) -> Result<()> {
    assert_eq!(recipe.fill(Store::Cache, KEYS)?, ALL_STORED);
    recipe.compose.control("kill", "memcached-1")?;

    // After two errors in a row, the server is no longer used. Requests that were on their way
    // may fail as well.
    let first = recipe.read(Store::Cache, KEYS)?;
    assert!(first.errors <= 10, "errors are bounded: {first:?}");
    assert_eq!(first.wrong, 0);
    all_served(recipe, Store::Cache)?;
    // The statistics may be updated at intervals, as those of nutcracker are.
    wait::until("an ejection in the statistics", NOTICED_WITHIN, || {
        Ok((recipe.ejections(Store::Cache)? > 0).then_some(()))
    })?;
    for survivor in ["memcached-0", "memcached-2"] {
        assert!(
            recipe.items(survivor)? > u64::from(KEYS) / 5,
            "{survivor} should have got keys of the dead server"
        );
    }

    recipe.compose.control("start", "memcached-1")?;
    wait::until("keys on the revived memcached-1", NOTICED_WITHIN, || {
        recipe.fill(Store::Cache, KEYS)?;
        // The query fails until the server listens.
        Ok(recipe.items("memcached-1").ok().filter(|&items| items > 0))
    })?;
    all_served(recipe, Store::Cache)
}

fn a_stalled_redis_costs_only_its_own_keys(recipe: &ShardedCache) -> Result<()> {
    // Each read from the paused server times out, so only a few keys are read.
    const FEW: u32 = 8;
    assert_eq!(recipe.fill(Store::Db, KEYS)?, ALL_STORED);
    recipe.compose.control("pause", "redis-1")?;
    let result = recipe.read(Store::Db, FEW);
    recipe.compose.control("unpause", "redis-1")?;

    let stalled = result?;
    assert_eq!(
        (stalled.wrong, stalled.misses),
        (0, 0),
        "keys must stay with their server: {stalled:?}"
    );
    assert!(stalled.hits > 0, "other servers must reply: {stalled:?}");
    assert!(
        stalled.errors > 0,
        "keys of redis-1 should fail: {stalled:?}"
    );
    wait::until("every key to be read again", NOTICED_WITHIN, || {
        Ok((recipe.read(Store::Db, KEYS)? == ALL_READ).then_some(()))
    })?;
    assert_eq!(recipe.ejections(Store::Db)?, 0);
    Ok(())
}

/// Runs a test on its own copy of the recipe. A failed test panics while the containers are still
/// there, so that their logs are printed.
fn on_a_copy(test: impl FnOnce(&ShardedCache) -> Result<()>) {
    let recipe = ShardedCache::start().unwrap_or_else(|error| panic!("{error:#}"));
    test(&recipe).unwrap_or_else(|error| panic!("{error:#}"));
}

fn values_come_back_whole(recipe: &ShardedCache, store: Store) -> Result<()> {
    let empty = String::new();
    let long = "0123456789abcdef".repeat(4096);
    for (name, value) in [("empty", &empty), ("long", &long)] {
        let path = format!("/{}/{name}", store.pool());
        assert_eq!(http::get(recipe.app(), &path)?.status, 404, "{path} before");
        let stored = http::call(recipe.app(), "PUT", &path, &[], value)?;
        assert_eq!(stored.status, 204, "{path}");
        let response = http::get(recipe.app(), &path)?;
        assert_eq!((response.status, &response.text()), (200, value), "{path}");
    }
    Ok(())
}

fn keys_are_spread(recipe: &ShardedCache, store: Store) -> Result<()> {
    assert_eq!(recipe.fill(store, KEYS)?, ALL_STORED);
    assert_eq!(recipe.read(store, KEYS)?, ALL_READ);
    for server in store.servers() {
        let items = recipe.items(server)?;
        assert!(
            items > u64::from(KEYS) / 6,
            "{server} holds {items} of {KEYS}"
        );
    }
    Ok(())
}

/// Waits until all keys can be written and read without an error.
fn all_served(recipe: &ShardedCache, store: Store) -> Result<()> {
    wait::until("keys without errors", NOTICED_WITHIN, || {
        let all_served =
            recipe.fill(store, KEYS)? == ALL_STORED && recipe.read(store, KEYS)? == ALL_READ;
        Ok(all_served.then_some(()))
    })
}

fn stops_cleanly(recipe: &ShardedCache) -> Result<()> {
    recipe.compose.control("stop", "ambassador-proxy")?;
    let container = recipe.compose.container("ambassador-proxy")?;
    // After ten seconds the Docker engine kills the process, and the exit code is 137.
    assert_eq!(inspect(&container, "{{.State.ExitCode}}")?, "0");
    Ok(())
}
