//! Measures how fast the beans of a JVM are read, in the first scrape and in later ones, and
//! compares it with the JDK's own client. metrics-adapter also has to create a page and send it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::java::Beans;
use super::programs::{Adapter, TEXT, count};
use super::scrape::timed;
use crate::figures::Figures;
use crate::machine::pause;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, Program, child, usage};

/// Number of beans, in addition to those that every JVM has.
const BEANS: usize = 2_000;
/// Number of attributes of each bean.
const ATTRIBUTES: usize = 8;
/// How many times each program is started, in turn. One more start of each warms up the JVM that is
/// read.
const STARTS: usize = 5;
/// Number of scrapes for warm-up.
const WARM: usize = 15;
/// Number of scrapes that are measured.
const SCRAPES: usize = 30;
/// Time between two attempts to get the first page.
const ATTEMPT_EVERY: Duration = Duration::from_micros(500);
/// Time limit from the start to the first page.
const FIRST_WITHIN: Duration = Duration::from_secs(60);

/// Name of each figure, its label in tables, and how many times better than the JDK's client it
/// must be.
const ROWS: [(&str, &str, Option<f64>); 4] = [
    ("first", "first scrape, ms", Some(5.0)),
    ("ms", "warm scrape, ms", Some(3.0)),
    ("cpu", "CPU of a warm scrape, ms", None),
    ("resident", "resident memory, MB", None),
];
/// Limit of resident memory in megabytes.
const RESIDENT_MB_MAX: f64 = 25.0;

/// Measures metrics-adapter and the JDK's client, or an older binary.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let beans = bench.scaled(BEANS);
    let attributes_min = beans * ATTRIBUTES;
    let mut jvm = Beans::start(bench, beans)?;
    let rules = format!("hostPort: 127.0.0.1:{}\n", jvm.port);
    std::fs::write(bench.folder().join("rules.yml"), rules).context("write the rules")?;

    let [image, other] = &bench.programs;
    let peer_name = if other.is_image {
        other.name
    } else {
        "JDK's client"
    };
    // Figures of metrics-adapter, of the program that it is compared with, and of the JDK's client
    // that asks for attributes in every round. The last is empty in a comparison with an older
    // binary.
    let mut all = [Figures::default(), Figures::default(), Figures::default()];
    for number in 0..=bench.scaled(STARTS) {
        child::ensure_running(&mut jvm.child)?;
        let first = first_page(bench, image, attributes_min)?.0;
        let peer = if other.is_image {
            first_page(bench, other, attributes_min)?.0
        } else {
            let client = jvm.client(bench, 1, false)?;
            client
                .first()
                .and_then(|it| it["since_start_ms"].as_f64())
                .context("no round")?
        };

        if number > 0 {
            all[0].add("first", first);
            all[1].add("first", peer);
        }
    }

    let scrapes = bench.scaled(SCRAPES);
    warm(bench, image, &jvm, attributes_min, scrapes, &mut all[0])?;
    if other.is_image {
        warm(bench, other, &jvm, attributes_min, scrapes, &mut all[1])?;
    } else {
        let with_cache = jvm.client(bench, WARM + scrapes, true)?;
        add_client_figures(&with_cache, attributes_min, &mut all[1])?;
        let without_cache = jvm.client(bench, WARM + scrapes, false)?;
        add_client_figures(&without_cache, attributes_min, &mut all[2])?;
    }

    add_section(report, beans, peer_name, &all);
    Ok(())
}

/// Adds the table and the limits to the report.
fn add_section(report: &mut Report, beans: usize, peer: &str, all: &[Figures; 3]) {
    let title = format!("JMX: {beans} beans with {} attributes", beans * ATTRIBUTES);
    let columns = ["", "metrics-adapter", peer, "client without cache", "ratio"];
    let mut section = Section::new(&title, &columns);
    section.note(
        "Both programs read the same JVM over JMX, in turn. The time of metrics-adapter includes \
         sending the page; the time of the client is for reading only. In warm scrapes both \
         remember the attributes of each bean. The client without cache asks for them in every \
         scrape, as jmx_exporter does.",
    );

    section.note(
        "The first scrape counts from the start of the process. The client runs with the JDK's \
         default settings; with less memory it would be smaller and slower.",
    );
    for (name, what, ratio_min) in ROWS {
        let ratio = all[1].median(name) / all[0].median(name);
        let mut row = vec![what.to_owned()];
        row.extend(all.iter().map(|figures| figures.summary(name, 1)));
        row.push(format!("{ratio:.1}"));
        println!("jmx: {}", row.join(", "));
        section.row(row);
        if let Some(ratio_min) = ratio_min {
            report.at_least(
                &format!("JMX, {what}: ratio of {peer} to metrics-adapter"),
                ratio_min,
                ratio,
                "",
            );
        }
    }

    section.note(
        "metrics-adapter asks the JVM once for the names of its beans, and once for the values of \
         each bean, without waiting for the answers in between. If the JVM has a single core, the \
         CPU time that it needs for these answers is the least time that a scrape can take.",
    );
    let mut row = vec!["CPU of the JVM in a warm scrape, ms".to_owned()];
    row.extend(all.iter().map(|figures| figures.summary("jvm", 1)));
    row.push("-".to_owned());
    println!("jmx: {}", row.join(", "));
    section.row(row);

    let resident = all[0].median("resident");
    report.at_most("JMX: resident memory, MB", RESIDENT_MB_MAX, resident, " MB");
    report.add(section);
}

/// Starts metrics-adapter and asks until the page has all attributes. Returns the milliseconds from
/// the start.
fn first_page(bench: &Bench, program: &Program, attributes_min: usize) -> Result<(f64, Adapter)> {
    let start = Instant::now();
    let adapter = Adapter::start_jmx_exporter(bench, program);
    loop {
        let answer = adapter.text();
        let elapsed = start.elapsed();
        let found = answer.as_ref().map_or(0, |text| count(text, "load_"));
        if found >= attributes_min {
            return Ok((elapsed.as_secs_f64() * 1e3, adapter));
        }
        ensure!(
            elapsed < FIRST_WITHIN,
            "{found} attributes on the page: {:?}",
            answer.err()
        );

        pause(ATTEMPT_EVERY);
    }
}

/// Measures scrapes of metrics-adapter after warm-up, the CPU time that they cost the JVM, and the
/// resident memory of metrics-adapter.
fn warm(
    bench: &Bench,
    program: &Program,
    jvm: &Beans,
    attributes_min: usize,
    scrapes: usize,
    figures: &mut Figures,
) -> Result<()> {
    let (_, adapter) = first_page(bench, program, attributes_min)?;
    for number in 0..WARM + scrapes {
        let counted = if number < WARM {
            &mut Figures::default()
        } else {
            &mut *figures
        };
        let jvm_cpu_before = usage::cpu(jvm.child.pid())?;
        let page = String::from_utf8(timed(&adapter, TEXT, counted)?)?;
        let jvm_cpu = usage::cpu(jvm.child.pid())?.saturating_sub(jvm_cpu_before);
        counted.add("jvm", jvm_cpu.as_secs_f64() * 1e3);

        let found = count(&page, "load_");
        ensure!(found == attributes_min, "{found} attributes on the page");
    }

    figures.add("resident", megabytes(usage::resident(adapter.pid())?));
    Ok(())
}

/// Adds the figures of the JDK's client, without its rounds for warm-up.
fn add_client_figures(
    rounds: &[Value],
    attributes_min: usize,
    figures: &mut Figures,
) -> Result<()> {
    for round in rounds.iter().skip(WARM) {
        let figure = |name: &str| {
            round[name]
                .as_f64()
                .with_context(|| format!("the JDK's client did not report {name}: {round}"))
        };

        ensure!(
            figure("attributes")? >= attributes_min as f64,
            "the JDK's client lacks attributes"
        );
        figures.add("ms", figure("ms")?);
        figures.add("cpu", figure("cpu_ms")?);
        figures.add("resident", figure("rss_kib")? * 1024.0 / 1e6);
    }

    Ok(())
}
