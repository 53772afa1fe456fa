//! Merges five metrics pages, beside a Prometheus that scrapes the same pages.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use testing::server::{Server, respond};
use testing::{free_port, http};

use super::programs::ANY_PORTS;
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::usage::{self, Memory};
use crate::{Bench, Program, Report, child, until, write_file};

const PROMETHEUS: &str = "Prometheus";
const SOURCES: usize = 5;
const ROUNDS: usize = 3;
const WARM_UP_SCRAPES: usize = 3;
const SCRAPES: usize = 10;
/// The default buckets of Prometheus' Go library.
const BOUNDS: &str = "0.005 0.01 0.025 0.05 0.1 0.25 0.5 1 2.5 5 10 +Inf";
/// The type and the number of label sets of each family in a group.
const FAMILIES: [(&str, &str, usize); 4] = [
    ("histogram", "duration_seconds", 43),
    ("summary", "wait_seconds", 20),
    ("counter", "requests_total", 200),
    ("gauge", "load", 98),
];
const GROUP_SERIES: usize = 1_000;
/// What Prometheus sends.
const HEADERS: [(&str, &str); 2] = [
    ("Accept", "application/openmetrics-text;version=1.0.0"),
    ("Accept-Encoding", "gzip"),
];

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note("For merging, five sources serve series with three unsorted labels: 60 % in histograms, 10 % in \
         summaries, 20 % counters and 10 % gauges. metrics-adapter reads them, and writes \
         compressed OpenMetrics. Prometheus reads and stores them.");
    let mut programs = [
        bench.images().remove(0),
        Program::peer(PROMETHEUS, "prometheus")?,
    ];
    for (label, series, has_goal) in [("100,000", 100_000, true), ("10,000", 10_000, false)] {
        let results = measure_in_turn(
            bench.scaled(ROUNDS),
            &mut programs,
            |program, _, figures| measure(bench, program, series, figures),
        )?;
        let cpu = Case::cost(
            format!("CPU per scrape of {label} series from five pages"),
            "ms",
        );
        report.record(
            cpu.ratio_goal(PROMETHEUS, has_goal.then_some(0.4)),
            &results,
            "cpu",
        );
        let memory = Case::cost(
            format!("Peak resident memory with {label} series from five pages"),
            "MB",
        );
        report.record(memory.goal(has_goal.then_some(64.0)), &results, "memory");
    }
    Ok(())
}

fn page(series: usize) -> Result<String> {
    let mut page = String::new();
    let mut number = 0;
    for group in 0..series / GROUP_SERIES {
        for (kind, ending, count) in FAMILIES {
            let name = format!("shop_part{group}_{ending}");
            writeln!(page, "# HELP {name} Requests\n# TYPE {name} {kind}")?;
            for _ in 0..count {
                number += 1;
                write_series(&mut page, kind, &name, number)?;
            }
        }
    }
    Ok(page)
}

/// Writes the lines of one label set.
fn write_series(page: &mut String, kind: &str, name: &str, number: usize) -> std::fmt::Result {
    let labels = format!(
        "method=\"GET\",path=\"/items/{}\",code=\"20{}\"",
        number / 4,
        number % 4
    );
    let fraction = number as f64 / 997.0;
    match kind {
        "counter" => return writeln!(page, "{name}{{{labels}}} {}", number * 37),
        "gauge" => return writeln!(page, "{name}{{{labels}}} {fraction}"),
        "summary" => {
            for quantile in [0.5, 0.9, 0.99] {
                let value = fraction * quantile;
                writeln!(page, "{name}{{{labels},quantile=\"{quantile}\"}} {value}")?;
            }
        }
        _ => {
            for (index, bound) in BOUNDS.split(' ').enumerate() {
                let count = number * (index + 1);
                writeln!(page, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}")?;
            }
        }
    }
    writeln!(page, "{name}_sum{{{labels}}} {}", fraction * 12.0)?;
    writeln!(page, "{name}_count{{{labels}}} {}", number * 12)
}

fn measure(bench: &Bench, program: &Program, series: usize, figures: &mut Figures) -> Result<()> {
    let page = page(series / SOURCES)?;
    let server = Server::streaming(move |_, stream| {
        respond(
            stream,
            200,
            "Content-Type: text/plain; version=0.0.4\r\n",
            &page,
        )
    });
    let dir = bench.new_dir()?;
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], free_port()));
    let arguments = if program.is_image {
        let inputs = format!(" --prometheus http://{}/metrics", server.address).repeat(SOURCES);
        format!("{ANY_PORTS} --listen {address} --statsd-listen 127.0.0.1:0{inputs}")
    } else {
        let job = |number| json!({"job_name": format!("source-{number}"), "scrape_interval": "1s", "static_configs": [{"targets": [server.address]}]});
        write_file(
            &dir.path().join("prometheus.yml"),
            json!({"scrape_configs": Vec::from_iter((0..SOURCES).map(job))}).to_string(),
        )?;
        format!(
            "--config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address={address}"
        )
    };
    let mut process = child::start(&program.path, &arguments, &bench.layout.tested, dir.path());
    child::await_listening(&mut process, address.port())?;
    if program.is_image {
        let found = http::get(address, "/metrics")?
            .text()
            .matches("\nshop_")
            .count();
        ensure!(found == series, "/metrics has {found} of {series} series");
    }

    let cpu_after = |scrapes: usize| {
        until("the scrapes", Duration::from_mins(2), || {
            if program.is_image {
                http::call(address, "GET", "/metrics", &HEADERS, "")?;
            }
            Ok((server.requests() >= scrapes * SOURCES).then_some(()))
        })?;
        usage::cpu(process.pid())
    };
    let before = cpu_after(WARM_UP_SCRAPES)?;
    let used = cpu_after(WARM_UP_SCRAPES + SCRAPES)?.saturating_sub(before);
    figures.add("cpu", used.as_secs_f64() * 1e3 / SCRAPES as f64);
    figures.add_memory("memory", Memory::peak_of(process.pid())?);
    Ok(())
}
