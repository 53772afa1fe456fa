//! Measures what the management interface costs the hot path. The proxy has the fastest hot path of all images, so a
//! cost shows most clearly here.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testing::http;

use super::CLIENTS;
use super::servers::{Proxy, Servers};
use super::workload::GET_16;
use crate::figures::{Figures, measure_in_turn};
use crate::report::{Report, Section};
use crate::{Bench, Image, child, load, machine, sizes};

/// Differences of a percent need many short rounds, because the speed of a machine drifts.
const ROUNDS: usize = 40;
const WINDOW: load::Window = load::Window {
    warm: Duration::from_millis(200),
    measured: Duration::from_secs(1),
};
/// Profiles that are recorded in a row under load.
const PROFILES: usize = 1000;
/// The requests of the page for people with all its sections open. Here they are sent once a second, which is twice
/// as often as the page does.
const PAGE_REQUESTS: [&str; 5] = [
    "/metrics",
    "/mgmt/v1/status",
    "/mgmt/v1/threads?stacks=0",
    "/mgmt/v1/locks",
    "/mgmt/v1/network",
];

/// How long the wake-ups of an idle process are counted.
const REST: Duration = Duration::from_secs(30);

pub(crate) const INTERFACE: Image = Image {
    name: "management",
    binary: "ambassador-proxy",
    peers: "an unused interface",
    peer: "",
    programs: &[],
    pinned: true,
    method: "one thread runs 50 clients on loopback and compares every reply byte by byte; figures are medians, with \
             the spread in parentheses (highest minus lowest, in % of the median)",
    groups: &[("sizes", sizes::run), ("rest", rest), ("cost", cost)],
    soak: None,
};

/// The activity of an operator while the proxy is under load.
#[derive(Clone, Copy)]
enum Activity {
    Nothing,
    Page,
    Profile,
}

fn rest(bench: &Bench, report: &mut Report) -> Result<()> {
    let servers = Servers::canned(2)?;
    let mut section = Section::new("At rest", &["program", "wake-ups a second"]);
    section.note(format!(
        "The proxy has one worker and no clients. The wake-ups of all its threads are counted for {} s.",
        REST.as_secs()
    ));
    for program in bench.programs.iter().filter(|it| it.is_image) {
        let proxy = Proxy::start(bench, program, &servers, 1, &bench.layout.tested)?;
        machine::pause(Duration::from_secs(2));
        let at_start = proxy.child.wake_ups();
        machine::pause(REST);
        let wake_ups = proxy.child.wake_ups().saturating_sub(at_start);
        let rate = wake_ups as f64 / REST.as_secs_f64();
        section.row([program.name.to_owned(), format!("{rate:.1}")]);
    }
    report.add(section);
    Ok(())
}

fn cost(bench: &Bench, report: &mut Report) -> Result<()> {
    let servers = Servers::canned(2)?;
    let mut proxy = Proxy::start(bench, &bench.programs[0], &servers, 1, &bench.layout.tested)?;
    let admin = admin_address(&proxy)?;

    let mut activities = [Activity::Nothing, Activity::Page, Activity::Profile];
    let mut rate_at_rest = 0.0;
    let all = measure_in_turn(
        bench.scaled(ROUNDS),
        &mut activities,
        |activity, _, figures| {
            let rate = rate_during(&proxy, || act(*activity, admin))?;
            if matches!(activity, Activity::Nothing) {
                rate_at_rest = rate;
            }
            figures.add("rate", rate);
            figures.add("loss", 100.0 * (1.0 - rate / rate_at_rest));
            Ok(())
        },
    )?;

    let columns = [
        "operator",
        "requests/s",
        "loss, %",
        "middle half of the losses, %",
    ];
    let mut section = Section::new("Cost of the management interface", &columns);
    section.note(format!(
        "The workload is {} with canned servers, in {ROUNDS} rounds of 1 s for each row. The loss compares each round \
         with the round without an operator just before it. The management thread and the profiler share the one core \
         of the proxy. If the middle half is much wider than a limit, the machine is too noisy to prove that limit.",
        GET_16.label
    ));
    let labels = ["does nothing", "has the page open", "records a profile"];
    for (label, figures) in labels.into_iter().zip(&all) {
        section.row(row(label, figures));
    }
    report.at_most(
        "Throughput lost with the page open",
        1.0,
        all[1].median("loss"),
        " %",
    );
    report.at_most(
        "Throughput lost during a profile",
        3.0,
        all[2].median("loss"),
        " %",
    );

    let count = bench.scaled(PROFILES);
    rate_during(&proxy, || {
        (0..count).try_for_each(|_| get(admin, "/mgmt/v1/profile?seconds=0.01&hz=999"))
    })?;
    child::ensure_running(&mut proxy.child)?;
    section.note(format!(
        "Afterwards {count} profiles were recorded in a row under the same load, with 999 samples a second. All \
         succeeded, and every reply of the proxy was right."
    ));
    report.add(section);
    Ok(())
}

fn row(label: &str, figures: &Figures) -> [String; 4] {
    let quartiles = [0.25, 0.75].map(|share| figures.quantile("loss", share));
    [
        label.to_owned(),
        figures.summary("rate", 0),
        format!("{:.1}", figures.median("loss")),
        format!("{:.1} to {:.1}", quartiles[0], quartiles[1]),
    ]
}

/// Loads the proxy for as long as `operator` runs on another thread. Returns the requests per second of the first
/// window.
fn rate_during(proxy: &Proxy, operator: impl FnOnce() -> Result<()> + Send) -> Result<f64> {
    let batches = GET_16.batches();
    let connections = [&batches[..]; CLIENTS];
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            let result = operator();
            is_done.store(true, Ordering::Relaxed);
            result
        });
        let rate = load::closed(proxy.port, &connections, WINDOW, || Ok(()))?.rate();
        let rest = load::Window {
            warm: Duration::ZERO,
            measured: Duration::from_millis(100),
        };
        while !is_done.load(Ordering::Relaxed) {
            load::closed(proxy.port, &connections, rest, || Ok(()))?;
        }
        thread
            .join()
            .ok()
            .context("the operator's thread failed")??;
        Ok(rate)
    })
}

/// Does an activity so that it falls into the measured window.
fn act(activity: Activity, admin: SocketAddr) -> Result<()> {
    match activity {
        Activity::Nothing => Ok(()),
        Activity::Page => {
            machine::pause(WINDOW.warm + WINDOW.measured / 2);
            PAGE_REQUESTS.iter().try_for_each(|path| get(admin, path))
        }
        Activity::Profile => get(admin, "/mgmt/v1/profile?seconds=1.3"),
    }
}

fn get(admin: SocketAddr, path: &str) -> Result<()> {
    let answer = http::get(admin, path)?;
    ensure!(answer.status == 200, "{path}: {}", answer.text());
    Ok(())
}

/// The admin address in the log of the proxy.
fn admin_address(proxy: &Proxy) -> Result<SocketAddr> {
    crate::until(
        "the admin address in the log",
        Duration::from_secs(10),
        || {
            let log = proxy.child.log().join(" ");
            let mut words = log.split_whitespace();
            Ok(words.find_map(|word| word.strip_prefix("admin=")?.parse().ok()))
        },
    )
}
