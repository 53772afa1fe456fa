//! Warns of mapping rules that are valid, but probably not intended.

use std::collections::HashMap;

use super::{Mapping, Matcher, MetricType};

/// A line, from 1, and what is odd about it.
pub(super) type Warning = (u64, String);

/// Rules that can never match, and references to nothing.
pub(super) fn warnings(mapping: &Mapping) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut expressions = HashMap::new();
    for (at, rule) in mapping.rules.iter().enumerate() {
        let templates = rule.labels.iter().map(|(_, template)| template);
        for reference in templates
            .chain([&rule.name])
            .flat_map(|template| template.dangling())
        {
            let message = format!("`{reference}` is always empty: `match` has no such part");
            warnings.push((rule.line, message));
        }
        let winner = match &rule.matcher {
            Matcher::Glob(_) => shadowing_rule(mapping, at),
            Matcher::Regex(_) => {
                let known = [None, rule.metric_type];
                let known = known
                    .iter()
                    .find_map(|it| expressions.get(&(&rule.pattern, *it)))
                    .copied();
                expressions
                    .entry((&rule.pattern, rule.metric_type))
                    .or_insert(at);
                known
            }
        };
        if let Some(winner) = winner.map(|winner| &mapping.rules[winner]) {
            let message = format!(
                "`{}` never matches: `{}` in line {} takes precedence for the same names",
                rule.pattern, winner.pattern, winner.line
            );
            warnings.push((rule.line, message));
        }
    }
    warnings
}

/// Finds another rule that wins for every name that this rule matches.
///
/// Only a `*` takes a `*`. So whatever wins the pattern itself, read as a name, wins all its names.
fn shadowing_rule(mapping: &Mapping, at: usize) -> Option<usize> {
    let rule = &mapping.rules[at];
    let mut taken = None;
    for metric_type in [MetricType::Counter, MetricType::Gauge, MetricType::Observer] {
        if rule.metric_type.is_none_or(|wanted| wanted == metric_type) {
            taken = mapping.globs.find(&rule.pattern, metric_type);
            if taken == Some(at) {
                return None;
            }
        }
    }
    taken
}
