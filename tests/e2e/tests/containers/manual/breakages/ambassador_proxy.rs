//! The README's proxy between redis-py and two Redis servers. The reference is the content of the servers.

use std::collections::HashSet;

use anyhow::{Context, Result, ensure};

use super::PROXY_FILE;
use super::deployment::{Deployment, cell};
use super::journal::Journal;
use super::retry::eventually;
use crate::images::main_container;

const PROXY: &str = "demo-proxy-1 /ambassador-proxy";
const POOLS: &str = "proxy/nutcracker.yml";
const SERVERS: [&str; 2] = ["redis-0", "redis-1"];

fn prepare(it: &Deployment) -> Result<()> {
    it.reader.prepare_readme("ambassador-proxy")?;
    it.limit("proxy", "ambassador-proxy")?;
    for server in SERVERS {
        it.configure(
            server,
            "command: redis-server --protected-mode no --appendonly yes --appendfsync no",
        )?;
    }
    it.client("app", "carts.py")
}

/// Moves the README's proxy from its arguments to the equivalent file.
fn prepare_with_file(it: &Deployment) -> Result<()> {
    prepare(it)?;
    it.run(PROXY_FILE)?;
    it.edit(
        "compose.yml",
        "command: redis://redis-0 redis://redis-1",
        "volumes: ['./proxy:/etc/ambassador-proxy:ro']",
    )
}

/// Returns the journal from the end of the start.
fn start(it: &Deployment) -> Result<Journal> {
    it.run("docker compose up -d proxy")?;
    it.status(PROXY).becomes_ok()?;
    it.run("docker compose up -d")?;
    it.journal.wait_for_work()?;
    it.journal.rest()
}

fn on_servers(it: &Deployment, arguments: &str) -> Result<String> {
    it.output(&format!("for i in 0 1; do docker exec demo-redis-$i-1 redis-cli -e --no-auth-warning {arguments}; done"))
}

/// The application must work, and the servers must have executed each acknowledged write once.
fn check_writes(it: &Deployment, login: &str) -> Result<()> {
    const DUMP: &str = "local all = {} for _, key in ipairs(redis.call('keys', '*')) do
        for _, field in ipairs(redis.call('hkeys', key)) do table.insert(all, field .. ' ' .. redis.call('hget', key, field)) end
        end return all";
    it.journal.wait_for_work()?;
    let acknowledged = it.journal.results()?;
    let stored = on_servers(it, &format!("{login} eval \"{DUMP}\" 0"))?;
    for write in acknowledged {
        let count = stored.lines().filter(|line| *line == write).count();
        ensure!(count == 1, "the servers have `{write}` {count} times");
    }
    it.status(PROXY).clears("keeps failing")
}

fn check_unharmed(it: &Deployment, journal: &Journal) -> Result<()> {
    check_writes(it, "")?;
    journal.expect_no_failure()?;
    it.status(PROXY).is_ok()
}

fn check_only_first_shard_failed(it: &Deployment, journal: &Journal) -> Result<()> {
    check_writes(it, "")?;
    let keys = it.output("docker exec demo-redis-0-1 redis-cli keys '*'")?;
    let keys: HashSet<&str> = keys.lines().collect();
    for failure in journal.failures()? {
        let key = failure.detail.split(' ').next().unwrap_or_default();
        ensure!(
            keys.contains(key),
            "a healthy shard's key failed: {failure:?}"
        );
    }
    Ok(())
}

#[test]
fn scale() -> Result<()> {
    cell("no request fails", |it| {
        prepare(it)?;
        let journal = start(it)?;
        it.scale("app", 3)?;
        journal.wait_for_hosts(3)?;
        it.status(PROXY).is_ok()?;
        it.scale("app", 1)?;
        check_unharmed(it, &journal)
    })
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "no request fails; `resume` mentions an expired pause",
        |it| {
            prepare_with_file(it)?;
            let journal = start(it)?;
            it.recreate("app")?;
            journal.wait_for_work()?;

            it.run(&format!("docker exec {PROXY} ctl pause --for 2s"))?;
            it.edit(
                POOLS,
                "  redis: true\n",
                "  redis: true\n  server_connections: 2\n",
            )?;
            it.run(&format!("docker exec {PROXY} ctl reload"))?;
            check_unharmed(it, &journal)?;
            it.run(&format!(
                "docker exec {PROXY} ctl resume 2>&1 | grep expired"
            ))
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "only the dead shard's keys fail, with `trouble`; new addresses and names work",
        |it| {
            prepare_with_file(it)?;
            let journal = start(it)?;
            it.replace("demo-redis-0-1", "demo_default", || {
                journal.wait_for_failure("")?;
                it.status(PROXY).shows("trouble: servers: 1 of 2...redis-0")
            })?;
            check_only_first_shard_failed(it, &journal)?;

            // One of the two shards has more than half of the keys. Its new name gets the IP address of the old one.
            for server in SERVERS {
                it.run(&format!(
                "docker kill demo-{server}-1; docker network disconnect demo_default demo-{server}-1
                 docker network connect --alias new-{server} demo_default demo-{server}-1; docker start demo-{server}-1"
            ))?;
                it.reader.wait_for(
                    &format!("docker exec demo-{server}-1 redis-cli ping"),
                    "PONG",
                )?;
                // The old address stays as the server's name, so no key moves.
                let renamed = format!("new-{server}:6379:1 {server}:6379");
                it.edit(POOLS, &format!("{server}:6379:1"), &renamed)?;
                it.run(&format!("docker exec {PROXY} ctl reload"))?;
                check_writes(it, "")?;
            }
            Ok(())
        },
    )
}

#[test]
fn replace_memcached() -> Result<()> {
    cell(
        "reads keep the healthy shard's values, with `trouble`",
        |it| {
            prepare_with_file(it)?;
            let page = it.reader.read("docs/ambassador-proxy/memcached.md")?;
            let pool = page.split("```").find_map(|it| it.strip_prefix("yaml\n"));
            it.reader.save(POOLS, pool.context("a pool for a cache")?)?;
            it.run(&format!(
                "sed -i 's/127.0.0.1/0.0.0.0/; s/- cache-/- redis-/; /cache-2/d' {POOLS}"
            ))?;
            let image = main_container("MEMCACHED_IMAGE", "memcached:1.6");
            for server in SERVERS {
                it.configure(server, &format!("image: '{image}', command: memcached"))?;
            }
            it.client("app", "pages.py")?;
            it.set("refill", "yes")?;
            let journal = start(it)?;
            it.set("refill", "")?;
            // The journal must have reads of all 16 keys before the server dies.
            journal.wait_for_work()?;
            let healthy = it.output(r#"docker exec demo-app-1 python3 -c "import memcache; print(memcache.Client(['redis-1']).get_stats()[0][1]['curr_items'])""#)?;

            it.replace("demo-redis-0-1", "demo_default", || {
                journal.wait_for_work()?;
                let found = journal.results()?;
                ensure!(
                    found == ["16".to_owned(), healthy].into(),
                    "reads found {found:?} keys"
                );
                it.status(PROXY).shows("trouble: servers: 1 of 2...cache-0")
            })?;
            it.status(PROXY).clears("ejected")?;
            it.set("refill", "yes")?;
            eventually(|| {
                ensure!(journal.wait_for_work()?.detail == "16", "keys are missing");
                Ok(())
            })?;
            journal.expect_no_failure()
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell(
        "requests wait; those for a shard that stays frozen time out, with a finding",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            for container in ["demo-proxy-1", "demo-redis-0-1"] {
                it.stall(container)?;
                check_unharmed(it, &journal)?;
            }

            it.run("docker pause demo-redis-0-1")?;
            journal.wait_for_failure("timed out")?;
            it.status(PROXY).shows("redis-0...timed out")?;
            it.run("docker unpause demo-redis-0-1")?;
            check_only_first_shard_failed(it, &journal)
        },
    )
}

#[test]
fn stall_with_passthrough() -> Result<()> {
    cell(
        "requests wait; a server that stays frozen is `trouble`",
        |it| {
            prepare_with_file(it)?;
            let pool = "db: {listen: '0.0.0.0:6379', redis: true, passthrough: true, timeout: 2s, servers: ['redis-0:6379:1']}";
            it.reader.save(POOLS, pool)?;
            let journal = start(it)?;
            it.stall("demo-redis-0-1")?;
            check_unharmed(it, &journal)?;

            it.run("docker pause demo-redis-0-1")?;
            it.status(PROXY).shows("trouble: servers...timed out")?;
            it.run("docker unpause demo-redis-0-1")?;
            check_writes(it, "")
        },
    )
}

#[test]
fn overload() -> Result<()> {
    cell("no request fails, with values of 100 kB and 1 MB", |it| {
        prepare(it)?;
        it.set("size", "50000")?;
        let journal = start(it)?;
        it.use_all_cpus("demo-app-1")?;
        it.set("size", "500000")?;
        check_unharmed(it, &journal)
    })
}

#[test]
fn full_disk() -> Result<()> {
    cell(
        "only the full server's writes fail, and the status has its error",
        |it| {
            prepare(it)?;
            it.small_volume("data", "8m")?;
            it.configure("redis-0", "volumes: ['data:/data']")?;
            let journal = start(it)?;
            it.fill("demo", "data", || {
                journal.wait_for_failure("MISCONF")?;
                it.status(PROXY).shows("trouble...redis-0...MISCONF")
            })?;
            check_only_first_shard_failed(it, &journal)
        },
    )
}

#[test]
fn restart() -> Result<()> {
    cell(
        "requests fail until the servers run, with `trouble`; keys stay on their shards",
        |it| {
            prepare(it)?;
            let journal = start(it)?;
            let shards = || on_servers(it, "keys '*' | sort");
            let old_shards = shards()?;

            on_servers(it, "client pause 60000 write")?;
            eventually(|| {
                let clients = on_servers(it, "info clients")?;
                ensure!(
                    clients.contains("blocked_clients:1"),
                    "no write is in flight"
                );
                Ok(())
            })?;
            it.reboot(&["demo-app-1", "demo-proxy-1"], || {
                journal.rest()?.wait_for_failure("")?;
                it.status(PROXY).shows("trouble: servers: 2 of 2")
            })?;
            check_writes(it, "")?;
            ensure!(shards()? == old_shards, "keys have moved to another shard");
            it.status(PROXY).becomes_ok()
        },
    )
}

#[test]
fn new_secret() -> Result<()> {
    cell(
        "file first: no request fails, with a warning; servers first: `trouble` until the file follows",
        |it| {
            prepare_with_file(it)?;
            for server in SERVERS {
                it.configure(server, "command: redis-server --requirepass one")?;
            }
            it.reader.save("proxy/password", "one\n")?;
            it.edit(
                POOLS,
                "  redis: true\n",
                "  redis: true\n  server_password_file: password\n  open_to_network: true\n",
            )?;
            let journal = start(it)?;

            // Only a new connection authenticates. The application is idle, so closing the old ones fails no request.
            it.pause_clients()?;
            it.reader.save("proxy/password", "two\n")?;
            it.run(&format!("docker exec {PROXY} ctl reload"))?;
            on_servers(it, "-a one client kill type normal")?;
            it.resume_clients()?;
            journal.wait_for_work()?;
            it.status(PROXY)
                .shows("warning: password...earlier password")?;
            on_servers(it, "-a one config set requirepass two")?;
            it.status(PROXY).clears("earlier password")?;
            journal.expect_no_failure()?;

            on_servers(it, "-a two config set requirepass three")?;
            on_servers(it, "-a three client kill type normal")?;
            journal.wait_for_failure("password")?;
            it.status(PROXY).shows("trouble...authentication failed")?;
            it.reader.save("proxy/password", "three\n")?;
            check_writes(it, "-a three")?;
            it.status(PROXY).clears("authentication failed")
        },
    )
}
