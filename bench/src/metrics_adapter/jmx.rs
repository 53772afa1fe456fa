//! Measures what a scrape of many beans costs, beside the agent of `jmx_exporter`. The application's
//! JVM does much of the work for either exporter, so every figure includes it.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::java::{ATTRIBUTES, Application};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::table::thousands;
use crate::{Bench, Program, Report};

const AGENT: &str = "jmx_exporter";
/// Quoted if the peer is skipped.
const EARLIER_RATIOS: &str = "At commit `5078ef14`, with [this \
    method](../bench/results.md#metrics-adapter) on two EPYC cores, the CPU ratios to version \
    1.0.1 were 1.30 after 25 scrapes and 0.50 after 150. The memory ratio was 0.96.";
/// Number of beans that are exported.
const BEANS: usize = 2_000;
/// How many times each exporter is started with a new JVM, in turn.
const ROUNDS: usize = 3;
/// Number of scrapes before the early measurement, during which the JIT compiler is still busy.
const EARLY: u32 = 25;
/// Number of scrapes before the late measurement, when the JIT compiler rests.
const LATE: u32 = 150;
/// Number of scrapes in each measurement.
const SCRAPES: u32 = 20;

/// The mean cost of a scrape.
struct Cost {
    cpu: Duration,
    elapsed: Duration,
}

/// Measures metrics-adapter, and the agent or an older binary.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let beans = bench.scaled(BEANS);
    report.note(format!(
        "For JMX, each round starts a JVM with `-Xmx512m` and {} beans of {ATTRIBUTES} attributes. \
         Both exporters have the same rule, and may use all cores. CPU time and memory are the \
         sums of JVM and exporter. Figures per scrape are means of {SCRAPES}.",
        thousands(beans as f64)
    ));

    let mut exporters = bench.images();
    if let Some(jar) = &bench.supplied.jmx_agent {
        exporters.push(Program {
            name: AGENT,
            path: jar.clone(),
            is_image: false,
        });
    } else if !bench.has_older_binary() {
        report.skip(AGENT, "--jmx-agent JAR", EARLIER_RATIOS);
    }

    Application::compile(bench)?;
    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut exporters, |exporter, _, figures| {
        measure(&Application::start(bench, exporter, beans)?, figures)
    })?;

    let first = Case::cost("JMX: CPU time of the start and the first scrape", "s");
    report.record(first, &results, "first");
    let early = Case::cost(
        format!("JMX: CPU time per scrape, after {EARLY} scrapes"),
        "ms",
    );
    report.record(early.ratio_goal(AGENT, 1.0), &results, "early");
    let late = Case::cost(
        format!("JMX: CPU time per scrape, after {LATE} scrapes"),
        "ms",
    );
    report.record(late, &results, "late");
    let elapsed = Case::cost(format!("JMX: response time, after {LATE} scrapes"), "ms");
    report.record(elapsed, &results, "elapsed");
    let memory = Case::cost("JMX: peak resident memory", "MB");
    report.record(memory, &results, "memory");
    Ok(())
}

/// Measures an application that was not scraped yet.
fn measure(application: &Application, figures: &mut Figures) -> Result<()> {
    application.scrape()?;
    figures.add("first", application.cpu()?.as_secs_f64());

    scrape_often(application, EARLY - 1)?;
    let early = scrape_often(application, SCRAPES)?;
    figures.add("early", early.cpu.as_secs_f64() * 1e3);

    scrape_often(application, LATE - EARLY - SCRAPES)?;
    let late = scrape_often(application, SCRAPES)?;
    figures.add("late", late.cpu.as_secs_f64() * 1e3);
    figures.add("elapsed", late.elapsed.as_secs_f64() * 1e3);
    figures.add_memory("memory", application.peak_memory()?);
    Ok(())
}

/// Scrapes `count` times without a pause.
fn scrape_often(application: &Application, count: u32) -> Result<Cost> {
    let cpu_before = application.cpu()?;
    let start = Instant::now();
    for _ in 0..count {
        application.scrape()?;
    }
    Ok(Cost {
        elapsed: start.elapsed() / count,
        cpu: (application.cpu()? - cpu_before) / count,
    })
}
