//! Prints for `check --explain` which rule a line or a bean matches, and the resulting metric.
//!
//! Lines go through the same core as those of sockets, one at a time into an empty registry, so
//! that what is shown is what would be scraped. Output goes to standard output, as data.

mod beans;
mod lines;

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::process::ExitCode;

use anyhow::Context;

use crate::config::{CheckArgs, Config};

/// Longest line that is explained.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// Says what was checked.
pub(crate) fn summary(config: &Config) -> anyhow::Result<ExitCode> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    write_summary(config, &mut out)
        .and_then(|()| out.flush())
        .or_else(closed)?;
    Ok(ExitCode::SUCCESS)
}

fn write_summary(config: &Config, out: &mut impl Write) -> std::io::Result<()> {
    let web = &config.web;
    writeln!(out, "endpoint: {}{}", web.listen, web.metrics_path)?;
    if let Some(plan) = &config.ingest {
        let unixgram = plan.unixgram.iter().map(|path| path.display().to_string());
        let listen_addresses = [("udp", &plan.udp), ("tcp", &plan.tcp)];
        let listen_addresses = listen_addresses.iter().flat_map(|(kind, addresses)| {
            addresses
                .iter()
                .map(move |address| format!("{kind} {address}"))
        });
        let listen_addresses: Vec<String> = listen_addresses.chain(unixgram).collect();
        if !listen_addresses.is_empty() {
            let rules = plan.mapping.rules().len();
            writeln!(
                out,
                "statsd: {}; rules: {rules}",
                listen_addresses.join(", ")
            )?;
        }
        let graphite: Vec<&str> = plan
            .graphite_udp
            .iter()
            .chain(&plan.graphite_tcp)
            .map(String::as_str)
            .collect();
        if !graphite.is_empty() {
            let rules = plan.graphite_mapping.rules().len();
            writeln!(out, "graphite: {}; rules: {rules}", graphite.join(", "))?;
        }
        if !plan.otlp.listen.is_empty() {
            writeln!(out, "otlp: {}", plan.otlp.listen.join(", "))?;
        }
    }
    for pulled in &config.pulled {
        writeln!(out, "input {}: {}", pulled.name, pulled.kind.address())?;
    }
    for module in &config.modules {
        writeln!(out, "module for /probe: {}", module.name)?;
    }
    if !config.modules.is_empty() {
        writeln!(
            out,
            "targets that /probe may read: {}",
            config.targets.len()
        )?;
    }
    for warning in &config.warnings {
        writeln!(out, "warning: {warning}")?;
    }
    writeln!(out, "the configuration is valid")
}

/// Explains lines of statsd, or the beans of an input.
pub(crate) fn run(config: &Config, check: &CheckArgs) -> anyhow::Result<ExitCode> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let input = match (&check.input, &config.ingest) {
        (Some(name), _) => {
            let found = config.pulled.iter().find(|pulled| pulled.name == *name);
            let missing = || format!("--input {name}: the configuration has no such pulled input");
            Some(found.with_context(missing)?)
        }
        (None, None) => config.pulled.first(),
        (None, Some(_)) => None,
    };
    match (input, &config.ingest) {
        (Some(input), _) => beans::explain(input, &mut out)?,
        (None, Some(plan)) => {
            let source: Box<dyn Read> = match &check.lines {
                Some(path) => Box::new(std::fs::File::open(path).with_context(|| {
                    format!("cannot open the file of statsd lines {}", path.display())
                })?),
                None => Box::new(std::io::stdin().lock()),
            };
            let mut source = BufReader::new(source);
            while let Some(line) = next(&mut source)? {
                if let Err(error) = lines::explain(&line, plan, &mut out) {
                    closed(error)?;
                    return Ok(ExitCode::SUCCESS);
                }
            }
        }
        (None, None) => {
            anyhow::bail!("--explain found nothing to read: the configuration has no inputs")
        }
    }
    out.flush().or_else(closed)?;
    Ok(ExitCode::SUCCESS)
}

/// A line without its end; `None` at the end.
fn next(source: &mut impl BufRead) -> anyhow::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let read = source
        .by_ref()
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line);
    if read.context("--explain cannot read the next statsd line")? == 0 {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if line.len() as u64 == LINE_BYTES_MAX {
        anyhow::bail!(
            "--explain cannot read a statsd line of more than {LINE_BYTES_MAX} bytes; put each metric on its own line"
        );
    }
    Ok(Some(line))
}

/// The reader has closed the pipe, which is not an error.
fn closed(error: std::io::Error) -> std::io::Result<()> {
    match error.kind() {
        std::io::ErrorKind::BrokenPipe => Ok(()),
        _ => Err(error),
    }
}
