//! Reads a mapping file of `statsd_exporter`.

use std::path::Path;

use exposition::labels::is_label_name;
use settings::yaml::Node;
use settings::{ConfigError, Field};

use super::glob::{Glob, Globs, Precedence};
use super::lint::Warning;
use super::regexes::Regexes;
use super::template::Template;
use super::{Mapping, MatchType, Matcher, Observer, Rule, Settings, lint, pattern};

mod keys;
mod numbers;
mod options;

use keys::{DefaultsKeys, FileKeys, RuleKeys};
use options::{Options, ttl};

/// With a file, histograms have native buckets too, unless it says otherwise.
const NATIVE_BUCKET_FACTOR: f64 = 1.1;

/// Settings that rules inherit.
#[derive(Default)]
struct Defaults {
    settings: Settings,
    /// `None` when the file does not say: options of either kind are then allowed in a rule.
    observer: Option<Observer>,
    match_type: MatchType,
    is_unordered: bool,
}

/// Reads, checks and compiles a file.
pub(super) fn parse(
    file: &Path,
    text: &str,
    names: super::NonAsciiNames,
) -> Result<Mapping, ConfigError> {
    let root = Node::parse(file, text)?;
    let top = Field::top(file, &root);
    let keys: FileKeys = top.deserialize()?;
    let mut warnings = Vec::new();
    let mut defaults = Defaults::default();
    defaults.settings.histogram.native_bucket_factor = NATIVE_BUCKET_FACTOR;
    defaults.settings.non_ascii_names = names;
    if let Some(section) = keys.defaults {
        defaults.read(&section.field(&top), &mut warnings)?;
    }
    let mut mapping = Mapping {
        unmapped: defaults.settings.clone(),
        globs: Globs::new(if defaults.is_unordered {
            Precedence::SearchOrder
        } else {
            Precedence::FileOrder
        }),
        ..Mapping::default()
    };
    let rules = match keys.mappings {
        Some(list) => list.field(&top).items()?,
        None => Vec::new(),
    };
    let mut regexes = Vec::new();
    for (index, at) in rules.iter().enumerate() {
        let rule = rule(at, &defaults, &mut warnings)?;
        match &rule.matcher {
            Matcher::Glob(glob) => mapping.globs.insert(glob, rule.metric_type, index),
            Matcher::Regex(regex) => regexes.push((index, regex.clone())),
        }
        mapping.rules.push(rule);
    }
    mapping.regexes = Regexes::new(&regexes);
    warnings.extend(lint::warnings(&mapping));
    warnings.sort_by_key(|(line, _)| *line);
    let warnings = warnings
        .into_iter()
        .map(|(line, message)| format!("{line}: {message}"));
    mapping.warnings = warnings.collect();
    Ok(mapping)
}

impl Defaults {
    fn read(&mut self, at: &Field<'_>, warnings: &mut Vec<Warning>) -> Result<(), ConfigError> {
        let keys: DefaultsKeys = at.deserialize()?;
        self.is_unordered = keys.glob_disable_ordering;
        self.match_type = keys.match_type.0;
        self.observer = keys.observer_type.or(keys.timer_type).map(|word| word.0);
        self.settings.observer = self.observer.unwrap_or_default();
        self.settings.ttl = ttl(keys.ttl, at, warnings);
        let options = Options {
            quantiles: keys.quantiles,
            buckets: keys.buckets,
            summary: keys.summary_options,
            histogram: keys.histogram_options,
            signed_gauges: keys.signed_gauges,
            non_ascii_names: keys.non_ascii_names,
            drop_labels: keys.drop_labels,
        };
        options.apply(at, &mut self.settings)
    }
}

fn rule(
    at: &Field<'_>,
    defaults: &Defaults,
    warnings: &mut Vec<Warning>,
) -> Result<Rule, ConfigError> {
    let mut keys: RuleKeys = at.deserialize()?;
    let written = keys.r#match.take().unwrap_or_default();
    let wrong = |expected: &str| Err(at.require("match", expected)?.invalid_value(expected));
    let match_type = keys.match_type.as_ref().map(|word| word.0);
    let matcher = match match_type.unwrap_or(defaults.match_type) {
        MatchType::Glob => match Glob::new(&written) {
            Some(glob) => Matcher::Glob(glob),
            None => wrong("parts of letters, digits, `_` and `-`, or `*`, separated by dots")?,
        },
        MatchType::Regex => match pattern::compile(&written) {
            Ok(regex) => Matcher::Regex(regex),
            Err(pattern::PatternError(error)) => wrong(&format!("a regular expression: {error}"))?,
        },
    };
    let groups: Vec<Option<&str>> = match &matcher {
        Matcher::Glob(_) => Vec::new(),
        Matcher::Regex(regex) => regex.capture_names().collect(),
    };
    let template = |text: &str| match &matcher {
        Matcher::Glob(glob) => Template::glob(text, glob.captures_len()),
        Matcher::Regex(_) => Template::regex(text, &groups),
    };
    let mut labels = Vec::new();
    for (label, value) in &keys.labels.0 {
        if !is_label(label) {
            let expected =
                "a label of at least two letters, digits or `_` that does not begin with a digit";
            let field = at.at("labels").at(label);
            return Err(field.unexpected(format!("`{label}`"), expected));
        }
        let value = template(value.as_deref().unwrap_or_default());
        labels.push((label.clone(), value));
    }
    labels.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(Rule {
        pattern: written,
        line: at.node().line,
        metric_type: keys.match_metric_type.as_ref().map(|word| word.0),
        action: keys.action.0,
        name: template(&keys.name.0),
        settings: rule_settings(keys, at, defaults, warnings)?,
        labels,
        matcher,
    })
}

fn rule_settings(
    keys: RuleKeys,
    at: &Field<'_>,
    defaults: &Defaults,
    warnings: &mut Vec<Warning>,
) -> Result<Settings, ConfigError> {
    let observer = keys
        .observer_type
        .or(keys.timer_type)
        .map(|word| word.0)
        .or(defaults.observer);
    let options = Options {
        quantiles: keys.quantiles,
        buckets: keys.buckets,
        summary: keys.summary_options,
        histogram: keys.histogram_options,
        signed_gauges: keys.signed_gauges,
        non_ascii_names: keys.non_ascii_names,
        drop_labels: keys.drop_labels,
    };
    let summary = options.summary.as_ref();
    let histogram = options.histogram.as_ref();
    let clashes = [
        (
            "summary_options",
            observer == Some(Observer::Histogram),
            "`histogram_options`, because observer_type is histogram",
        ),
        (
            "histogram_options",
            observer == Some(Observer::Summary),
            "`summary_options`, because observer_type is summary",
        ),
        (
            "quantiles",
            summary.is_some_and(|summary| summary.quantiles.is_some()),
            "the quantiles in summary_options only",
        ),
        (
            "buckets",
            histogram.is_some_and(|histogram| histogram.buckets.is_some()),
            "the buckets in histogram_options only",
        ),
    ];
    for (key, clash, expected) in clashes {
        if let (Some(it), true) = (at.get(key), clash) {
            return Err(it.unexpected(format!("`{key}`"), expected));
        }
    }
    let mut settings = defaults.settings.clone();
    settings.observer = observer.unwrap_or_default();
    options.apply(at, &mut settings)?;
    let ttl = ttl(keys.ttl, at, warnings);
    if !ttl.is_zero() {
        settings.ttl = ttl;
    }
    settings.help = keys.help.filter(|help| !help.is_empty());
    settings.honor_labels = keys.honor_labels;
    settings.scale = keys.scale.map(|scale| scale.0);
    Ok(settings)
}

/// Whether a text is accepted as the name of a label. Names of one letter are refused, as `statsd_exporter` does.
fn is_label(label: &str) -> bool {
    label.len() >= 2 && is_label_name(label)
}
