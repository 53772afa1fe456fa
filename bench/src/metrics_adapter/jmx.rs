//! Measures how fast the beans of a JVM are read, in the first scrape and in later ones, and compares
//! it with the JDK's own client. metrics-adapter also has to render and send the response.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::java::Beans;
use super::programs::{Adapter, count};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::machine::pause;
use crate::usage::megabytes;
use crate::{Bench, Program, Report, child, usage, write_file};

/// Number of beans, in addition to those that every JVM has.
const BEANS: usize = 2_000;
/// Number of attributes of each bean.
const ATTRIBUTES: usize = 8;
/// How many times each program is started, in turn.
const ROUNDS: usize = 3;
/// Number of scrapes for warm-up.
const WARM: usize = 15;
/// Number of scrapes that are measured in each round.
const SCRAPES: usize = 10;
/// Time between two attempts at the first scrape.
const ATTEMPT_EVERY: Duration = Duration::from_micros(500);
/// Time limit from the start to the first complete scrape.
const FIRST_WITHIN: Duration = Duration::from_secs(60);
const JDK_CLIENT: &str = "the JDK's client";

/// Measures metrics-adapter and the JDK's client, or an older binary.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let beans = bench.scaled(BEANS);
    let attributes = beans * ATTRIBUTES;
    report.note(format!(
        "Over JMX, both programs read {beans} beans with {ATTRIBUTES} attributes each from the \
         same JVM. The time of metrics-adapter includes sending the response; the time of the \
         JDK's client is for reading only. A scrape is warm after {WARM} others. The client runs \
         with the JDK's default settings; with less memory it would be smaller and slower."
    ));

    let mut jvm = Beans::start(bench, beans)?;
    let rules = format!("hostPort: 127.0.0.1:{}\n", jvm.port);
    write_file(&bench.dir().join("rules.yml"), rules)?;
    // The JVM that is read must be warm too, or the program that comes first would pay for that.
    jvm.client(bench, WARM)?;

    let mut programs = bench.images();
    if !bench.has_older_binary() {
        programs.push(Program::peer(JDK_CLIENT, "java")?);
    }
    let results = measure_in_turn(
        bench.scaled(ROUNDS),
        &mut programs,
        |program, _, figures| {
            child::ensure_running(&mut jvm.child)?;
            if program.is_image {
                measure_adapter(bench, program, attributes, figures)
            } else {
                measure_client(bench, &jvm, attributes, figures)
            }
        },
    )?;

    let first = Case::cost("JMX: time from start to the first scrape", "ms");
    report.record(first.ratio_goal(JDK_CLIENT, 0.2), &results, "first");
    let warm = Case::cost("JMX: time of a warm scrape", "ms");
    report.record(warm.ratio_goal(JDK_CLIENT, 0.33), &results, "ms");
    let cpu = Case::cost("JMX: CPU time of a warm scrape", "ms");
    report.record(cpu, &results, "cpu");
    let memory = Case::cost("JMX: resident memory", "MB");
    report.record(memory.goal(25.0), &results, "resident");
    Ok(())
}

/// Starts metrics-adapter and scrapes it until `/metrics` has all attributes. Returns the milliseconds
/// from the start.
fn first_page(bench: &Bench, program: &Program, attributes_min: usize) -> Result<(f64, Adapter)> {
    let start = Instant::now();
    let adapter = Adapter::start_jmx_exporter(bench, program);
    loop {
        let response = adapter.text();
        let elapsed = start.elapsed();
        let found = response.as_ref().map_or(0, |text| count(text, "load_"));
        if found >= attributes_min {
            return Ok((elapsed.as_secs_f64() * 1e3, adapter));
        }
        ensure!(
            elapsed < FIRST_WITHIN,
            "after {FIRST_WITHIN:?} /metrics has {found} of {attributes_min} attributes: {}",
            response
                .err()
                .map(|error| format!("{error:#}"))
                .unwrap_or_default()
        );

        pause(ATTEMPT_EVERY);
    }
}

/// Measures one process of metrics-adapter.
fn measure_adapter(
    bench: &Bench,
    program: &Program,
    attributes: usize,
    figures: &mut Figures,
) -> Result<()> {
    let (first_ms, adapter) = first_page(bench, program, attributes)?;
    figures.add("first", first_ms);
    for _ in 1..WARM {
        adapter.text()?;
    }

    for _ in 0..SCRAPES {
        let cpu_before = usage::cpu(adapter.pid())?;
        let start = Instant::now();
        let page = adapter.text()?;
        figures.add("ms", start.elapsed().as_secs_f64() * 1e3);
        let cpu = usage::cpu(adapter.pid())?.saturating_sub(cpu_before);
        figures.add("cpu", cpu.as_secs_f64() * 1e3);

        let found = count(&page, "load_");
        ensure!(
            found == attributes,
            "/metrics has {found} of the JVM's {attributes} attributes"
        );
    }

    figures.add("resident", megabytes(usage::resident(adapter.pid())?));
    Ok(())
}

/// Measures one process of the JDK's client.
fn measure_client(
    bench: &Bench,
    jvm: &Beans,
    attributes: usize,
    figures: &mut Figures,
) -> Result<()> {
    for (index, scrape) in jvm.client(bench, WARM + SCRAPES)?.iter().enumerate() {
        let figure = |name: &str| {
            scrape[name]
                .as_f64()
                .with_context(|| format!("the JDK's client did not report {name}: {scrape}"))
        };
        let found = figure("attributes")?;
        ensure!(
            found >= attributes as f64,
            "the JDK's client has read {found} of the JVM's {attributes} attributes"
        );

        if index == 0 {
            figures.add("first", figure("since_start_ms")?);
        }
        if index >= WARM {
            figures.add("ms", figure("ms")?);
            figures.add("cpu", figure("cpu_ms")?);
            figures.add("resident", figure("rss_kib")? * 1024.0 / 1e6);
        }
    }
    Ok(())
}
