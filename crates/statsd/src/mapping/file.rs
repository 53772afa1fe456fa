//! Reads a mapping file of `statsd_exporter`.

use std::path::Path;

use management::ConfigError;
use management::settings::Field;
use management::settings::yaml::Node;

use super::glob::{Glob, Globs};
use super::lint::Warning;
use super::template::Template;
use super::{
    Action, Mapping, MatchType, Matcher, MetricType, Observer, Rule, Settings, lint, pattern,
};

mod options;

use options::{finite, options, ttl};

/// With a file, histograms have native buckets too, unless it says otherwise.
const NATIVE_BUCKET_FACTOR: f64 = 1.1;

const DEFAULTS_KEYS: &[&str] = &[
    "observer_type",
    "timer_type",
    "match_type",
    "glob_disable_ordering",
    "ttl",
    "summary_options",
    "histogram_options",
    "buckets",
    "quantiles",
];
const RULE_KEYS: &[&str] = &[
    "match",
    "name",
    "labels",
    "honor_labels",
    "observer_type",
    "timer_type",
    "match_type",
    "help",
    "action",
    "match_metric_type",
    "ttl",
    "summary_options",
    "histogram_options",
    "scale",
    "buckets",
    "quantiles",
];

/// Settings that rules inherit.
struct Defaults {
    settings: Settings,
    /// `None` when the file does not say: options of either kind are then allowed in a rule.
    observer: Option<Observer>,
    match_type: MatchType,
    ordered: bool,
}

const OBSERVERS: &[(&str, Observer)] = &[
    ("summary", Observer::Summary),
    ("histogram", Observer::Histogram),
    ("", Observer::Summary),
];
const MATCH_TYPES: &[(&str, MatchType)] = &[
    ("glob", MatchType::Glob),
    ("regex", MatchType::Regex),
    ("", MatchType::Glob),
];
const ACTIONS: &[(&str, Action)] = &[
    ("map", Action::Map),
    ("drop", Action::Drop),
    ("", Action::Map),
];
const METRIC_TYPES: &[(&str, MetricType)] = &[
    ("counter", MetricType::Counter),
    ("gauge", MetricType::Gauge),
    ("observer", MetricType::Observer),
];

/// Reads, checks and compiles a file.
pub(super) fn parse(file: &Path, text: &str) -> Result<Mapping, ConfigError> {
    let root = Node::parse(file, text)?;
    let top = Field::top(file, &root);
    top.only(&["defaults", "mappings"])?;
    let mut warnings = Vec::new();
    let mut defaults = Defaults {
        settings: Settings::default(),
        observer: None,
        match_type: MatchType::Glob,
        ordered: true,
    };
    defaults.settings.histogram.native_bucket_factor = NATIVE_BUCKET_FACTOR;
    top.read("defaults", |at| defaults.read(at, &mut warnings))?;
    let mut mapping = Mapping {
        unmapped: defaults.settings.clone(),
        rules: Vec::new(),
        globs: Globs::new(defaults.ordered),
        regexes: Vec::new(),
        warnings: Vec::new(),
    };
    let rules = top.read("mappings", Field::items)?.unwrap_or_default();
    for (index, at) in rules.iter().enumerate() {
        let rule = rule(at, &defaults, &mut warnings)?;
        match &rule.matcher {
            Matcher::Glob(glob) => mapping.globs.insert(glob, rule.metric_type, index),
            Matcher::Regex(_) => mapping.regexes.push(index),
        }
        mapping.rules.push(rule);
    }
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
        at.only(DEFAULTS_KEYS)?;
        self.ordered = !at
            .read("glob_disable_ordering", Field::boolean)?
            .unwrap_or(false);
        self.observer = observer(at)?;
        self.settings.observer = self.observer.unwrap_or_default();
        self.settings.ttl = ttl(at, warnings)?;
        options(at, &mut self.settings)?;
        let match_type = at.read("match_type", |it| it.choice(MATCH_TYPES))?;
        self.match_type = match_type.unwrap_or_default();
        Ok(())
    }
}

fn observer(at: &Field<'_>) -> Result<Option<Observer>, ConfigError> {
    let [new, old] =
        ["observer_type", "timer_type"].map(|key| at.read(key, |it| it.choice(OBSERVERS)));
    Ok(new?.or(old?))
}

fn rule(
    at: &Field<'_>,
    defaults: &Defaults,
    warnings: &mut Vec<Warning>,
) -> Result<Rule, ConfigError> {
    at.only(RULE_KEYS)?;
    let expected =
        "a name of letters, digits, `_`, `$1` and `${1}` that does not begin with a digit";
    let name = |text: &str| (!text.is_empty() && is_name_template(text)).then(|| text.to_owned());
    let name = at.required("name", "the name of the metric", |it| {
        it.value(expected, name)
    })?;
    let match_type = at.read("match_type", |it| it.choice(MATCH_TYPES))?;
    let written = at.read("match", Field::text)?.unwrap_or_default();
    let wrong = |expected: &str| at.required("match", expected, |it| Err(it.wrong(expected)));
    let matcher = match match_type.unwrap_or(defaults.match_type) {
        MatchType::Glob => match Glob::new(&written) {
            Some(glob) => Matcher::Glob(glob),
            None => wrong("parts of letters, digits, `_` and `-`, or `*`, separated by dots")?,
        },
        MatchType::Regex => match pattern::compile(&written) {
            Ok(regex) => Matcher::Regex(regex),
            Err(error) => wrong(&format!("a regular expression: {error}"))?,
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
    for (label, value) in at.read("labels", Field::entries)?.unwrap_or_default() {
        if !is_label(&label.text) {
            let expected =
                "a label of at least two letters, digits or `_` that does not begin with a digit";
            return Err(value.odd(format!("`{}`", label.text), expected));
        }
        let text = if value.node().is_null() {
            String::new()
        } else {
            value.text()?
        };
        labels.push((label.text.clone(), template(&text)));
    }
    labels.sort_by(|(a, _), (b, _)| a.cmp(b));
    let action = at.read("action", |it| it.choice(ACTIONS))?;
    Ok(Rule {
        pattern: written,
        line: at.node().line,
        metric_type: at.read("match_metric_type", |it| it.choice(METRIC_TYPES))?,
        action: action.unwrap_or_default(),
        settings: rule_settings(at, defaults, warnings)?,
        name: template(&name),
        labels,
        matcher,
    })
}

fn rule_settings(
    at: &Field<'_>,
    defaults: &Defaults,
    warnings: &mut Vec<Warning>,
) -> Result<Settings, ConfigError> {
    let observer = observer(at)?.or(defaults.observer);
    let summary = at.get("summary_options");
    let histogram = at.get("histogram_options");
    let inner =
        |options: &Option<Field<'_>>, key| options.as_ref().is_some_and(|it| it.get(key).is_some());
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
            inner(&summary, "quantiles"),
            "the quantiles in summary_options only",
        ),
        (
            "buckets",
            inner(&histogram, "buckets"),
            "the buckets in histogram_options only",
        ),
    ];
    for (key, clash, expected) in clashes {
        if let (Some(it), true) = (at.get(key), clash) {
            return Err(it.odd(format!("`{key}`"), expected));
        }
    }
    let mut settings = defaults.settings.clone();
    settings.observer = observer.unwrap_or_default();
    options(at, &mut settings)?;
    let ttl = ttl(at, warnings)?;
    if !ttl.is_zero() {
        settings.ttl = ttl;
    }
    settings.help = at
        .read("help", Field::text)?
        .filter(|help| !help.is_empty());
    settings.honor_labels = at.read("honor_labels", Field::boolean)?.unwrap_or(false);
    settings.scale = at.read("scale", finite)?;
    Ok(settings)
}

/// Letters, digits and `_`, and references by number; a digit not first.
fn is_name_template(name: &str) -> bool {
    let mut rest = name;
    while let Some(c) = rest.chars().next() {
        if c == '$' {
            let body = rest[1..].strip_prefix('{').unwrap_or(&rest[1..]);
            let tail = body.trim_start_matches(|c: char| c.is_ascii_digit());
            if tail.len() == body.len() {
                return false;
            }
            rest = tail.strip_prefix('}').unwrap_or(tail);
            continue;
        }
        let first = rest.len() == name.len();
        if !(c.is_ascii_alphabetic() || c == '_' || c.is_ascii_digit() && !first) {
            return false;
        }
        rest = &rest[1..];
    }
    true
}

/// Whether a text is accepted as the name of a label. Names of one letter are refused, as `statsd_exporter` does.
fn is_label(label: &str) -> bool {
    label.len() >= 2
        && label
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && !label.starts_with(|c: char| c.is_ascii_digit())
}
