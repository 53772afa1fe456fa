//! Measures what a proxy costs while nothing happens: its wake-ups at rest, and the memory of clients that wait.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testing::cache::request;
use testing::wait::LONGEST;

use super::deployments::{Deployment, ask};
use super::memory::{SETTLE, expect, stream_to};
use super::servers::Proxy;
use super::workload::write_keys;
use crate::machine::pause;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, until, usage};

/// Seconds for which wake-ups are counted.
const REST_S: usize = 20;
const WORKERS_AT_REST: usize = 2;
const WAKE_UPS_MAX: f64 = 5.0;

const WAITING_CLIENTS: usize = 1000;
/// Limit of the memory that all waiting clients add, in megabytes.
const WAITING_MAX: f64 = 30.0;

/// How a client waits.
#[derive(Clone, Copy)]
enum Wait {
    Blocked,
    Subscribed,
}

/// Counts the wake-ups of a proxy for each kind of pool. With `--against`, the older binary is counted too.
pub(super) fn rest(bench: &Bench, report: &mut Report) -> Result<()> {
    let deployments = [
        ("two servers", Deployment::sharded(bench, 2)?),
        ("TLS", Deployment::tls(bench)?),
        ("Sentinel", Deployment::sentinel(bench)?),
        ("Redis Cluster", Deployment::cluster(bench)?),
    ];
    let mut proxies = Vec::new();
    for (name, deployment) in &deployments {
        let proxy = deployment.proxy(bench, name, WORKERS_AT_REST)?;
        write_keys(proxy.port, &deployment.servers).with_context(|| proxy.failed_at("at rest"))?;
        proxies.push((proxy, Some(WAKE_UPS_MAX)));
    }
    let older = &bench.programs[1];
    if older.is_image {
        let servers = &deployments[0].1.servers;
        let mut proxy = Proxy::start(bench, older, servers, WORKERS_AT_REST, &bench.layout.tested)?;
        proxy.name = "two servers, before";
        proxies.push((proxy, None));
    }

    pause(SETTLE);
    let mut earlier_counts = Vec::new();
    for (proxy, _) in &proxies {
        earlier_counts.push(usage::wake_ups(proxy.child.pid())?);
    }
    let started = Instant::now();
    pause(Duration::from_secs(bench.scaled(REST_S) as u64));

    let mut section = Section::new("Wake-ups at rest", &["pool", "wake-ups/s", "limit"]);
    section.note(
        "The proxy has two workers and no clients. The wake-ups of all its threads are added.",
    );
    for ((proxy, limit), earlier) in proxies.iter().zip(earlier_counts) {
        let count = usage::wake_ups(proxy.child.pid())?.saturating_sub(earlier);
        let rate = count as f64 / started.elapsed().as_secs_f64();
        report.limited(&mut section, proxy.name, &[rate], *limit, "/s");
    }
    report.add(section);
    Ok(())
}

/// Measures the memory of blocked and of subscribed clients.
pub(super) fn memory(bench: &Bench, report: &mut Report) -> Result<()> {
    let columns = ["clients", "added resident memory, MB", "limit"];
    let mut section = Section::new("Waiting clients", &columns);
    section.note("Each client has its own list or channel, and its own connection to the server. There is one worker.");
    let count = bench.scaled(WAITING_CLIENTS);

    for (suffix, deployment) in [
        ("", Deployment::sharded(bench, 1)?),
        (", TLS", Deployment::tls(bench)?),
    ] {
        for (word, wait) in [("blocked", Wait::Blocked), ("subscribed", Wait::Subscribed)] {
            let what = format!("{count} {word}{suffix}");
            let proxy = deployment.proxy(bench, "ambassador-proxy", 1)?;
            let added = added_memory(&proxy, deployment.servers.ports[0], wait, count)
                .with_context(|| proxy.failed_at(&what))?;
            report.limited(&mut section, &what, &[added], Some(WAITING_MAX), " MB");
        }
    }
    report.add(section);
    Ok(())
}

/// Returns the megabytes that `count` waiting clients add. Then checks that each client gets what it waits for.
fn added_memory(proxy: &Proxy, server: u16, wait: Wait, count: usize) -> Result<f64> {
    let mut sender = stream_to(proxy.port)?;
    pause(SETTLE);
    let at_rest = usage::resident(proxy.child.pid())?;

    let mut clients = Vec::new();
    for number in 0..count {
        let name = format!("wait:{number:05}");
        let mut client = stream_to(proxy.port)?;
        match wait {
            Wait::Blocked => client.write_all(&request(&["BLPOP", &name, "0"]))?,
            Wait::Subscribed => {
                client.write_all(&request(&["SUBSCRIBE", &name]))?;
                let confirmation = format!("*3\r\n$9\r\nsubscribe\r\n$10\r\n{name}\r\n:1\r\n");
                expect(&mut client, confirmation.as_bytes())?;
            }
        }
        clients.push((name, client));
    }
    if let Wait::Blocked = wait {
        let all_blocked = format!("blocked_clients:{count}\r\n");
        until("the server to block all clients", LONGEST, || {
            Ok(ask(server, "info clients")?
                .contains(&all_blocked)
                .then_some(()))
        })?;
    }
    pause(SETTLE);
    let waiting = usage::resident(proxy.child.pid())?;

    for (name, client) in &mut clients {
        let (command, reply) = match wait {
            Wait::Blocked => ("RPUSH", request(&[name.as_str(), "go"])),
            Wait::Subscribed => ("PUBLISH", request(&["message", name, "go"])),
        };
        sender.write_all(&request(&[command, name, "go"]))?;
        expect(&mut sender, b":1\r\n")?;
        expect(client, &reply)?;
    }
    Ok(megabytes(waiting.saturating_sub(at_rest)))
}
