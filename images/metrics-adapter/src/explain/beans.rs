//! Explains the beans of a running JVM.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::Context;
use jmx::attach;
use jmx::session::Target;
use jmx::{AttributeInfo, ObjectName, Value};
use jmx_rules::{Explained, Explanation, Rules};

use crate::collector::Collector;
use crate::config::{PulledConfig, PulledKind};

/// Timeout for reading the beans of the JVM.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Prints for each value of each selected bean the text that rules are matched against, the rule
/// that matches, and the result.
pub(super) fn explain(input: &PulledConfig, out: &mut impl Write) -> anyhow::Result<()> {
    let end = Instant::now() + TIMEOUT.max(input.timeout.unwrap_or_default());
    let (target, config) = match &input.kind {
        PulledKind::Jmx { target, .. } if target.host.is_empty() && target.stub.is_none() => {
            anyhow::bail!(
                "--explain needs a running JVM, but hostPort or jmxUrl is missing in the rules \
                 file: add the address of the JVM's JMX port, such as `hostPort: localhost:9999`"
            );
        }
        PulledKind::Jmx { target, rules, .. } => (target.clone(), rules),
        PulledKind::Attach { process, rules } => {
            let url = attach::attach(process, end)?.url;
            (Target::from_url(&url)?, rules)
        }
        PulledKind::Jolokia { .. } | PulledKind::Json(_) | PulledKind::Prometheus { .. } => {
            anyhow::bail!(
                "--explain cannot read input {}: it supports statsd lines, and inputs of type \
             jmx and attach",
                input.name
            )
        }
    };
    let mut rules = Rules::new(config);
    let mut collector = Collector::new(target, config.as_ref().clone());
    let mut written = Ok(());
    collector
        .values(end, |name, attributes| {
            if written.is_ok() {
                written = bean(&mut rules, name, attributes, out);
            }
        })
        .with_context(|| format!("cannot read the JMX beans of {}", input.kind.address()))?;
    collector.close();
    written
        .or_else(super::closed)
        .context("cannot write the explanation to standard output")
}

fn bean(
    rules: &mut Rules,
    name: &ObjectName,
    attributes: &[(&AttributeInfo, &Value)],
    out: &mut impl Write,
) -> std::io::Result<()> {
    writeln!(out, "bean: {name}")?;
    for Explanation {
        match_string,
        rule,
        outcome,
    } in rules.explain(name, attributes)
    {
        writeln!(out, "  value: {match_string}")?;
        match rule {
            Some(rule) if rule.line > 0 => {
                writeln!(out, "    rule: rules[{}], line {}", rule.index, rule.line)?;
            }
            Some(_) => writeln!(
                out,
                "    rule: the default names, because the file has no rules"
            )?,
            None => {}
        }
        match outcome {
            Explained::Sample {
                name,
                labels,
                value,
            } => {
                let labels: Vec<String> = labels
                    .iter()
                    .map(|(name, value)| format!("{name}={value:?}"))
                    .collect();
                let labels = if labels.is_empty() {
                    String::new()
                } else {
                    format!("{{{}}}", labels.join(","))
                };
                writeln!(out, "    sample: {name}{labels} {value}")?;
            }
            Explained::Dropped(why) => writeln!(out, "    dropped: {why}")?,
        }
    }
    Ok(())
}
