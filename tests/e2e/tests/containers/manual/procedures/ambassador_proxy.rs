//! Replaces and removes shards of the guide's pool.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testing::python::{REDIS_APPLICATIONS, programs};
use testing::{Child, wait};

use crate::images::main_container;
use crate::manual::Reader;

const GUIDE: &str = "docs/ambassador-proxy/shards.md";
const CTL: &str = "docker exec demo-proxy /ambassador-proxy ctl";
/// The guide's pool has these keys on different servers.
const COUNTERS: [&str; 3] = ["apple", "banana", "cherry"];
const KEY_COUNT: usize = 200;
const RESTART_ALL: &str = "docker restart $(docker ps -aq --filter name=demo)";

/// The guide's containers.
struct Pool {
    reader: Reader,
    /// The password of the servers. Empty if they have none.
    password: &'static str,
}

impl Pool {
    /// Starts the guide after replacing texts in its commands.
    fn start(password: &'static str, edits: &[(&str, &str)]) -> Result<Self> {
        let reader = Reader::new()?;
        let mut commands = reader.commands_with(GUIDE, "mkdir proxy")?;
        for (old, new) in edits {
            ensure!(commands.contains(old), "the guide lacks {old}");
            commands = commands.replace(old, new);
        }
        reader.run(&commands)?;
        Ok(Self { reader, password })
    }

    /// A command that passes its input or its arguments to the proxy. The old shard can be stopped, so the client has
    /// its own container.
    fn client(&self) -> String {
        let login = match self.password {
            "" => String::new(),
            password => format!("-e REDISCLI_AUTH={password}"),
        };
        format!("docker run --rm -i {login} --network demo redis:7.2 redis-cli -h demo-proxy")
    }

    fn write_keys(&self, value: &str) -> Result<()> {
        let commands = format!(
            "seq {KEY_COUNT} | sed 's/.*/SET key& {value}/' | {} | grep -c OK",
            self.client()
        );
        self.reader.wait_for(&commands, &KEY_COUNT.to_string())
    }

    fn count_keys(&self, value: &str) -> String {
        format!(
            "seq {KEY_COUNT} | sed 's/^/GET key/' | {} | grep -cx {value}",
            self.client()
        )
    }

    fn check_keys(&self, value: &str) -> Result<()> {
        self.reader
            .wait_for(&self.count_keys(value), &KEY_COUNT.to_string())
    }

    /// The printed script for these servers.
    fn script(&self, old: &str, new: &str, password: &str) -> Result<String> {
        let script = self.reader.commands_with(GUIDE, "REPLICAOF NO ONE")?;
        let script = script.replace("old=demo-b new=demo-d", &format!("old={old} new={new}"));
        Ok(match password {
            "" => script,
            password => format!("export REDISCLI_AUTH={password}\n{script}"),
        })
    }

    /// Runs `meanwhile` while redis-py increments [`COUNTERS`]. Returns how many increments were confirmed.
    fn count(&self, meanwhile: impl FnOnce() -> Result<()>) -> Result<BTreeMap<String, String>> {
        let address = self.reader.run(
            "docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' demo-proxy",
        )?;
        let programs = programs(REDIS_APPLICATIONS).context("redis-py is needed")?;
        let mut command = Command::new(programs.join("python"));
        command
            .arg(e2e::root().join("images/ambassador-proxy/tests/it/testdata/counters.py"))
            .arg(format!(
                "redis://:{}@{}:6379",
                self.password,
                address.trim()
            ))
            .args(COUNTERS);
        let mut application = Child::start(command);
        wait::until("all clients count", || {
            application.log().iter().any(|line| line == "counting")
        });

        meanwhile()?;
        application.write_line("stop");
        ensure!(application.end().success(), "{:#?}", application.log());
        let log = application.log();
        let counts = log
            .iter()
            .filter_map(|line| line.strip_suffix(" confirmed")?.split_once(": "));
        Ok(counts
            .map(|(key, count)| (key.to_owned(), count.to_owned()))
            .collect())
    }

    /// Replaces `demo-b` and then its successor under load. Then all containers restart, also the old servers.
    fn check_two_replacements(&self) -> Result<()> {
        self.write_keys("before")?;
        let counts = self.count(|| {
            for (old, new) in [("demo-b", "demo-d"), ("demo-d", "demo-e")] {
                self.reader.run(&self.script(old, new, self.password)?)?;
                self.check_keys("before")?;
            }
            Ok(())
        })?;
        ensure!(counts.len() == COUNTERS.len(), "{counts:?}");
        self.write_keys("after")?;

        self.reader.run(RESTART_ALL)?;
        self.check_keys("after")?;
        for (key, count) in &counts {
            self.reader
                .wait_for(&format!("{} GET {key}", self.client()), count)?;
        }
        self.write_keys("restarted")?;
        self.check_keys("restarted")
    }
}

#[test]
fn a_replaced_redis_shard_keeps_its_data_and_stays_the_primary() -> Result<()> {
    Pool::start("", &[])?.check_two_replacements()
}

#[test]
fn a_server_with_a_password_is_replaced_behind_a_passthrough_pool() -> Result<()> {
    let pool = Pool::start(
        "open-sesame",
        &[
            ("    - demo-a:6379:1 first\n", ""),
            ("  hash: murmur\n", "  passthrough: true\n"),
            ("redis:7.2", "redis:7.2 --requirepass open-sesame"),
        ],
    )?;
    pool.write_keys("before")?;

    for (old, password) in [
        ("demo-b", ""),
        ("demo-b", "wrong"),
        ("demo-a", "open-sesame"),
    ] {
        let result = pool.reader.run(&pool.script(old, "demo-d", password)?);
        ensure!(result.is_err(), "{old} was replaced with {password:?}");
    }
    let log = pool.reader.run("docker logs demo-proxy")?;
    ensure!(!log.contains("pause"), "{log}");
    pool.check_two_replacements()
}

#[test]
fn removing_its_line_undoes_an_added_redis_shard() -> Result<()> {
    let pool = Pool::start("", &[])?;
    pool.write_keys("before")?;
    pool.reader
        .run(&pool.reader.commands_with(GUIDE, "demo-c:6379")?)?;
    let unmoved: usize = pool
        .reader
        .run(&pool.count_keys("before"))?
        .trim()
        .parse()?;
    ensure!(unmoved < KEY_COUNT, "no key has moved");
    pool.write_keys("meanwhile")?;

    pool.reader.run(&format!(
        "sed -i /demo-c/d proxy/nutcracker.yml; {CTL} reload"
    ))?;
    for commands in [":", RESTART_ALL] {
        pool.reader.run(commands)?;
        for (value, count) in [("meanwhile", unmoved), ("before", KEY_COUNT - unmoved)] {
            pool.reader
                .wait_for(&pool.count_keys(value), &count.to_string())?;
        }
    }
    Ok(())
}

/// The steps of "Remove a memcached shard". A restart of memcached would empty it, so only the proxy restarts.
#[test]
fn removing_a_memcached_shard_revives_no_value() -> Result<()> {
    let image = main_container("MEMCACHED_IMAGE", "memcached:1.6");
    let pool = Pool::start(
        "",
        &[
            ("  redis: true\n", ""),
            (":6379", ":11211"),
            ("redis:7.2", &format!("{image} memcached")),
        ],
    )?;
    let python = |server: &str, expression: &str| {
        format!(
            "docker run --rm --network demo --entrypoint python3 my-app -c \"import memcache
cache = memcache.Client(['{server}'])
keys = ['key%d' % number for number in range({KEY_COUNT})]
print({expression})\""
        )
    };
    let reader = &pool.reader;
    let set_all = |value: &str| {
        let expression = format!("sum(cache.set(key, '{value}') for key in keys)");
        reader.wait_for(&python("demo-proxy", &expression), &KEY_COUNT.to_string())
    };
    let values = python("demo-proxy", "sorted(set(cache.get_multi(keys).values()))");

    set_all("old")?;
    reader.run(&format!(
        "docker run -d --name demo-c --network demo {image} memcached
         echo '    - demo-c:11211:1 third' >> proxy/nutcracker.yml; {CTL} reload"
    ))?;
    set_all("new")?;

    reader.run(&format!(
        "{CTL} pause --for 10m; sed -i /demo-c/d proxy/nutcracker.yml; {CTL} reload"
    ))?;
    for server in ["demo-a", "demo-b"] {
        reader.run(&python(server, "cache.flush_all()"))?;
    }
    reader.run(&format!("{CTL} resume"))?;
    ensure!(reader.run(&values)? == "[]\n", "a value was revived");

    set_all("newest")?;
    reader.run("docker restart demo-proxy")?;
    reader.wait_for(&values, "['newest']")
}
