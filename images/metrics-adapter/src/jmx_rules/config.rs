//! Reads the rules file of `jmx_exporter`.
//!
//! The parser accepts what the original accepts: unknown keys are ignored, numbers may stand for strings, and `yes` and
//! `on` are true. An error names the line and the key.

mod connection;
mod http;
pub(super) mod rule;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use jmx::ObjectName;
use jmx::url::Address;
use management::settings::Field;
use management::settings::yaml::{Key, Node, Value, integer};
use management::{ConfigError, Environment, Location, Secret};

pub use connection::{JmxTls, StoreFile};
pub use http::{
    BasicAuthentication, HashFunction, HttpServerConfig, HttpThreads, HttpTls, PasswordCheck,
};
pub use rule::{ExtraMetric, ExtraValue, MetricCustomizer, RuleConfig, RuleKind};

use super::pattern::Pattern;
use super::template::broken_templates;

/// No upper bound but that of Java's `int`.
const MAX: u32 = i32::MAX as u32;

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
    /// `naming`, ours: how names are treated on their way out.
    pub naming: Naming,
    /// `jvmMetrics`, ours: `jvm_*` and `process_*` as the Java agent has them.
    pub jvm_metrics: bool,
    /// Unknown keys, and references to groups that a pattern does not have. Each warning begins with a line number.
    pub warnings: Vec<String>,
    /// Patterns of the rules, compiled; of no use unless there is one for each rule.
    pub(super) patterns: Vec<Option<Pattern>>,
}

/// How names are treated on their way out.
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
        Self {
            address: None,
            username: None,
            password: None,
            tls: JmxTls::default(),
            start_delay: Duration::ZERO,
            scrape_timeout: None,
            lowercase_output_name: false,
            lowercase_output_label_names: false,
            infer_counter_type_from_name: false,
            include: None,
            exclude: Vec::new(),
            exclude_jvm_metrics: false,
            include_attributes: Vec::new(),
            exclude_attributes: Vec::new(),
            auto_exclude_attributes: true,
            customizers: Vec::new(),
            rules: vec![RuleConfig::default()],
            http: HttpServerConfig::default(),
            naming: Naming::default(),
            jvm_metrics: false,
            warnings: Vec::new(),
            patterns: Vec::new(),
        }
    }
}

impl JmxConfig {
    /// Reads and checks the text of `file`. `env` gives variables for `password: ${NAME}`.
    ///
    /// # Errors
    /// The first thing wrong.
    pub fn parse(file: &Path, text: &str, env: &dyn Environment) -> Result<Self, ConfigError> {
        // If a key is written twice, the last value counts, as in `jmx_exporter`.
        let (mut root, _) = Node::parse_lenient(file, text)?;
        print_as_java(&mut root);
        let top = Field::top(file, &root).map()?;
        let seconds = |name, min| {
            let seconds = top.read(name, |it| it.number(min..=MAX))?;
            Ok(seconds.map(|seconds| Duration::from_secs(seconds.into())))
        };
        let flag = |name| Ok(top.read(name, Field::boolean)?.unwrap_or(false));
        let mut config = Self {
            address: connection::address(&top)?,
            username: connection::resolved(&top, "username", env)?.filter(|user| !user.is_empty()),
            password: connection::secret(&top, "password", env)?,
            tls: connection::tls(&top, env)?,
            start_delay: seconds("startDelaySeconds", 0)?.unwrap_or_default(),
            scrape_timeout: seconds("scrapeTimeoutSeconds", 1)?,
            lowercase_output_name: flag("lowercaseOutputName")?,
            lowercase_output_label_names: flag("lowercaseOutputLabelNames")?,
            infer_counter_type_from_name: flag("inferCounterTypeFromName")?,
            include: names(&top, "includeObjectNames", "whitelistObjectNames")?,
            exclude: names(&top, "excludeObjectNames", "blacklistObjectNames")?.unwrap_or_default(),
            exclude_jvm_metrics: flag("excludeJvmMetrics")?,
            include_attributes: attributes(&top, "includeObjectNameAttributes")?,
            exclude_attributes: attributes(&top, "excludeObjectNameAttributes")?,
            auto_exclude_attributes: top
                .read("autoExcludeObjectNameAttributes", Field::boolean)?
                .unwrap_or(true),
            customizers: rule::customizers(&top)?,
            rules: rule::rules(&top)?,
            http: http::http(&top, env)?,
            naming: naming(&top)?,
            jvm_metrics: flag("jvmMetrics")?,
            warnings: Vec::new(),
            patterns: Vec::new(),
        };
        let warning = |(key, error): (String, ConfigError)| {
            format!(
                "{}: {key}: has no effect, because the key is misspelled or not supported",
                error.line().unwrap_or_default()
            )
        };
        config
            .warnings
            .extend(top.unread().into_iter().map(warning));
        config.compile(file)?;
        Ok(config)
    }

    /// Compiles patterns, and looks whether templates fit them.
    fn compile(&mut self, file: &Path) -> Result<(), ConfigError> {
        for (index, rule) in self.rules.iter().enumerate() {
            let compiled = rule.pattern.as_deref().map(Pattern::compile).transpose();
            let pattern = compiled.map_err(|message| {
                let location = Location::File(file.to_owned(), Some(rule.pattern_line));
                ConfigError::message(location, format!("rules[{index}].pattern: {message}"))
            })?;
            if let Some(what) = broken_templates(rule, pattern.as_ref()) {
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
            let real = || text.parse::<f64>().ok().filter(|_| text.contains('.'));
            let printed = match text.as_str() {
                "True" | "TRUE" => Some("true".to_owned()),
                "False" | "FALSE" => Some("false".to_owned()),
                number => integer(number).map(|number| number.to_string()),
            };
            *text = printed
                .or_else(|| Some(format!("{:?}", real()?)))
                .unwrap_or(text.clone());
        }
        Value::Scalar { .. } => {}
        Value::List(items) => items.iter_mut().for_each(print_as_java),
        Value::Map(map) => map
            .pairs
            .iter_mut()
            .for_each(|(_, node)| print_as_java(node)),
    }
}

fn names(top: &Field<'_>, name: &str, alias: &str) -> Result<Option<Vec<ObjectName>>, ConfigError> {
    let Some(at) = top.member(name).or_else(|| top.member(alias)) else {
        return Ok(None);
    };
    let name = |at: &Field<'_>| ObjectName::parse(&at.text()?).map_err(|error| at.error(error));
    at.items()?
        .iter()
        .map(name)
        .collect::<Result<_, _>>()
        .map(Some)
}

fn attributes(top: &Field<'_>, name: &str) -> Result<Vec<BeanAttributes>, ConfigError> {
    let Some(at) = top.member(name) else {
        return Ok(Vec::new());
    };
    let entry = |(name, at): (&Key, Field<'_>)| {
        let bean = ObjectName::parse(&name.text).map_err(|error| at.error(error))?;
        let attributes = at
            .items()?
            .iter()
            .map(Field::text)
            .collect::<Result<_, _>>()?;
        Ok(BeanAttributes { bean, attributes })
    };
    at.entries()?.into_iter().map(entry).collect()
}

fn naming(top: &Field<'_>) -> Result<Naming, ConfigError> {
    let namings = [("jmx_1.x", Naming::V1), ("jmx_0.20", Naming::V0)];
    Ok(top
        .read("naming", |it| it.choice(&namings))?
        .unwrap_or_default())
}
