//! Compares client libraries behind the printed cache pool with their own sharding, while one of three shards fails.
//!
//! Each script in `testdata/memcached` reads an operation and its keys from a line, and prints the result as JSON.
//! The value of the key `K` is `of-K`. Recovery times are printed, and not asserted.

mod pages;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use testing::needs;

use super::Pool;
use crate::support::{Proxy, Server, wait_until};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/testdata/memcached");
const PYTHON: &str = "/usr/bin/python3";
/// How often all keys are read during a fault.
const ROUNDS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sharding {
    Proxy,
    Own,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    KillAndRestart,
    FreezeAndThaw,
    KillAndReplace,
    /// The application also writes to the killed shard, with and without waiting for the replies.
    FailedWrites,
}

/// A running script with one client.
struct Application {
    process: Child,
    wrong_values: usize,
}

struct Outcome {
    wrong_values: usize,
    /// The share of the healthy shards' keys that were read during the fault. `None` if the machine was so busy that a
    /// healthy shard timed out.
    healthy_percent: Option<usize>,
}

// === impl Application ===

impl Application {
    fn start(mut command: Command, pool: &Pool, sharding: Sharding) -> Application {
        match sharding {
            Sharding::Proxy => command.arg(pool.port.to_string()),
            Sharding::Own => command.args(pool.servers.iter().map(|it| it.port.to_string())),
        };
        let process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Application {
            process,
            wrong_values: 0,
        }
    }

    fn call(&mut self, operation: &str, keys: &[String]) -> Value {
        writeln!(
            self.process.stdin.as_mut().unwrap(),
            "{operation} {}",
            keys.join(" ")
        )
        .unwrap();
        let mut line = String::new();
        BufReader::new(self.process.stdout.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"))
    }

    /// Returns the number of correct values.
    fn read(&mut self, operation: &str, keys: &[String]) -> usize {
        let result = self.call(operation, keys);
        let mut hits = 0;
        for (key, value) in result.as_object().into_iter().flatten() {
            if *value == format!("of-{key}") {
                hits += 1;
            } else if value.is_string() {
                self.wrong_values += 1;
            }
        }
        hits
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

// === The comparison ===

fn has(server: &Server, key: &str) -> bool {
    server.client().query_memcache(&format!("get {key}\r\n")) != "END\r\n"
}

fn measure(script: &impl Fn() -> Command, sharding: Sharding, fault: Fault) -> Outcome {
    let mut pool = Pool::new("cache");
    let proxy = (sharding == Sharding::Proxy).then(|| Proxy::start(&pool.config(), &[]));
    let mut application = Application::start(script(), &pool, sharding);
    let keys: Vec<String> = (0..120).map(|it| format!("user{it}")).collect();
    wait_until("all keys are stored", || {
        for key in keys.chunks(1) {
            application.call("set", key);
        }
        application.read("get_multi", &keys) == keys.len()
    });
    let (lost, healthy): (Vec<_>, Vec<_>) = keys
        .iter()
        .cloned()
        .partition(|key| has(&pool.servers[0], key));

    if fault == Fault::FreezeAndThaw {
        pool.servers[0].freeze();
    } else {
        pool.servers[0].kill();
    }
    if fault == Fault::FailedWrites {
        println!(
            "{sharding:?}: a failed write gives {}",
            application.call("set", &lost[..1])
        );
        println!(
            "{sharding:?}: quiet writes give {}",
            application.call("quiet", &lost[..3])
        );
    }
    // After a write, a library may have a lost key on another shard.
    let batch = if fault == Fault::FailedWrites {
        &healthy
    } else {
        &keys
    };
    let mut hits = 0;
    for _ in 0..ROUNDS {
        hits += application.read("get_multi", batch);
        application.read("get", &lost[..1]);
        for key in healthy.chunks(1) {
            hits += application.read("get", key);
        }
    }
    let healthy_percent = 100 * hits / (2 * ROUNDS * healthy.len());

    let repaired_at = repair(&mut pool, fault, &lost);
    if fault == Fault::KillAndReplace {
        if let Some(proxy) = &proxy {
            fs::write(&proxy.file, pool.config()).unwrap();
            assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
        } else {
            let wrong_values = application.wrong_values;
            application = Application::start(script(), &pool, sharding);
            application.wrong_values = wrong_values;
        }
    }
    let has_recovered = testing::wait::came(|| application.read("get_multi", &lost[3..]) > 0);
    let recovery: Option<Duration> = has_recovered.then(|| repaired_at.elapsed());
    let wrong_values = application.wrong_values;
    println!(
        "{fault:?}, {sharding:?}: {wrong_values} wrong, {healthy_percent} % of healthy keys, recovery {recovery:.2?}"
    );

    if sharding == Sharding::Proxy {
        assert!(has_recovered);
        wait_until("the library has cleared the cache", || {
            application.call("clear", &[]);
            !keys
                .iter()
                .any(|key| pool.servers.iter().any(|it| has(it, key)))
        });
    }
    let was_starved = proxy.as_ref().is_some_and(has_starved);
    Outcome {
        wrong_values,
        healthy_percent: (!was_starved).then_some(healthy_percent),
    }
}

/// Whether the machine was so busy that a healthy shard timed out.
fn has_starved(proxy: &Proxy) -> bool {
    ["cache-1", "cache-2"].iter().any(|name| {
        let labels = format!(r#"{{pool="cache",server="{name}"}}"#);
        proxy.metric(&format!("ambassador_proxy_server_timedout_total{labels}")) > 0.0
    })
}

/// Brings the first shard back with its keys. Returns when it began to work.
fn repair(pool: &mut Pool, fault: Fault, keys: &[String]) -> Instant {
    match fault {
        Fault::FreezeAndThaw => pool.servers[0].thaw(),
        Fault::KillAndReplace => pool.servers[0] = Server::memcached(&[]),
        Fault::KillAndRestart | Fault::FailedWrites => pool.servers[0].revive(),
    }
    let repaired_at = Instant::now();
    let mut client = pool.servers[0].client();
    for key in keys {
        let value = format!("of-{key}");
        client.query_memcache(&format!("set {key} 0 0 {}\r\n{value}\r\n", value.len()));
    }
    repaired_at
}

fn compare(script: impl Fn() -> Command + Sync) {
    let script = &script;
    // Libraries wait for up to 30 seconds before they retry a server, so the faults run side by side.
    std::thread::scope(|scope| {
        for fault in [
            Fault::KillAndRestart,
            Fault::FreezeAndThaw,
            Fault::KillAndReplace,
            Fault::FailedWrites,
        ] {
            scope.spawn(move || {
                let proxied = measure(script, Sharding::Proxy, fault);
                let own = measure(script, Sharding::Own, fault);
                assert_eq!(proxied.wrong_values, 0, "{fault:?}");
                if fault != Fault::FailedWrites && proxied.healthy_percent.is_some() {
                    assert!(proxied.healthy_percent >= own.healthy_percent, "{fault:?}");
                }
            });
        }
    });
}

fn python(module: &'static str) -> impl Fn() -> Command {
    needs::package(
        &format!("python3-{module}"),
        Command::new(PYTHON).args(["-c", &format!("import {module}")]),
    );
    move || {
        let mut command = Command::new(PYTHON);
        command
            .arg(Path::new(SCRIPTS).join("application.py"))
            .arg(module);
        command
    }
}

fn php(extension: &'static str) -> impl Fn() -> Command {
    needs::package(
        &format!("php-{extension}"),
        needs::command("php").args(["--ri", extension]),
    );
    move || {
        let mut command = needs::command("php");
        command
            .arg(Path::new(SCRIPTS).join("application.php"))
            .arg(extension);
        command
    }
}

fn ruby() -> impl Fn() -> Command {
    needs::program("ruby");
    let directory = testing::cache_dir().join("dalli");
    needs::package(
        "ruby-dalli",
        Command::new("sh")
            .arg(Path::new(SCRIPTS).join("get-dalli.sh"))
            .arg(&directory),
    );
    move || {
        let mut command = needs::command("ruby");
        command
            .arg("-I")
            .arg(&directory)
            .arg(Path::new(SCRIPTS).join("application.rb"));
        command
    }
}

#[test]
fn dalli() {
    compare(ruby());
}

#[test]
fn pylibmc() {
    compare(python("pylibmc"));
}

#[test]
fn python_memcached() {
    compare(python("memcache"));
}

#[test]
fn php_memcache() {
    compare(php("memcache"));
}

#[test]
fn php_memcached() {
    compare(php("memcached"));
}

#[test]
fn php_does_not_overwrite_a_session_on_a_frozen_shard() {
    let script = php("memcached");
    let pool = Pool::new("sessions");
    let _proxy = Proxy::start(&pool.config(), &[]);
    let visit = |user: &str| {
        Application::start(script(), &pool, Sharding::Proxy).call("session", &[user.to_owned()])
    };
    let owner = testing::wait::until_some("the session is stored", || {
        visit("ada");
        pool.servers.iter().find(|it| has(it, "memc.sess.key.one"))
    });

    owner.freeze();
    assert_ne!(visit("guest"), "ada");
    owner.thaw();
    wait_until("the shard is back", || {
        pool.query("get memc.sess.key.one").starts_with("VALUE")
    });
    assert_eq!(visit("guest"), "ada");
}

#[test]
fn a_short_stall_only_delays_a_php_session() {
    let script = php("memcached");
    let pool = Pool::new("sessions");
    let proxy = Proxy::start(&pool.config(), &[]);
    let visit = |user: &str| {
        Application::start(script(), &pool, Sharding::Proxy).call("session", &[user.to_owned()])
    };
    assert_eq!(visit("ada"), "ada");
    let owner = pool
        .servers
        .iter()
        .position(|it| has(it, "memc.sess.key.one"));
    let owner = owner.unwrap();
    let series = format!(
        r#"ambassador_proxy_server_requests_total{{pool="sessions",server="sessions-{owner}"}}"#
    );
    let previous_requests = proxy.metric(&series);

    pool.servers[owner].freeze();
    std::thread::scope(|scope| {
        let user = scope.spawn(|| visit("guest"));
        wait_until("PHP waits", || proxy.metric(&series) > previous_requests);
        #[expect(clippy::disallowed_methods, reason = "this is the length of the stall")]
        std::thread::sleep(Duration::from_secs(1));
        pool.servers[owner].thaw();
        assert_eq!(user.join().unwrap(), "ada");
    });
}
