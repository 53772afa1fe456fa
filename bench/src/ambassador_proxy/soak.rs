//! The soak test: full load while servers are killed, paused and restarted at random.
//!
//! The test passes if every request got its own reply, no connection was closed, and the memory of the
//! proxy stopped growing.
//! At the end, the proxy also records a thousand CPU profiles under the same load.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use testing::cache::{Load, Setting, Tally};
use testing::{Child, Rng, Signal, free_port, http};

use super::servers::{pool, start_proxy, start_server};
use crate::address::Address;
use crate::machine::pause;
use crate::table::{Table, thousands};
use crate::usage::megabytes;
use crate::{Bench, Report, child, until, usage};

/// Number of servers for each protocol.
const SERVERS: usize = 3;
/// Number of clients; half of them use each protocol.
const CLIENTS: usize = 64;
/// How many times memory is measured. Four quarters are compared, so 4 must divide this number.
const SAMPLES: u32 = 20;
/// How much more memory the proxy may have in the last quarter of the test than in the second, as a
/// factor. Allocators round their sizes.
const GROWTH_MAX: f64 = 1.10;
/// Megabytes that the proxy may have on top of this factor.
const GROWTH_FREE_MB: f64 = 1.0;
/// Number of CPU profiles that are recorded in a row.
const PROFILES: usize = 1_000;

/// The proxy removes a failed server at once and tries it again soon, so that servers leave and
/// return often.
const FAULTS: &str = "  timeout: 400\n  auto_eject_hosts: true\n  server_retry_timeout: 500\n  \
                      server_failure_limit: 1\n";

/// A server that keeps its port while its process is killed and started again.
struct Server {
    redis: bool,
    port: u16,
    child: Option<Child>,
}

/// The state of the test at one moment.
struct Sample {
    elapsed: Duration,
    /// Resident memory of the proxy, in megabytes.
    memory: f64,
    tally: Tally,
}

/// Runs the soak test. Fails if a client got a wrong reply or if memory grows.
pub(super) fn run(bench: &Bench, duration: Duration, report: &mut Report) -> Result<()> {
    let seed = Rng::from_environment().draw();

    let mut servers = start_servers(bench)?;
    let redis_port = free_port();
    let memcached_port = free_port();
    let redis_pool = pool(
        "redis",
        &Address::Port(redis_port),
        true,
        &ports(&servers, true),
        FAULTS,
    );
    let memcached_pool = pool(
        "memcached",
        &Address::Port(memcached_port),
        false,
        &ports(&servers, false),
        FAULTS,
    );
    let mut proxy = start_proxy(
        bench,
        &bench.programs[0],
        &(redis_pool + &memcached_pool),
        &[redis_port, memcached_port],
    )?;

    // Killed servers fail requests and lose their values. Clients accept both, but no wrong reply.
    let memcached = Setting {
        fails: true,
        forgets: true,
        ..Setting::default()
    };
    let redis = Setting {
        redis: true,
        ..memcached
    };
    let clients = [(redis_port, redis), (memcached_port, memcached)];
    let load = Load::start(CLIENTS, &clients, seed, Duration::ZERO);

    let finished = AtomicBool::new(false);
    let (samples, disturbances) = thread::scope(|scope| {
        let disturber =
            scope.spawn(|| disturb_servers(bench, &mut servers, Rng::new(seed), &finished));
        let samples = take_samples(&proxy, &load, duration, &disturber);
        finished.store(true, Relaxed);
        (samples, disturber.join())
    });

    // If the proxy has exited, report that first: it is the cause of all failed requests.
    child::ensure_running(&mut proxy)?;
    let disturbances =
        disturbances.map_err(|_| anyhow!("the thread that disturbs the servers panicked"))??;
    record_profiles(&proxy, bench.scaled(PROFILES))?;
    let tally = load.tally();
    let client_errors = load.end();

    report.note(format!(
        "There are {CLIENTS} clients, and {SERVERS} servers for each protocol. Servers were killed \
         or paused {disturbances} times."
    ));
    report.add_table("Replies", replies_table(&tally));
    report.add_table("Memory over time", memory_table(&samples));
    report.at_most(
        "Clients with a wrong reply, no reply or a closed connection",
        0.0,
        client_errors.len() as f64,
    );
    let growth = check_growth(&samples, report);

    ensure!(
        client_errors.is_empty(),
        "clients got wrong replies, no replies or closed connections: {client_errors:#?}"
    );
    growth
}

/// Starts the servers of both protocols.
fn start_servers(bench: &Bench) -> Result<Vec<Server>> {
    let mut servers = Vec::new();
    for redis in [true, false] {
        for _ in 0..SERVERS {
            let port = free_port();
            let child = Some(start_server(bench, redis, port)?);
            servers.push(Server { redis, port, child });
        }
    }

    Ok(servers)
}

/// Returns the ports of the Redis servers or of the memcached servers.
fn ports(servers: &[Server], redis: bool) -> Vec<u16> {
    servers
        .iter()
        .filter(|server| server.redis == redis)
        .map(|server| server.port)
        .collect()
}

/// Samples memory and reply counts at regular intervals. If the disturber stops early
/// because of an error, the remaining samples are taken at once.
fn take_samples(
    proxy: &Child,
    load: &Load,
    duration: Duration,
    disturber: &ScopedJoinHandle<'_, Result<u32>>,
) -> Vec<Sample> {
    let start = Instant::now();
    let mut samples = Vec::new();
    for number in 1..=SAMPLES {
        while start.elapsed() < duration * number / SAMPLES && !disturber.is_finished() {
            pause(Duration::from_millis(100));
        }

        let sample = Sample {
            elapsed: start.elapsed(),
            // Reading fails if the proxy has exited. The caller reports that.
            memory: usage::resident(proxy.pid()).map_or(0.0, megabytes),
            tally: load.tally(),
        };
        println!(
            "soak: {} s, {:.1} MB, {} replies, {} failures",
            sample.elapsed.as_secs(),
            sample.memory,
            sample.tally.replies,
            sample.failures()
        );
        samples.push(sample);
    }

    samples
}

/// Disturbs the servers until `finished` is set, and returns how many times. One server at a time is
/// away for up to 2 seconds. In two of three cases it is killed; otherwise it is paused, so that
/// its connections stay open but silent.
fn disturb_servers(
    bench: &Bench,
    servers: &mut [Server],
    mut rng: Rng,
    finished: &AtomicBool,
) -> Result<u32> {
    let mut disturbances = 0;
    while !finished.load(Relaxed) {
        pause(Duration::from_millis(200 + rng.below(1_500) as u64));

        let server = &mut servers[rng.below(2 * SERVERS)];
        let away = Duration::from_millis(50 + rng.below(2_000) as u64);
        let is_paused = rng.one_in(3);
        if is_paused && let Some(child) = &server.child {
            child.signal(Signal::SIGSTOP);
            pause(away);
            child.signal(Signal::SIGCONT);
        } else {
            // Dropping the process kills it.
            server.child = None;
            pause(away);
            server.child = Some(start_server(bench, server.redis, server.port)?);
        }

        disturbances += 1;
    }

    Ok(disturbances)
}

/// Records short CPU profiles, one after the other. None may fail or crash the proxy.
fn record_profiles(proxy: &Child, count: usize) -> Result<()> {
    let limit = Duration::from_secs(10);
    let admin = until("the admin address in the log of the proxy", limit, || {
        let log = proxy.log().join(" ");
        Ok(log
            .split_whitespace()
            .find_map(|word| word.strip_prefix("admin=")?.parse().ok()))
    })?;

    for number in 1..=count {
        let response = http::get(admin, "/mgmt/v1/profile?seconds=0.01&hz=999")
            .with_context(|| format!("the proxy at {admin} has not sent profile {number}"))?;
        ensure!(
            response.status == 200,
            "the proxy at {admin} has refused profile {number}: {}",
            response.text()
        );
    }
    Ok(())
}

/// Creates the table of correct replies and of failures by their text.
fn replies_table(tally: &Tally) -> Table {
    let mut table = Table::new(&["reply", "count"]);
    table.row(["correct".to_owned(), thousands(tally.replies as f64)]);
    for (failure, count) in &tally.failures {
        table.row([format!("`{failure}`"), thousands(*count as f64)]);
    }
    table
}

/// Creates the table of all samples.
fn memory_table(samples: &[Sample]) -> Table {
    let mut table = Table::new(&["after s", "MB", "replies", "failures"]);
    for sample in samples {
        table.row([
            sample.elapsed.as_secs().to_string(),
            format!("{:.1}", sample.memory),
            thousands(sample.tally.replies as f64),
            thousands(sample.failures() as f64),
        ]);
    }
    table
}

/// Compares memory in the last quarter of the test with memory in the second. The first quarter
/// does not count, because buffers still grow.
fn check_growth(samples: &[Sample], report: &mut Report) -> Result<()> {
    let quarter = samples.len() / 4;
    let second = mean_memory(&samples[quarter..2 * quarter]);
    let last = mean_memory(&samples[3 * quarter..]);

    let limit = second * GROWTH_MAX + GROWTH_FREE_MB;
    report.at_most(
        "Memory in the last quarter (goal: second quarter plus 10 % and 1 MB), MB",
        (limit * 10.0).round() / 10.0,
        last,
    );
    ensure!(
        last <= limit,
        "the memory of the proxy grew from {second:.1} MB in the second quarter of the test to \
         {last:.1} MB in the last"
    );
    Ok(())
}

/// Returns the mean memory of the proxy in megabytes.
fn mean_memory(samples: &[Sample]) -> f64 {
    let sum: f64 = samples.iter().map(|sample| sample.memory).sum();
    sum / samples.len() as f64
}

// === impl Sample ===

impl Sample {
    /// Number of failed requests so far.
    fn failures(&self) -> u64 {
        self.tally.failures.values().sum()
    }
}
