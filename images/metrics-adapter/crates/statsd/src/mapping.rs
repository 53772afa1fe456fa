//! Mapping files of `statsd_exporter`: globs and regular expressions that turn dotted names into names with labels.
//!
//! Files for all versions of `statsd_exporter` are accepted. These differences are intended:
//!
//! | file | there | here | why |
//! | --- | --- | --- | --- |
//! | `a.b` after `a.b.c` | never matches | matches | a rule is a rule |
//! | `a.b` again, later in the file | takes the first one's rank away | never matches | the same |
//! | `%` in a template | garbage | stays | it is only a character |
//! | `$1` beside `$11` in a template | garbage | each its own | the same |
//! | one name, other help | the page fails | the first help | one family has one help |
//! | ordering off, a literal edge leads nowhere | sometimes unmatched | goes back | what a rule says holds |
//! | `prefix_*` within a segment | refused | taken, `*` captures | asked for by its users |
//! | `timer_type`, `buckets`, `quantiles` of old files | refused since 0.24 | taken | files live long |
//! | buckets that do not rise, quantiles beyond 1, times below 0 | ends the process, or nonsense | refused | found at the start |
//!
//! This module does not escape names, and does not apply the tags of the line, `honor_labels` and `scale`. The
//! code that creates the series does.

use std::path::Path;
use std::time::Duration;

use regex::Regex;
use settings::ConfigError;

use crate::EventKind;
use crate::registry::{HistogramOptions, SummaryOptions};

mod file;
mod glob;
mod lint;
mod names;
mod pattern;
mod regexes;
mod template;

#[cfg(test)]
mod tests;

use glob::{Glob, Globs, Precedence};
pub use names::NonAsciiNames;
use regexes::Regexes;
use template::Template;

/// A mapping file, checked and compiled.
#[derive(Debug)]
pub struct Mapping {
    /// Settings of metrics that no rule matches.
    pub unmapped: Settings,
    rules: Vec<Rule>,
    globs: Globs,
    regexes: Regexes,
    /// Rules that can never match, and references to groups that do not exist. Each warning begins with a line number.
    pub warnings: Vec<String>,
}

/// An entry of the file: which names it matches, and what they become.
#[derive(Clone, Debug)]
pub struct Rule {
    /// Pattern as written.
    pub pattern: String,
    /// Line of the file, from 1.
    pub line: u64,
    /// The only kind of sample it is for.
    pub metric_type: Option<MetricType>,
    /// Counts or discards.
    pub action: Action,
    /// Settings of the rule's series.
    pub settings: Settings,
    name: Template,
    /// By their names.
    labels: Vec<(String, Template)>,
    matcher: Matcher,
}

#[derive(Clone, Debug)]
enum Matcher {
    Glob(Glob),
    Regex(Regex),
}

/// `match_type` of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MatchType {
    /// Segments between dots, `*` for any.
    #[default]
    Glob,
    /// A regular expression in Go's syntax that is found anywhere in the name.
    Regex,
}

/// `action` of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Action {
    /// Make a series.
    #[default]
    Map,
    /// Discard, and count that.
    Drop,
}

/// How series of a rule (or of no rule) are kept.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Help; `None` for the default text.
    pub help: Option<String>,
    /// Type of metric for `ms`, `h` and `d`.
    pub observer: Observer,
    /// Options of summaries.
    pub summary: SummaryOptions,
    /// Options of histograms.
    pub histogram: HistogramOptions,
    /// Zero for never.
    pub ttl: Duration,
    /// Tags of the line win over labels of the rule.
    pub honor_labels: bool,
    /// Applied to every value, after milliseconds have become seconds.
    pub scale: Option<f64>,
    /// Whether a gauge value with a sign changes the gauge or replaces its value.
    pub signed_gauges: SignedGauges,
    /// How characters outside ASCII are written in the names of metrics and tags.
    pub non_ascii_names: NonAsciiNames,
    /// Names of the tags and labels that are removed, in the form of a [`crate::Tag`]. Series that differ only in them are added up.
    pub drop_labels: Vec<String>,
}

/// `signed_gauges`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SignedGauges {
    /// `-5` subtracts 5, as in the original statsd.
    #[default]
    Shift,
    /// `-5` is the new value, as in DogStatsD.
    Set,
}

/// `observer_type`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Observer {
    /// Quantiles.
    #[default]
    Summary,
    /// Buckets.
    Histogram,
}

/// `match_metric_type`: the kind of sample that is being mapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MetricType {
    /// `c`.
    Counter,
    /// `g` and `s`.
    Gauge,
    /// `ms`, `h` and `d`.
    Observer,
}

/// Result of applying a rule to a name.
#[derive(Clone, Debug)]
pub struct MappedName<'a> {
    /// The rule that won.
    pub rule: &'a Rule,
    /// The metric's name, templates expanded, not yet escaped.
    pub name: String,
    /// Labels of the rule, templates expanded, in the order of their names.
    pub labels: Vec<(&'a str, String)>,
}

// === impl MetricType ===

impl From<EventKind> for MetricType {
    fn from(kind: EventKind) -> Self {
        match kind {
            EventKind::Counter => Self::Counter,
            EventKind::Observer => Self::Observer,
            EventKind::Gauge | EventKind::Set | EventKind::Event | EventKind::Check => Self::Gauge,
        }
    }
}

// === impl Mapping ===

impl Default for Mapping {
    /// No rules; histograms have no native buckets, as without a file.
    fn default() -> Self {
        Self {
            unmapped: Settings::default(),
            rules: Vec::new(),
            globs: Globs::new(Precedence::FileOrder),
            regexes: Regexes::default(),
            warnings: Vec::new(),
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            help: None,
            observer: Observer::Summary,
            summary: SummaryOptions {
                quantiles: vec![(0.5, 0.05), (0.9, 0.01), (0.99, 0.001)],
                max_age: Duration::from_secs(600),
                age_buckets: 5,
                buf_cap: 500,
            },
            histogram: HistogramOptions {
                buckets: vec![
                    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
                ],
                native_bucket_factor: 0.0,
                native_max_buckets: 256,
            },
            ttl: Duration::ZERO,
            honor_labels: false,
            scale: None,
            signed_gauges: SignedGauges::default(),
            non_ascii_names: NonAsciiNames::default(),
            drop_labels: Vec::new(),
        }
    }
}

impl Mapping {
    /// Reads, checks and compiles the text of `file`, of at most 4 MiB.
    ///
    /// # Errors
    /// The first error in the file.
    pub fn parse(file: &Path, text: &str) -> Result<Self, ConfigError> {
        file::parse(file, text, NonAsciiNames::Encode)
    }

    /// Like [`Mapping::parse`], with the names of `statsd_exporter` as the default.
    ///
    /// # Errors
    /// The first error in the file.
    pub fn parse_as_exporter(file: &Path, text: &str) -> Result<Self, ConfigError> {
        file::parse(file, text, NonAsciiNames::Replace)
    }

    /// The rules in the order of the file.
    #[must_use]
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// Finds the rule for a name as it stands in a line (dots and all): the first glob of the file
    /// that matches (or, without ordering, the most literal), else the first regular expression.
    #[must_use]
    pub fn find(&self, name: &str, metric_type: MetricType) -> Option<MappedName<'_>> {
        if let Some(rule) = self.globs.find(name, metric_type) {
            return Some(self.rules[rule].expand_glob(name));
        }
        self.regexes
            .candidates(name)
            .map(|rule| &self.rules[rule])
            .filter(|rule| rule.metric_type.is_none_or(|wanted| wanted == metric_type))
            .find_map(|rule| rule.captured(name))
    }
}

// === impl Rule ===

impl Rule {
    /// Expands the templates for a name that the tree has found to match.
    fn expand_glob(&self, name: &str) -> MappedName<'_> {
        let captures = match &self.matcher {
            Matcher::Glob(glob) => glob.captures(name),
            Matcher::Regex(_) => Vec::new(),
        };
        self.mapped(|number| captures.get(number - 1).copied())
    }

    /// Matches the regular expression and expands the templates.
    fn captured(&self, name: &str) -> Option<MappedName<'_>> {
        let Matcher::Regex(regex) = &self.matcher else {
            return None;
        };
        let captures = regex.captures(name)?;
        Some(self.mapped(|number| captures.get(number).map(|group| group.as_str())))
    }

    fn mapped<'c>(&self, capture: impl Fn(usize) -> Option<&'c str>) -> MappedName<'_> {
        let labels = self
            .labels
            .iter()
            .map(|(name, template)| (name.as_str(), template.expand(&capture)));
        MappedName {
            rule: self,
            name: self.name.expand(&capture),
            labels: labels.collect(),
        }
    }
}
