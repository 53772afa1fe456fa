//! Measures the CPU time, the latency and the memory of a root that calls many leaves.

use std::time::Duration;

use anyhow::Result;

use super::roots::{Root, Running};
use super::{NGINX, leaves};
use crate::address::Address;
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::http::{Work, request};
use crate::usage::Memory;
use crate::{Bench, Report, load, usage};

/// Response time of each leaf.
const LEAF_DELAY: Duration = Duration::from_millis(20);
/// Numbers of leaves that a root calls for each request.
const COUNTS: [usize; 3] = [16, 64, 256];
/// Number of rounds for each root and number of leaves.
const ROUNDS: usize = 5;
/// Number of concurrent leaf requests while CPU time is measured.
const OPEN_CALLS: usize = 512;

/// Measures each root with 16, 64 and 256 leaves.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "A leaf responds 20 ms after each request. The response time includes these 20 ms, and is \
         the mean with one request at a time. CPU time and memory are measured with {OPEN_CALLS} \
         concurrent leaf requests."
    ));
    let leaf_port = leaves::start(LEAF_DELAY)?;
    let mut roots = Root::all(bench)?;

    for count in COUNTS {
        let results = measure_in_turn(bench.scaled(ROUNDS), &mut roots, |root, _, figures| {
            let running = root.start(bench, leaf_port, count)?;
            measure(bench, &running, count, figures)
        })?;

        let label = |figure: &str| format!("{figure}, with {count} leaves");
        let cpu = Case::cost(label("CPU time per leaf request"), "µs").ratio_goal(NGINX, 0.75);
        report.record(cpu, &results, "cpu");
        let latency = Case::cost(label("Response time"), "ms");
        report.record(latency, &results, "latency");
        let memory = Case::cost(label("Peak resident memory"), "MB").ratio_goal(NGINX, 1.0);
        report.record(memory, &results, "memory");
    }
    Ok(())
}

/// Measures one round with a root that calls `count` leaves.
fn measure(bench: &Bench, root: &Running, count: usize, figures: &mut Figures) -> Result<()> {
    // Each leaf adds one `1` to the response, so the load counts leaf requests, not client requests.
    let work = [Work {
        request: request("GET", "/", ""),
        marker: "1",
        operations: count,
    }];
    let pid = root.child.pid();

    let mut short_window = bench.window();
    short_window.measured /= 2;
    let address = Address::Port(root.port);
    let alone = load::closed(&address, &[&work], short_window, || usage::cpu(pid))?;
    figures.add("latency", alone.latency_ms());

    let connections = vec![&work[..]; OPEN_CALLS / count];
    let loaded = load::closed(&address, &connections, bench.window(), || usage::cpu(pid))?;
    figures.add("cpu", loaded.cpu_us());
    figures.add_memory("memory", Memory::peak_of(pid)?);
    Ok(())
}
