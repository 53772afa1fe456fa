//! `rules` and `metricCustomizers`.

use jmx::{AttributeInfo, Number, Value};
use settings::values::Entries;
use settings::{ConfigError, Field, yaml};

use super::keys::{CustomizerKeys, ExtraMetricKeys, RuleKeys};

/// Maximum number of rules of a file.
const RULES_MAX: usize = 10_000;

/// A rule as written.
#[derive(Clone, Debug, PartialEq)]
pub struct RuleConfig {
    /// Line where it begins, from 1.
    pub line: u64,
    /// Line of the pattern, from 1.
    pub pattern_line: u64,
    /// `pattern`; a rule without one fits everything.
    pub pattern: Option<String>,
    /// `name`; without one the default format names the series.
    pub name: Option<String>,
    /// `value`; without one (or with an empty one) it is the attribute's.
    pub value: Option<String>,
    /// `valueFactor`, 1 by default.
    pub value_factor: f64,
    pub help: Option<String>,
    /// `labels`, sorted by key.
    pub labels: Vec<(String, String)>,
    /// `type`.
    pub kind: RuleKind,
    /// `cache`: the pattern sees `<cache>` in place of the value.
    pub cache: bool,
    pub attr_name_snake_case: bool,
}

/// `type` of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RuleKind {
    /// `UNTYPED`, `UNKNOWN` or none.
    #[default]
    Unknown,
    Gauge,
    Counter,
    /// Anything else: no kind of its own, but not the same as the others either.
    Other(String),
}

#[derive(Clone, Debug, PartialEq)]
pub struct MetricCustomizer {
    /// `mbeanFilter.domain`.
    pub domain: String,
    /// `mbeanFilter.properties`: all of these must be among those of the bean.
    pub properties: Vec<(String, String)>,
    pub attributes_as_labels: Vec<String>,
    /// `extraMetrics`, as attributes that are added to the bean.
    pub extra_metrics: Vec<(AttributeInfo, Value)>,
}

/// Reads `rules`.
pub(super) fn rules(at: &Field<'_>) -> Result<Vec<RuleConfig>, ConfigError> {
    let items = at.items()?;
    if items.len() > RULES_MAX {
        return Err(at.error(format!(
            "found {} rules: expected at most {RULES_MAX}",
            items.len()
        )));
    }
    items.iter().map(rule).collect()
}

fn rule(at: &Field<'_>) -> Result<RuleConfig, ConfigError> {
    let keys: RuleKeys = at.deserialize()?;
    let has_labels = keys.labels.is_some();
    let kind = match keys.r#type.as_deref() {
        None | Some("UNTYPED" | "UNKNOWN") => RuleKind::Unknown,
        Some("GAUGE") => RuleKind::Gauge,
        Some("COUNTER") => RuleKind::Counter,
        Some(other) => RuleKind::Other(other.to_owned()),
    };
    let rule = RuleConfig {
        line: at.node().line,
        pattern_line: at.at("pattern").node().line,
        pattern: keys.pattern,
        name: keys.name,
        value: keys.value.filter(|value| !value.is_empty()),
        value_factor: keys.value_factor.map_or(1.0, |factor| factor.0),
        help: keys.help,
        labels: sorted(keys.labels.unwrap_or_default()),
        kind,
        cache: keys.cache,
        attr_name_snake_case: keys.attr_name_snake_case,
    };
    if rule.name.is_none() && (has_labels || rule.help.is_some()) {
        return Err(
            at.error("found labels or help without a name: add `name`, the name of the metric")
        );
    }
    if rule.name.is_some() && rule.pattern.is_none() {
        return Err(at.error(
            "found a name without a pattern: add `pattern`, the attributes that the rule \
             applies to",
        ));
    }
    Ok(rule)
}

fn sorted(entries: Entries<Option<String>>) -> Vec<(String, String)> {
    let mut out = Vec::new();
    for (name, value) in entries.0 {
        out.extend(value.map(|value| (name, value)));
    }
    // Java sorts by UTF-16 units; names of labels are ASCII where it matters.
    out.sort();
    out
}

/// Reads `metricCustomizers`.
pub(super) fn customizers(at: &Field<'_>) -> Result<Vec<MetricCustomizer>, ConfigError> {
    at.items()?.iter().map(customizer).collect()
}

fn customizer(at: &Field<'_>) -> Result<MetricCustomizer, ConfigError> {
    let keys: CustomizerKeys = at.deserialize()?;
    let filter = keys.mbean_filter.ok_or_else(|| {
        at.error("mbeanFilter is missing: expected a mapping that chooses the beans")
    })?;
    let domain = filter.domain.ok_or_else(|| {
        at.at("mbeanFilter")
            .error("domain is missing: expected the domain of the beans, such as `java.lang`")
    })?;
    if keys.attributes_as_labels.is_none() && keys.extra_metrics.is_none() {
        let message =
            "found neither attributesAsLabels nor extraMetrics: expected at least one of them";
        return Err(at.error(message));
    }
    let entries = match keys.extra_metrics {
        Some(list) => list.field(at).items()?,
        None => Vec::new(),
    };
    let extra_metrics = entries.iter().map(extra_metric);
    Ok(MetricCustomizer {
        domain,
        properties: sorted(filter.properties),
        attributes_as_labels: keys.attributes_as_labels.unwrap_or_default(),
        extra_metrics: extra_metrics.collect::<Result<_, _>>()?,
    })
}

fn extra_metric(at: &Field<'_>) -> Result<(AttributeInfo, Value), ConfigError> {
    let keys: ExtraMetricKeys = at.deserialize()?;
    let name = keys
        .name
        .ok_or_else(|| at.error("name is missing: expected the name of the extra metric"))?;
    let value = keys
        .value
        .map(|value| value.field(at))
        .ok_or_else(|| at.error("value is missing: expected the value of the extra metric"))?;
    let value = match &value.node().value {
        yaml::Value::Scalar { text, plain: true } => match text.as_str() {
            "true" => Value::Boolean(true),
            "false" => Value::Boolean(false),
            _ => match (text.parse(), text.parse()) {
                (Ok(value), _) => Value::Number(Number::Integer(value)),
                (_, Ok(value)) if text.contains('.') => Value::Number(Number::Double(value)),
                _ => Value::Text(text.clone()),
            },
        },
        yaml::Value::Scalar { text, .. } => Value::Text(text.clone()),
        _ => return Err(value.invalid_value("a number, true, false or a text")),
    };
    let info = AttributeInfo {
        name,
        declared: String::new(),
        description: keys.description.unwrap_or_default(),
        readable: true,
    };
    Ok((info, value))
}

// === impl RuleConfig ===

impl Default for RuleConfig {
    /// The rule of a file without `rules`.
    fn default() -> Self {
        Self {
            line: 0,
            pattern_line: 0,
            pattern: None,
            name: None,
            value: None,
            value_factor: 1.0,
            help: None,
            labels: Vec::new(),
            kind: RuleKind::Unknown,
            cache: false,
            attr_name_snake_case: false,
        }
    }
}
