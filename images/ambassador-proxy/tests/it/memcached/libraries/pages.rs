//! Counts failed pages and stale values for each row of the manual's table, beside the library's own sharding.
//!
//! A page reads three keys, and writes each one that it has missed. One of the three is on the failed shard.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use testing::python::{MEMCACHED_APPLICATIONS, programs};

use super::{Application, SCRIPTS, Sharding, has, has_starved, php, python, ruby};
use crate::memcached::{PAGE, Pool};
use crate::support::{Proxy, wait_until};

const PAGES: usize = 30;
/// How many keys of the failed shard get a new value during the fault.
const UPDATES: usize = 10;
/// A frozen shard thaws after this time, because some libraries wait for it without a limit.
const STALL: Duration = Duration::from_secs(5);
/// How often a measurement is tried on a machine that is so busy that healthy shards time out.
const ATTEMPTS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Killed,
    Frozen,
}

/// A pool that the table can name.
#[derive(Clone, Copy, Debug, PartialEq)]
enum PoolKind {
    Cache,
    Remapping,
}

#[derive(Debug, Default)]
struct Outcome {
    /// Pages that raised an exception.
    failed_pages: usize,
    /// Misses for the keys of the healthy shards.
    healthy_misses: usize,
    /// Updated keys that have their old value when the shard is back.
    stale: usize,
    /// The stale values whose update the library had confirmed.
    stale_after_confirmation: usize,
}

// === impl PoolKind ===

impl PoolKind {
    fn config(self, pool: &Pool) -> String {
        let config = pool.config();
        if self == PoolKind::Cache {
            return config;
        }
        let (_, section) = PAGE.split_once("### A remapping pool").unwrap();
        let keys = section.split("```").nth(1).unwrap();
        config.replace(
            "  eject_mode: fail_fast\n",
            keys.trim_start_matches("yaml\n"),
        )
    }
}

// === The comparison ===

/// Renders all pages. The keys of the failed shard repeat, as they do in a real application.
fn render_pages(application: &mut Application, lost: &[String], healthy: &[String]) -> Outcome {
    let mut outcome = Outcome::default();
    for (lost_key, healthy_keys) in lost.iter().cycle().zip(healthy.chunks(2)).take(PAGES) {
        let keys = [&healthy_keys[0], lost_key, &healthy_keys[1]].map(String::clone);
        match application.call("page", &keys).as_array() {
            Some(misses) => {
                outcome.healthy_misses += misses.iter().filter(|it| *it != lost_key).count();
            }
            None => outcome.failed_pages += 1,
        }
    }
    outcome
}

/// Without a `kind`, the library shards by itself. Returns `None` if a healthy shard has timed out.
fn measure(script: &impl Fn() -> Command, kind: Option<PoolKind>, fault: Fault) -> Option<Outcome> {
    let mut pool = Pool::new("cache");
    let proxy = kind.map(|kind| Proxy::start(&kind.config(&pool), &[]));
    let sharding = kind.map_or(Sharding::Own, |_| Sharding::Proxy);
    let mut application = Application::start(script(), &pool, sharding);
    let keys: Vec<String> = (0..200).map(|it| format!("user{it}")).collect();
    wait_until("all keys are stored", || {
        let misses = application.call("page", &keys);
        misses.as_array().is_some_and(Vec::is_empty)
    });
    let (lost, healthy): (Vec<_>, Vec<_>) =
        keys.into_iter().partition(|key| has(&pool.servers[0], key));
    let (updated, read) = lost.split_at(UPDATES);

    match fault {
        Fault::Killed => pool.servers[0].kill(),
        Fault::Frozen => pool.servers[0].freeze(),
    }
    let mut confirmations = Vec::new();
    let mut outcome = std::thread::scope(|scope| {
        let (_working, finished) = mpsc::channel::<()>();
        if fault == Fault::Frozen {
            let server = &pool.servers[0];
            scope.spawn(move || {
                let _ = finished.recv_timeout(STALL);
                server.thaw();
            });
        }
        let outcome = render_pages(&mut application, &read[..UPDATES], &healthy);
        for key in updated.chunks(1) {
            confirmations.push(application.call("update", key) == true);
        }
        outcome
    });
    if fault == Fault::Killed {
        pool.servers[0].revive();
    }

    if let Some(proxy) = &proxy {
        let series = r#"ambassador_proxy_server_live{pool="cache",server="cache-0"}"#;
        wait_until("the shard is back", || proxy.metric(series) == 1.0);
    }
    // A new process does not remember that the shard has failed.
    let mut reader = Application::start(script(), &pool, sharding);
    for (key, was_confirmed) in updated.chunks(1).zip(confirmations) {
        if reader.read("get", key) > 0 {
            outcome.stale += 1;
            outcome.stale_after_confirmation += usize::from(was_confirmed);
        }
    }
    (!proxy.as_ref().is_some_and(has_starved)).then_some(outcome)
}

/// The pool in the table's row for `library`. The script must use the row's settings.
fn printed_pool(library: &str, script: &Command) -> PoolKind {
    let start = format!("| {library} ");
    let row = PAGE.lines().find(|line| line.starts_with(&start)).unwrap();
    let cells: Vec<&str> = row.split('|').map(str::trim).collect();

    let mut files = script.get_args().map(Path::new);
    let source = fs::read_to_string(files.find(|it| it.starts_with(SCRIPTS)).unwrap()).unwrap();
    for setting in cells[2].split('`').skip(1).step_by(2) {
        assert!(source.contains(setting), "the script lacks {setting}");
    }
    match cells[3] {
        "Cache" => PoolKind::Cache,
        "Remapping" => PoolKind::Remapping,
        other => panic!("unknown pool {other}"),
    }
}

fn compare(library: &str, script: impl Fn() -> Command) {
    let kind = printed_pool(library, &script());
    for fault in [Fault::Killed, Fault::Frozen] {
        let own = measure(&script, None, fault).unwrap();
        let proxied = (0..ATTEMPTS).find_map(|_| measure(&script, Some(kind), fault));
        let proxied = proxied.expect("healthy shards keep timing out");
        println!("{library}, {fault:?}, own sharding: {own:?}");
        println!("{library}, {fault:?}, {kind:?} pool: {proxied:?}");

        assert!(proxied.failed_pages <= own.failed_pages);
        assert!(proxied.healthy_misses <= own.healthy_misses);
        if kind == PoolKind::Cache {
            assert_eq!(proxied.stale_after_confirmation, 0);
        }
    }
}

/// Compares a library that is installed with pip.
fn compare_from_pip(library: &str, module: &str) {
    let Some(programs) = programs(MEMCACHED_APPLICATIONS) else {
        return;
    };
    compare(library, || {
        let mut command = Command::new(programs.join("python"));
        command
            .arg(Path::new(SCRIPTS).join("application.py"))
            .arg(module);
        command
    });
}

#[test]
fn django() {
    compare_from_pip("Django", "django");
}

#[test]
fn pymemcache() {
    compare_from_pip("pymemcache", "pymemcache");
}

#[test]
fn dalli() {
    compare("Dalli", ruby());
}

#[test]
fn pylibmc() {
    compare("pylibmc", python("pylibmc"));
}

#[test]
fn python_memcached() {
    compare("python-memcached", python("memcache"));
}

#[test]
fn php_memcache() {
    compare("PHP's `memcache`", php("memcache"));
}

#[test]
fn php_memcached() {
    compare("PHP's `memcached`", php("memcached"));
}
