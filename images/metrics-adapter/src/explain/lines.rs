//! Explains lines of statsd.

use std::io::Write;
use std::sync::Arc;

use exposition::{Format, Page};
use statsd::mapping::{self, Mapping, MetricType};
use statsd::registry::{Cursor, MonotonicSecs, Registry};
use statsd::{Action, Reason, Sample, Sink, Tag};

use crate::ingest::{Core, IngestConfig};

/// Prints how a line is parsed, which rule each of its samples matches, and the resulting series.
pub(super) fn explain(
    line: &[u8],
    plan: &IngestConfig,
    out: &mut impl Write,
) -> std::io::Result<()> {
    if line.is_empty() {
        return Ok(());
    }
    writeln!(out, "line: {}", String::from_utf8_lossy(line))?;
    let mut sink = ExplainingSink {
        mapping: &plan.mapping,
        lines: Vec::new(),
    };
    statsd::parse(line, plan.dialects, &mut sink);
    for text in sink.lines {
        writeln!(out, "  {text}")?;
    }
    let mut registry = Registry::new(plan.limits);
    let mut core = Core::new(plan.dialects, Arc::clone(&plan.mapping), 0);
    core.line(&mut registry, line, MonotonicSecs(0));
    let mut page = Page::new(Format::Text);
    let mut cursor = Cursor::default();
    while !registry.write(&mut page, &mut cursor, 1000, MonotonicSecs(0)) {}
    for text in String::from_utf8_lossy(&page.finish()).lines() {
        if let Some(kind) = text.strip_prefix("# TYPE ") {
            writeln!(out, "  metric: {kind}")?;
        } else if !text.starts_with('#') {
            writeln!(out, "    {text}")?;
        }
    }
    Ok(())
}

struct ExplainingSink<'a> {
    mapping: &'a Mapping,
    lines: Vec<String>,
}

// === impl ExplainingSink ===

impl ExplainingSink<'_> {
    fn rule(&mut self, name: &str, metric_type: MetricType) {
        let text = match self.mapping.find(name, metric_type) {
            None => "rule: no rule matches, the name is kept".to_owned(),
            Some(mapped) => {
                let action = match mapped.rule.action {
                    mapping::Action::Map => format!("name {}", mapped.name),
                    mapping::Action::Drop => "dropped".to_owned(),
                };
                let labels: Vec<String> = mapped
                    .labels
                    .iter()
                    .map(|(name, value)| format!("{name}={value:?}"))
                    .collect();
                let rule = mapped.rule;
                let place = format!("line {}, match {:?}", rule.line, rule.pattern);
                if labels.is_empty() {
                    format!("rule: {place}: {action}")
                } else {
                    format!("rule: {place}: {action}, labels {}", labels.join(", "))
                }
            }
        };
        self.lines.push(format!("  {text}"));
    }
}

impl Sink for ExplainingSink<'_> {
    fn sample(&mut self, sample: &Sample<'_>) {
        let found = self.mapping.find(sample.name, sample.action.kind().into());
        let settings = found.map_or(&self.mapping.unmapped, |found| &found.rule.settings);
        let action = sample.action.with(settings.signed_gauges);
        let mut text = format!("sample: {}: {action}", sample.name);
        if sample.action == Action::Insert {
            text += &format!(" {:?}", sample.text);
        }
        self.lines.push(text);
        self.rule(sample.name, sample.action.kind().into());
    }

    fn refused(&mut self, reason: Reason) {
        self.lines.push(format!("refused: {}", reason.as_str()));
    }

    fn tag(&mut self, good: bool) {
        if !good {
            self.lines.push("refused: invalid tag".to_owned());
        }
    }

    fn event(&mut self) {
        self.lines.push("event: counted, not exported".to_owned());
    }

    fn check(&mut self, name: &str, status: u8, _tags: &[Tag<'_>]) {
        self.lines
            .push(format!("service check: {name} is {status}"));
        self.rule(name, MetricType::Gauge);
    }
}
