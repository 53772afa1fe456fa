//! Finds the first rule that matches a value, and makes a metric of it.

mod variant;

use std::cell::Cell;

use super::config::{JmxConfig, RuleConfig, RuleKind, Templates};
use super::flatten::{BeanText, Scalar, ScalarPath, short};
use super::names::{safe, safe_label, snake_case};
use super::number::java_double;
use super::pattern::{Captures, NEVER, Pattern, StepLimitHits};
use super::prefilter::{ALPHABET, Prefilter};
use crate::template::TemplateError;
use variant::Variant;

/// All rules, compiled.
#[derive(Debug)]
pub(super) struct Engine {
    rules: Vec<Rule>,
    variants: Vec<Variant>,
    lowercase_name: bool,
    lowercase_labels: bool,
    infer_counter: bool,
    /// Whether any rule has a `value` template, which can turn a text attribute into a metric.
    pub(super) text_matters: bool,
    /// Whether any rule has `cache`.
    pub(super) has_cache: bool,
    pub(super) step_limit_hits: StepLimitHits,
    /// How often rules were tried on a value.
    pub(super) evaluations: u64,
    /// How many names, labels and help texts were truncated.
    pub(super) cut: Cell<u64>,
}

/// A rule, compiled.
#[derive(Debug)]
struct Rule {
    line: u64,
    pattern: Option<Pattern>,
    variant: usize,
    /// Number of the pattern in the variant's prefilter.
    number: usize,
    templates: Result<Templates, TemplateError>,
    factor: f64,
    kind: RuleKind,
    cache: bool,
}

/// The result of evaluating a value.
#[derive(Debug)]
pub(super) struct Evaluation {
    /// Index of the rule that matched.
    pub(super) rule: Option<usize>,
    pub(super) outcome: Outcome,
    /// Whether every other number or boolean at this path would have the same outcome.
    pub(super) stable: bool,
}

#[derive(Debug)]
pub(super) enum Outcome {
    NoRule,
    Dropped(Dropped),
    Metric(MappedMetric),
}

/// Why a rule that matched produces no metric.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Dropped {
    #[error("the `value` of the rule gives `{0}`, not a number")]
    Value(String),
    #[error("the `name` of the rule gives an empty metric name")]
    Name,
    /// A template refers to a group that the pattern does not have.
    #[error("{0}")]
    Template(TemplateError),
}

/// The metric that a rule makes of an attribute, without its value.
#[derive(Debug, PartialEq)]
pub(super) struct MappedMetric {
    pub(super) name: String,
    /// Labels sorted by name, without duplicate names.
    pub(super) labels: Vec<(String, String)>,
    pub(super) kind: RuleKind,
    /// The rule's help text, or `None` for the default text.
    pub(super) help: Option<String>,
    /// The result of the rule's `value` template, which replaces the attribute's value.
    pub(super) fixed: Option<f64>,
    pub(super) factor: f64,
    /// The match string before its last colon.
    pub(super) origin: String,
}

// === impl Engine ===

impl Engine {
    pub(super) fn new(config: &JmxConfig) -> Self {
        let mut variants: Vec<Variant> = Vec::new();
        let mut rules = Vec::with_capacity(config.rules.len());
        for (rule, pattern) in config.rules.iter().zip(&config.patterns) {
            rules.push(Rule::new(rule, pattern.clone(), &mut variants));
        }
        for (number, variant) in variants.iter_mut().enumerate() {
            let patterns: Vec<&str> = rules
                .iter()
                .filter(|rule: &&Rule| rule.variant == number)
                .map(Rule::loose)
                .collect();
            variant.prefilter = Prefilter::new(&patterns);
        }
        Self {
            text_matters: config.rules.iter().any(|rule| rule.value.is_some()),
            has_cache: config.rules.iter().any(|rule| rule.cache),
            rules,
            variants,
            lowercase_name: config.lowercase_output_name,
            lowercase_labels: config.lowercase_output_label_names,
            infer_counter: config.infer_counter_type_from_name,
            step_limit_hits: StepLimitHits::default(),
            evaluations: 0,
            cut: Cell::new(0),
        }
    }

    /// Whether a rule has `cache`.
    pub(super) fn caches(&self, rule: usize) -> bool {
        self.rules.get(rule).is_some_and(|rule| rule.cache)
    }

    pub(super) fn line(&self, rule: usize) -> u64 {
        self.rules.get(rule).map_or(0, |rule| rule.line)
    }

    /// Returns the match string that `rule` saw in the last evaluation. With `None`, returns the first rule's.
    pub(super) fn match_string(&self, rule: Option<usize>) -> &str {
        let variant = rule
            .and_then(|rule| self.rules.get(rule))
            .map_or(0, |rule| rule.variant);
        self.variants
            .get(variant)
            .map_or("", |variant| variant.text.as_str())
    }

    /// Finds the first rule that matches and applies it.
    pub(super) fn evaluate(
        &mut self,
        bean: &BeanText,
        place: &ScalarPath<'_>,
        scalar: Scalar<'_>,
        custom: &[(String, String)],
    ) -> Evaluation {
        self.evaluations += 1;
        let mut stable = !matches!(scalar, Scalar::Text(_));
        for variant in &mut self.variants {
            variant.write(bean, place, scalar);
            if !variant.cache {
                let value = &variant.text.as_bytes()[variant.split..];
                stable &= value.iter().all(|byte| ALPHABET.contains(byte));
            }
            stable &= variant.one_line;
            let for_any_value = stable && !variant.cache;
            variant.search(for_any_value);
        }
        for (index, rule) in self.rules.iter().enumerate() {
            let variant = &self.variants[rule.variant];
            let found = variant.scan.found.contains(rule.number);
            let value_dependent = !rule.cache && variant.scan.value_dependent.contains(rule.number);
            let Some(pattern) = &rule.pattern else {
                let outcome = self.apply(rule, None, bean, place, custom);
                return Evaluation {
                    rule: Some(index),
                    outcome,
                    stable,
                };
            };
            if !found {
                stable &= !value_dependent;
                continue;
            }
            let prefilter_is_exact =
                variant.prefilter.is_some() && variant.one_line && pattern.loose_is_exact();
            let templates = rule.templates.as_ref();
            let uses_groups = templates.is_ok_and(|all| all.uses_groups);
            let uses_whole = templates.is_ok_and(|all| all.uses_whole);
            let mut captures = None;
            let is_match = if uses_groups {
                captures = pattern.captures(&variant.text, &self.step_limit_hits);
                captures.is_some()
            } else {
                prefilter_is_exact || pattern.is_match(&variant.text, &self.step_limit_hits)
            };
            if !is_match {
                stable &= rule.cache;
                continue;
            }
            if !rule.cache {
                let matches_before_value =
                    prefilter_is_exact && variant.scan.found_in_prefix.contains(rule.number);
                stable &= matches_before_value && !uses_whole && !(uses_groups && value_dependent);
            }
            let outcome = self.apply(rule, captures.as_ref(), bean, place, custom);
            return Evaluation {
                rule: Some(index),
                outcome,
                stable,
            };
        }
        Evaluation {
            rule: None,
            outcome: Outcome::NoRule,
            stable,
        }
    }

    /// Truncates a text that is too long, and counts the truncation.
    pub(super) fn cut(&self, text: &mut String) {
        let kept = short(text).len();
        if kept < text.len() {
            text.truncate(kept);
            self.cut.set(self.cut.get() + 1);
        }
    }

    fn apply(
        &self,
        rule: &Rule,
        captures: Option<&Captures<'_>>,
        bean: &BeanText,
        place: &ScalarPath<'_>,
        custom: &[(String, String)],
    ) -> Outcome {
        let templates = match &rule.templates {
            Ok(templates) => templates,
            Err(error) => return Outcome::Dropped(Dropped::Template(error.clone())),
        };
        let mut fixed = None;
        if let Some(value) = &templates.value {
            let text = value.expand(captures);
            match java_double(&text) {
                Some(number) => fixed = Some(number),
                None => return Outcome::Dropped(Dropped::Value(text)),
            }
        }
        let variant = &self.variants[rule.variant];
        let mut name = match &templates.name {
            Some(name) => safe(&name.expand(captures)),
            None => default_name(bean, place, variant.snake),
        };
        if name.is_empty() {
            return Outcome::Dropped(Dropped::Name);
        }
        self.cut(&mut name);
        if self.lowercase_name {
            name.make_ascii_lowercase();
        }
        let is_counter = self.infer_counter && name.ends_with("_total");
        let kind = if is_counter {
            RuleKind::Counter
        } else {
            rule.kind.clone()
        };
        let mut labels = Vec::new();
        let mut add = |mut name: String, mut value: String| {
            self.cut(&mut name);
            self.cut(&mut value);
            if self.lowercase_labels {
                name.make_ascii_lowercase();
            }
            labels.push((name, value));
        };
        for (name, value) in custom {
            add(safe_label(name), value.clone());
        }
        for (name, value) in &templates.labels {
            let name = safe_label(&name.expand(captures));
            let value = value.expand(captures);
            if !name.is_empty() && !value.is_empty() {
                add(name, value);
            }
        }
        if templates.name.is_none() {
            // The first property is part of the name.
            for (name, value) in bean.properties.iter().skip(1) {
                add(safe_label(name), value.clone());
            }
        }
        // If two labels have the same name, the first one is used. `jmx_exporter` cancels the scrape in this case.
        labels.sort_by(|(left, _), (right, _)| left.cmp(right));
        labels.dedup_by(|(later, _), (earlier, _)| later == earlier);
        let mut help = templates.help.as_ref().map(|help| help.expand(captures));
        if let Some(help) = &mut help {
            self.cut(help);
        }
        let text = variant.text.as_str();
        let origin = text.rsplit_once(':').map_or(text, |(origin, _)| origin);
        Outcome::Metric(MappedMetric {
            name,
            labels,
            kind,
            help,
            fixed,
            factor: rule.factor,
            origin: origin.to_owned(),
        })
    }
}

/// Builds the metric name for a rule without `name`: domain, value of the first property, keys and attribute, joined
/// by `_`.
fn default_name(bean: &BeanText, place: &ScalarPath<'_>, snake: bool) -> String {
    let mut name = bean.domain.to_string();
    let first = bean.properties.first().map(|(_, value)| value.as_str());
    for part in first.into_iter().chain(place.keys.iter().copied()) {
        name.push('_');
        name.push_str(part);
    }
    name.push('_');
    if snake {
        name.push_str(&snake_case(place.attribute));
    } else {
        name.push_str(place.attribute);
    }
    safe(&name)
}

// === impl Rule ===

impl Rule {
    fn new(config: &RuleConfig, pattern: Option<Pattern>, variants: &mut Vec<Variant>) -> Self {
        let snake = config.attr_name_snake_case;
        let cache = config.cache;
        let same = |variant: &Variant| variant.snake == snake && variant.cache == cache;
        let variant = variants.iter().position(same).unwrap_or_else(|| {
            variants.push(Variant {
                snake,
                cache,
                ..Variant::default()
            });
            variants.len() - 1
        });
        let number = variants[variant].split;
        // Until the first match string is written, `split` counts the rules of the variant.
        variants[variant].split += 1;
        Self {
            line: config.line,
            templates: Templates::new(config, pattern.as_ref()),
            pattern,
            variant,
            number,
            factor: config.value_factor,
            kind: config.kind.clone(),
            cache,
        }
    }

    fn loose(&self) -> &str {
        // A rule without a pattern is never searched for.
        self.pattern.as_ref().map_or(NEVER, Pattern::loose)
    }
}
