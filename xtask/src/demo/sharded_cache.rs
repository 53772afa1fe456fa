//! The demo of the recipe `sharded-cache`: an application writes and reads keys, while a memcached
//! server is killed and a Redis server is paused.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::sharded_cache::{ShardedCache, Store};
use e2e::wait;

use super::{Args, hint, show, step};

/// Number of keys that are written and read together.
const KEYS: u32 = 300;
/// Number of keys that are read while a server is paused. Each read from that server times out.
const FEW_KEYS: u32 = 8;
/// Longest wait until ambassador-proxy notices that a server has stopped or started.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start an application with ambassador-proxy, three memcached and three Redis servers.");
    println!("Waiting until the containers of compose/sharded-cache.yml are healthy …");
    let recipe = ShardedCache::start()?;
    show(
        &recipe.compose,
        args.keep,
        || steps(&recipe),
        || Ok(addresses(&recipe)),
    )
}

fn addresses(recipe: &ShardedCache) -> Vec<(&'static str, String)> {
    vec![
        ("application", format!("{}/", recipe.app())),
        ("metrics", format!("{}/metrics", recipe.probe())),
        ("statistics", format!("{}/stats", recipe.stats_address())),
    ]
}

fn steps(recipe: &ShardedCache) -> Result<()> {
    write_keys(recipe)?;
    kill_memcached(recipe)?;
    start_memcached(recipe)?;
    pause_redis(recipe)
}

fn write_keys(recipe: &ShardedCache) -> Result<()> {
    step(
        "Write keys. The application sees one memcached and one Redis; each is sharded over three servers.",
    );
    for store in [Store::Cache, Store::Db] {
        let filled = recipe.fill(store, KEYS)?;
        let product = match store {
            Store::Cache => "memcached",
            Store::Db => "Redis",
        };
        println!("{product}: {} of {KEYS} keys written", filled.stored);
        print_errors(&filled.error_texts);
        ensure!(
            filled.errors == 0,
            "{product} refused keys, although no server was stopped"
        );
        print_keys_per_server(recipe, store);
    }
    hint(&format!(
        "curl -X POST 'http://{}/fill/cache?count={KEYS}'",
        recipe.app()
    ));
    Ok(())
}

fn kill_memcached(recipe: &ShardedCache) -> Result<()> {
    step(
        "Kill memcached-1. After a few errors the proxy ejects it: the other servers get its keys.",
    );
    recipe.compose.control("kill", "memcached-1")?;
    hint(&format!("{} kill memcached-1", recipe.compose.hint()?));

    let mut attempt = 0;
    wait::until("reading without errors", NOTICED_WITHIN, || {
        attempt += 1;
        let read = recipe.read(Store::Cache, KEYS)?;
        println!(
            "Reading {KEYS} keys, attempt {attempt}: {} hits, {} misses, {} errors; \
             ejected servers: {}",
            read.hits,
            read.misses,
            read.errors,
            recipe.ejections(Store::Cache)?
        );
        print_errors(&read.error_texts);
        Ok((read.errors == 0).then_some(()))
    })?;

    println!("The misses are the keys of the dead server. The application writes them again:");
    let refilled = recipe.fill(Store::Cache, KEYS)?;
    println!(
        "{} keys written, {} errors",
        refilled.stored, refilled.errors
    );
    print_keys_per_server(recipe, Store::Cache);
    hint(&format!("curl http://{}/stats", recipe.stats_address()));
    Ok(())
}

fn start_memcached(recipe: &ShardedCache) -> Result<()> {
    step(
        "Start memcached-1 again. The server is empty and gets its keys when the application writes \
         them.",
    );
    recipe.compose.control("start", "memcached-1")?;
    hint(&format!("{} start memcached-1", recipe.compose.hint()?));

    let mut errors = 0;
    wait::until("keys on memcached-1", NOTICED_WITHIN, || {
        errors += recipe.fill(Store::Cache, KEYS)?.errors;
        // The query fails until the server listens.
        Ok(recipe.items("memcached-1").ok().filter(|&items| items > 0))
    })?;
    // The proxy may have started to use the server while the keys were being written.
    errors += recipe.fill(Store::Cache, KEYS)?.errors;
    println!("All keys are written again. There were {errors} errors in the meantime.");
    print_keys_per_server(recipe, Store::Cache);
    println!("The other two servers still have copies of its keys, which the proxy does not read.");
    Ok(())
}

fn pause_redis(recipe: &ShardedCache) -> Result<()> {
    step(
        "Pause redis-1. A database must not lose keys, so they stay on this server, and reading them \
         fails until the pause ends.",
    );
    recipe.compose.control("pause", "redis-1")?;
    hint(&format!("{} pause redis-1", recipe.compose.hint()?));
    let result = recipe.read(Store::Db, FEW_KEYS);
    recipe.compose.control("unpause", "redis-1")?;

    let read = result?;
    println!(
        "Reading {FEW_KEYS} keys: {} hits on the other two servers, {} errors, {} misses",
        read.hits, read.errors, read.misses
    );
    print_errors(&read.error_texts);

    println!("Resuming redis-1 …");
    let read = wait::until("reading without errors", NOTICED_WITHIN, || {
        let read = recipe.read(Store::Db, KEYS)?;
        Ok((read.errors == 0).then_some(read))
    })?;
    println!(
        "Reading {KEYS} keys: {} hits, {} errors. No key is lost.",
        read.hits, read.errors
    );
    Ok(())
}

/// Prints the number of keys of each server, with a bar.
fn print_keys_per_server(recipe: &ShardedCache, store: Store) {
    for server in store.servers() {
        match recipe.items(server) {
            Ok(items) => {
                let bar = "#".repeat(usize::try_from(items / 5).unwrap_or(0).min(80));
                println!("  {server:<12}{items:>4}  {bar}");
            }
            Err(_) => println!("  {server:<12}   -  not running"),
        }
    }
}

/// Prints the error messages that the application got, and how often.
fn print_errors(texts: &BTreeMap<String, u64>) {
    for (text, times) in texts {
        println!("  {times} times: {text}");
    }
}
