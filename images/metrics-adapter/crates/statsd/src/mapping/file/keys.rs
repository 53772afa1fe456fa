//! The keys of a mapping file, with their help.

use schemars::JsonSchema;
use serde::Deserialize;
use settings::values::{Deferred, Entries, List};
use settings::{Expected, scalar, words};

use super::numbers::{Bound, Count, Finite, GoDuration, Share};
use crate::mapping::{Action, MatchType, MetricType, NonAsciiNames, Observer, SignedGauges};

const NAME: &str =
    "a name of letters, digits, `_`, `$1` and `${1}` that does not begin with a digit";

// The memory of every series grows with the limits of lists and counts.
pub(super) type Buckets = List<Bound, 1000>;
pub(super) type DropLabels = List<String, 100>;
pub(super) type Quantiles = List<QuantileKeys, 100>;

/// A mapping file of `statsd_exporter`, as metrics-adapter reads it.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct FileKeys {
    /// Settings of metrics that no rule matches. Rules inherit these settings.
    pub(super) defaults: Option<Deferred<DefaultsKeys>>,
    /// Rules that turn dotted names into names with labels.
    pub(super) mappings: Option<Deferred<Vec<RuleKeys>>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DefaultsKeys {
    /// Type of metric for timers, histograms and distributions. The default is `summary`.
    pub(super) observer_type: Option<ObserverWord>,
    /// Legacy alias of `observer_type`.
    pub(super) timer_type: Option<ObserverWord>,
    /// Whether the patterns of rules are globs or regular expressions.
    #[serde(default)]
    pub(super) match_type: MatchTypeWord,
    /// Let the most specific glob win, instead of the first one in the file.
    #[serde(default)]
    pub(super) glob_disable_ordering: bool,
    /// Idle time after which a series expires. By default, series never expire.
    pub(super) ttl: Option<GoDuration>,
    /// Options of summaries.
    pub(super) summary_options: Option<SummaryKeys>,
    /// Options of histograms.
    pub(super) histogram_options: Option<HistogramKeys>,
    /// Legacy alias of `histogram_options.buckets`.
    pub(super) buckets: Option<Buckets>,
    /// Legacy alias of `summary_options.quantiles`.
    pub(super) quantiles: Option<Quantiles>,
    /// Whether a gauge with a sign, such as `-5`, is changed by that amount (`shift`, the default) or gets that value
    /// (`set`, as DogStatsD clients mean it). Not in `statsd_exporter`.
    pub(super) signed_gauges: Option<SignedGaugesWord>,
    /// Whether a character outside ASCII in the name of a metric or tag becomes its code point, such as `u00f6_`
    /// (`encode`, the default), or `_` (`replace`, the default in `statsd_exporter` mode). Not in `statsd_exporter`.
    pub(super) non_ascii_names: Option<NonAsciiNamesWord>,
    /// Tags and labels to remove. Series that differ only in them are aggregated. The list of a rule replaces that of
    /// the defaults. Not in `statsd_exporter`.
    pub(super) drop_labels: Option<DropLabels>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RuleKeys {
    /// Pattern of the names to which the rule applies, such as `api.*.requests`.
    pub(super) r#match: Option<String>,
    /// Name of the metric. `$1` stands for the first captured part of the pattern.
    pub(super) name: NameTemplate,
    /// Labels of the series. Their values may have `$1`.
    #[serde(default)]
    pub(super) labels: Entries<Option<String>>,
    /// Let a line's tags override the rule's labels.
    #[serde(default)]
    pub(super) honor_labels: bool,
    /// Type of metric for timers, histograms and distributions.
    pub(super) observer_type: Option<ObserverWord>,
    /// Legacy alias of `observer_type`.
    pub(super) timer_type: Option<ObserverWord>,
    /// Whether `match` is a glob or a regular expression.
    pub(super) match_type: Option<MatchTypeWord>,
    /// Help text of the metric.
    pub(super) help: Option<String>,
    /// `drop` discards the lines that match.
    #[serde(default)]
    pub(super) action: ActionWord,
    /// The only type of line to which the rule applies.
    pub(super) match_metric_type: Option<MetricTypeWord>,
    /// Idle time after which a series expires.
    pub(super) ttl: Option<GoDuration>,
    /// Options of summaries.
    pub(super) summary_options: Option<SummaryKeys>,
    /// Options of histograms.
    pub(super) histogram_options: Option<HistogramKeys>,
    /// Multiplier for each value, applied after conversion to seconds.
    pub(super) scale: Option<Finite>,
    /// Legacy alias of `histogram_options.buckets`.
    pub(super) buckets: Option<Buckets>,
    /// Legacy alias of `summary_options.quantiles`.
    pub(super) quantiles: Option<Quantiles>,
    /// Whether a gauge with a sign, such as `-5`, is changed by that amount (`shift`, the default) or gets that value
    /// (`set`, as DogStatsD clients mean it). Not in `statsd_exporter`.
    pub(super) signed_gauges: Option<SignedGaugesWord>,
    /// Whether a character outside ASCII in the name of a metric or tag becomes its code point, such as `u00f6_`
    /// (`encode`, the default), or `_` (`replace`, the default in `statsd_exporter` mode). Not in `statsd_exporter`.
    pub(super) non_ascii_names: Option<NonAsciiNamesWord>,
    /// Tags and labels to remove. Series that differ only in them are aggregated. The list of a rule replaces that of
    /// the defaults. Not in `statsd_exporter`.
    pub(super) drop_labels: Option<DropLabels>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SummaryKeys {
    /// Quantiles to export, each with its error tolerance.
    pub(super) quantiles: Option<Quantiles>,
    /// Length of the sliding window for quantiles.
    pub(super) max_age: Option<GoDuration>,
    /// Number of age buckets in the sliding window.
    pub(super) age_buckets: Option<Count<1000>>,
    /// Number of observations to buffer before they are merged.
    pub(super) buf_cap: Option<Count<1_000_000>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QuantileKeys {
    /// The quantile, such as 0.99.
    pub(super) quantile: Option<Share>,
    /// The tolerated error, such as 0.001.
    pub(super) error: Option<Share>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HistogramKeys {
    /// Upper bounds of the buckets, in increasing order.
    pub(super) buckets: Option<Buckets>,
    /// Growth from one native bucket to the next. With 1, there are only classic buckets.
    pub(super) native_histogram_bucket_factor: Option<Finite>,
    /// The resolution is halved when a native histogram has more buckets than this.
    pub(super) native_histogram_max_buckets: Option<Count<{ u32::MAX }>>,
}

scalar!(pub(super) NameTemplate(String), name_template);
words!(
    pub(super) ObserverWord(Observer),
    [("summary", Observer::Summary), ("histogram", Observer::Histogram), ("", Observer::Summary)]
);
words!(
    #[derive(Default)]
    pub(super) MatchTypeWord(MatchType),
    [("glob", MatchType::Glob), ("regex", MatchType::Regex), ("", MatchType::Glob)]
);
words!(
    #[derive(Default)]
    pub(super) ActionWord(Action),
    [("map", Action::Map), ("drop", Action::Drop), ("", Action::Map)]
);
words!(
    pub(super) MetricTypeWord(MetricType),
    [("counter", MetricType::Counter), ("gauge", MetricType::Gauge), ("observer", MetricType::Observer)]
);
words!(
    pub(super) SignedGaugesWord(SignedGauges),
    [("shift", SignedGauges::Shift), ("set", SignedGauges::Set)]
);
words!(
    pub(super) NonAsciiNamesWord(NonAsciiNames),
    [("replace", NonAsciiNames::Replace), ("encode", NonAsciiNames::Encode)]
);

fn name_template(text: &str) -> Result<String, Expected> {
    match text {
        "" => Err("the name of the metric".into()),
        name if is_name_template(name) => Ok(name.to_owned()),
        _ => Err(NAME.into()),
    }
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
            rest = tail.trim_prefix('}');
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

#[cfg(test)]
mod tests {
    #[test]
    fn generated_files_are_current() {
        config_docs::FileSchema::of::<super::FileKeys>().assert_current("statsd-mapping");
    }
}
