//! Reads the rules file of `jmx_exporter`.
//!
//! The parser accepts what the original accepts: unknown keys are ignored, numbers may stand for strings, and `yes` and
//! `on` are true. An error names the line and the key.

mod connection;
mod http;
mod keys;
mod rule;
mod templates;
#[cfg(test)]
mod tests;
mod user;

use std::path::Path;
use std::time::Duration;

use jmx::ObjectName;
use jmx::url::Address;
use settings::Field;
use settings::values::Entries;
use settings::yaml::{Node, Value, integer};
use settings::{ConfigError, Environment, Location, Secret};

pub use connection::{JmxTls, StoreFile};
pub use http::{HttpServerConfig, HttpTls};
pub use keys::RulesFileKeys;
pub use rule::{MetricCustomizer, RuleConfig, RuleKind};
pub(crate) use templates::Templates;
pub use user::{Algorithm, Password, User};

use self::keys::BeanNames;
use super::pattern::Pattern;

/// Keys for which `jmx_exporter` refuses null. An empty `rules:` would otherwise show all beans.
const NEVER_NULL: [&str; 8] = [
    "includeObjectNames",
    "whitelistObjectNames",
    "excludeObjectNames",
    "blacklistObjectNames",
    "includeObjectNameAttributes",
    "excludeObjectNameAttributes",
    "metricCustomizers",
    "rules",
];

/// A rules file, checked; patterns compile.
#[derive(Clone, Debug)]
pub struct JmxConfig {
    /// `hostPort` or `jmxUrl`: where the JVM is.
    pub address: Option<Address>,
    pub username: Option<String>,
    pub password: Option<Secret>,
    /// `ssl`: TLS towards the JVM.
    pub tls: JmxTls,
    /// `startDelaySeconds`: scrapes before it has passed since the start are errors.
    pub start_delay: Duration,
    /// `scrapeTimeoutSeconds`: past it the last good result is served and
    /// `jmx_scrape_timeout_total` rises.
    pub scrape_timeout: Option<Duration>,
    pub lowercase_output_name: bool,
    pub lowercase_output_label_names: bool,
    /// `inferCounterTypeFromName`: what ends in `_total` is a counter.
    pub infer_counter_type_from_name: bool,
    /// `includeObjectNames` (or `whitelistObjectNames`); `None` for all.
    pub include: Option<Vec<ObjectName>>,
    /// `excludeObjectNames` (or `blacklistObjectNames`).
    pub exclude: Vec<ObjectName>,
    pub exclude_jvm_metrics: bool,
    /// `includeObjectNameAttributes`; when there is one, no other bean is read.
    pub include_attributes: Vec<BeanAttributes>,
    /// `excludeObjectNameAttributes`.
    pub exclude_attributes: Vec<BeanAttributes>,
    /// `autoExcludeObjectNameAttributes`, true by default.
    pub auto_exclude_attributes: bool,
    /// `metricCustomizers`; the first that fits a bean is used.
    pub customizers: Vec<MetricCustomizer>,
    /// `rules` in their order.
    pub rules: Vec<RuleConfig>,
    pub http: HttpServerConfig,
    /// `naming`, an extension: how metric names are changed before they are exported.
    pub naming: Naming,
    /// `jvmMetrics`, an extension: `jvm_*` and `process_*` as the Java agent has them.
    pub jvm_metrics: bool,
    /// Whether the file leaves it to `--jvm-metrics` to turn these metrics on.
    pub follows_jvm_metrics_flag: bool,
    /// Unknown keys, and references to groups that a pattern does not have. Each warning begins with a line number.
    pub warnings: Vec<String>,
    /// The compiled patterns, one for each rule.
    pub(super) patterns: Vec<Option<Pattern>>,
}

/// How metric names are changed before they are exported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Naming {
    /// `jmx_1.x`: names lose `_total`, `_created`, `_bucket` and `_info`; counters regain `_total`.
    #[default]
    V1,
    /// `jmx_0.20`: names stay as rules make them.
    V0,
}

/// Attributes of one bean, as the file names them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeanAttributes {
    /// The bean; the order of its properties does not matter.
    pub bean: ObjectName,
    /// Names of attributes.
    pub attributes: Vec<String>,
}

// === impl JmxConfig ===

impl Default for JmxConfig {
    /// The configuration of an empty file.
    fn default() -> Self {
        let no_variables: &[(&str, &str)] = &[];
        Self::parse(Path::new(""), "", &no_variables).expect("an empty file is valid")
    }
}

impl JmxConfig {
    /// Reads and checks the text of `file`. `env` gives variables for `password: ${NAME}`.
    ///
    /// # Errors
    /// The first error in the file.
    pub fn parse(file: &Path, text: &str, env: &dyn Environment) -> Result<Self, ConfigError> {
        // If a key is written twice, the last value counts, as in `jmx_exporter`.
        let (mut root, _) = Node::parse_lenient(file, text)?;
        print_as_java(&mut root);
        refuse_null(&mut root);
        let top = Field::top(file, &root);
        let keys: RulesFileKeys = top.deserialize()?;

        let username = connection::resolved(keys.username, &top.at("username"), env)?;
        let include = newer(keys.include_object_names, keys.whitelist_object_names, &top);
        let exclude = newer(keys.exclude_object_names, keys.blacklist_object_names, &top);
        let start_delay = keys
            .start_delay_seconds
            .map_or(0, |seconds| seconds.to_u64());
        let scrape_timeout = keys.scrape_timeout_seconds.map(|seconds| seconds.to_u64());
        let mut config = Self {
            address: connection::address(keys.host_port, keys.jmx_url, &top)?,
            username: username.filter(|user| !user.is_empty()),
            password: connection::secret(keys.password, &top, env)?,
            tls: connection::tls(keys.ssl, &top.at("ssl"), env)?,
            start_delay: Duration::from_secs(start_delay),
            scrape_timeout: scrape_timeout.map(Duration::from_secs),
            lowercase_output_name: keys.lowercase_output_name,
            lowercase_output_label_names: keys.lowercase_output_label_names,
            infer_counter_type_from_name: keys.infer_counter_type_from_name,
            include: include.map(names).transpose()?,
            exclude: exclude.map(names).transpose()?.unwrap_or_default(),
            exclude_jvm_metrics: keys.exclude_jvm_metrics,
            include_attributes: attributes(
                keys.include_object_name_attributes,
                &top.at("includeObjectNameAttributes"),
            )?,
            exclude_attributes: attributes(
                keys.exclude_object_name_attributes,
                &top.at("excludeObjectNameAttributes"),
            )?,
            auto_exclude_attributes: keys.auto_exclude_object_name_attributes,
            customizers: match keys.metric_customizers {
                Some(list) => rule::customizers(&list.field(&top))?,
                None => Vec::new(),
            },
            rules: match keys.rules {
                Some(list) => rule::rules(&list.field(&top))?,
                None => vec![RuleConfig::default()],
            },
            http: match keys.http_server {
                Some(server) => http::http(server, &top.at("httpServer"), env)?,
                None => HttpServerConfig::default(),
            },
            naming: keys.naming.0,
            jvm_metrics: keys.jvm_metrics.unwrap_or(false),
            follows_jvm_metrics_flag: keys.jvm_metrics.is_none() && !keys.exclude_jvm_metrics,
            warnings: Vec::new(),
            patterns: Vec::new(),
        };
        for (key, error) in top.unread() {
            let line = error.line().unwrap_or_default();
            config.warnings.push(format!(
                "{line}: {key}: has no effect, because the key is misspelled or not supported"
            ));
        }
        config.compile(file)?;
        Ok(config)
    }

    /// Compiles patterns, and checks the templates against them.
    fn compile(&mut self, file: &Path) -> Result<(), ConfigError> {
        for (index, rule) in self.rules.iter().enumerate() {
            let pattern = rule
                .pattern
                .as_deref()
                .map(Pattern::compile)
                .transpose()
                .map_err(|message| {
                    let location = Location::File(file.to_owned(), Some(rule.pattern_line));
                    ConfigError::message(location, format!("rules[{index}].pattern: {message}"))
                })?;
            // jmx_exporter notices a missing group only when the rule matches, so this is a warning.
            if let Err(what) = Templates::new(rule, pattern.as_ref()) {
                self.warnings
                    .push(format!("{}: rules[{index}].{what}", rule.line));
            }
            if let RuleKind::Other(kind) = &rule.kind {
                let what = format!("found `{kind}`, expected COUNTER, GAUGE or UNTYPED");
                self.warnings
                    .push(format!("{}: rules[{index}].type: {what}", rule.line));
            }
            self.patterns.push(pattern);
        }
        Ok(())
    }
}

/// The originals make numbers and booleans of plain scalars, and print them where texts are meant.
fn print_as_java(node: &mut Node) {
    match &mut node.value {
        Value::Scalar { text, plain: true } => {
            if let Some(number) = integer(text) {
                *text = number.to_string();
            } else if matches!(text.as_str(), "True" | "TRUE" | "False" | "FALSE") {
                text.make_ascii_lowercase();
            } else if text.contains('.')
                && let Ok(number) = text.parse::<f64>()
            {
                *text = format!("{number:?}");
            }
        }
        Value::Scalar { .. } => {}
        Value::List(items) => items.iter_mut().for_each(print_as_java),
        Value::Map(map) => map
            .pairs
            .iter_mut()
            .for_each(|(_, node)| print_as_java(node)),
    }
}

/// Marks the values of [`NEVER_NULL`] as quoted. Null is then a text, which their types refuse.
fn refuse_null(root: &mut Node) {
    let Value::Map(top) = &mut root.value else {
        return;
    };
    for (key, node) in &mut top.pairs {
        if let Value::Scalar { plain, .. } = &mut node.value
            && NEVER_NULL.contains(&key.text.as_str())
        {
            *plain = false;
        }
    }
}

/// The list under the new name of a key, or else under its old name. Beside the new name, the old one has no effect.
fn newer<'a>(new: Option<BeanNames>, old: Option<BeanNames>, top: &Field<'a>) -> Option<Field<'a>> {
    let old = old.map(|list| list.field(top));
    let Some(new) = new else {
        return old;
    };
    if let Some(old) = old {
        top.forget(old.key());
    }
    Some(new.field(top))
}

fn names(list: Field<'_>) -> Result<Vec<ObjectName>, ConfigError> {
    let name = |at: &Field<'_>| ObjectName::parse(&at.text()?).map_err(|error| at.error(error));
    list.items()?.iter().map(name).collect()
}

fn attributes(
    entries: Entries<Vec<String>>,
    at: &Field<'_>,
) -> Result<Vec<BeanAttributes>, ConfigError> {
    let mut beans = Vec::new();
    for (name, attributes) in entries.0 {
        let bean = ObjectName::parse(&name).map_err(|error| at.at(&name).error(error))?;
        beans.push(BeanAttributes { bean, attributes });
    }
    Ok(beans)
}
