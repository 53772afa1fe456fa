//! Explains for `check --explain` which rule matches each value of a bean.

use std::sync::Arc;

use jmx::{AttributeInfo, ObjectName, Value};

use super::budget::Budget;
use super::engine::Outcome;
use super::flatten::{BeanText, Scalar, ScalarPath, flatten};
use super::names::without_reserved_suffixes;
use super::scrape::customizer_labels;
use super::{Naming, Rules, customizer};

/// The result for one value.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// The text that was compared with the patterns.
    pub match_string: String,
    pub rule: Option<RuleHit>,
    /// The metric that was made, or the reason why the value was left out.
    pub outcome: Explained,
}

/// A rule of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleHit {
    /// Position of the rule in the file, from 0.
    pub index: usize,
    /// First line of the rule, from 1. The value is 0 if the file has no rules.
    pub line: u64,
}

/// The metric that was made from a value, or the reason why the value was left out.
#[derive(Clone, Debug, PartialEq)]
pub enum Explained {
    /// A sample before it is grouped with the others of its name. Grouping may still change its type and add the
    /// label `_objectname`.
    Sample {
        /// Name without the ending that depends on the type.
        name: String,
        /// Sorted labels.
        labels: Vec<(String, String)>,
        value: f64,
    },
    /// The value was left out, for this reason.
    Dropped(String),
}

impl Rules {
    /// Returns, for each value of a bean, the rule that matches and the result. Values beyond the budget of one scrape
    /// are skipped.
    pub fn explain(
        &mut self,
        name: &ObjectName,
        attributes: &[(&AttributeInfo, &Value)],
    ) -> Vec<Explanation> {
        let bean = Arc::new(BeanText::new(name));
        let custom = customizer(&self.customizers, name).map(|index| &self.customizers[index]);
        let labels = custom.map_or_default(|one| customizer_labels(one, attributes));
        let extra = custom.map_or(&[][..], |one| &one.extra_metrics);
        let mut explanations = Vec::new();
        let engine = &mut self.engine;
        let naming = self.naming;
        let mut budget = Budget::default();
        let mut explain_scalar = |place: &ScalarPath<'_>, scalar: Scalar<'_>| {
            let length = place.bean.angled.len() + scalar.len();
            if !budget.tried.take(length) || !budget.held.take(length) {
                return;
            }
            let bean = if place.rows.is_empty() {
                Arc::clone(place.bean)
            } else {
                Arc::new(place.bean.extended(place.rows))
            };
            let evaluation = engine.evaluate(&bean, place, scalar, &labels);
            let rule = evaluation.rule.map(|index| RuleHit {
                index,
                line: engine.line(index),
            });
            let match_string = engine.match_string(evaluation.rule).to_owned();
            let outcome = sample(evaluation.outcome, scalar, naming);
            explanations.push(Explanation {
                match_string,
                rule,
                outcome,
            });
        };

        flatten(&bean, extra, attributes, &mut explain_scalar);
        explanations
    }
}

/// Builds the sample for a value from the outcome of the rules, or explains why the value is not exported.
fn sample(outcome: Outcome, scalar: Scalar<'_>, naming: Naming) -> Explained {
    let metric = match outcome {
        Outcome::Metric(metric) => metric,
        Outcome::NoRule => return Explained::Dropped("no rule matches".to_owned()),
        Outcome::Dropped(reason) => return Explained::Dropped(reason.to_string()),
    };
    let factor = match scalar {
        Scalar::Boolean(_) if metric.fixed.is_none() => 1.0,
        _ => metric.factor,
    };
    let name = match naming {
        Naming::V1 => without_reserved_suffixes(&metric.name).to_owned(),
        Naming::V0 => metric.name,
    };
    let Some(value) = metric.fixed.or_else(|| scalar.number()) else {
        return Explained::Dropped(
            "the attribute is a text, and the rule has no `value` to use instead".to_owned(),
        );
    };
    Explained::Sample {
        name,
        labels: metric.labels,
        value: value * factor,
    }
}
