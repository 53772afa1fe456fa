//! The keys of a rules file, with their defaults and their help. [`http`] has those of `httpServer`.

pub(super) mod http;

use schemars::JsonSchema;
use serde::Deserialize;
use settings::values::{Deferred, Entries, Number, Texts, on};
use settings::{flag_value, scalar, words};

use self::http::HttpServerKeys;
use super::Naming;
use crate::number::java_double;

/// No upper bound but that of Java's `int`.
pub(super) const MAX: usize = i32::MAX as usize;

/// A rules file of `jmx_exporter`, as metrics-adapter reads it.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RulesFileKeys {
    /// Address of the JVM, as `HOST:PORT`.
    pub(super) host_port: Option<Deferred<String>>,
    /// Address of the JVM, as `service:jmx:rmi:///jndi/rmi://HOST:PORT/jmxrmi`; instead of `hostPort`.
    pub(super) jmx_url: Option<Deferred<String>>,
    /// User for the login, or `${VARIABLE}`.
    pub(super) username: Option<String>,
    /// Password of that user, or `${VARIABLE}`.
    pub(super) password: Option<String>,
    /// TLS to the JVM: `true`, or a mapping with options.
    pub(super) ssl: Option<SslValue>,
    /// Seconds after the start in which the JVM is not read.
    pub(super) start_delay_seconds: Option<Number<0, MAX>>,
    /// Seconds after which a scrape gets the last good result.
    pub(super) scrape_timeout_seconds: Option<Number<1, MAX>>,
    /// Write the names of metrics in lower case.
    #[serde(default)]
    pub(super) lowercase_output_name: bool,
    /// Write the names of labels in lower case.
    #[serde(default)]
    pub(super) lowercase_output_label_names: bool,
    /// Metrics whose names end in `_total` are counters.
    #[serde(default)]
    pub(super) infer_counter_type_from_name: bool,
    /// Patterns of the beans that are read. Without this key, all beans are read.
    pub(super) include_object_names: Option<BeanNames>,
    /// Old name of `includeObjectNames`.
    pub(super) whitelist_object_names: Option<BeanNames>,
    /// Patterns of the beans that are left out.
    pub(super) exclude_object_names: Option<BeanNames>,
    /// Old name of `excludeObjectNames`.
    pub(super) blacklist_object_names: Option<BeanNames>,
    /// Leave out the beans of the JVM itself.
    #[serde(default)]
    pub(super) exclude_jvm_metrics: bool,
    /// For each bean, the attributes that are read. With this key, no other bean is read.
    #[serde(default)]
    pub(super) include_object_name_attributes: Entries<Vec<String>>,
    /// For each bean, the attributes that are left out.
    #[serde(default)]
    pub(super) exclude_object_name_attributes: Entries<Vec<String>>,
    /// Stop reading attributes whose values cannot become metrics.
    #[serde(default = "on")]
    pub(super) auto_exclude_object_name_attributes: bool,
    /// Further labels and metrics for some beans. The first entry that fits a bean is used.
    pub(super) metric_customizers: Option<Deferred<Vec<CustomizerKeys>>>,
    /// Rules that turn attributes into metrics. The first rule that matches is used. Without this key, all attributes
    /// get their default names.
    pub(super) rules: Option<Deferred<Vec<RuleKeys>>>,
    /// Path, TLS and user of the metrics page.
    pub(super) http_server: Option<HttpServerKeys>,
    /// Version of `jmx_exporter` whose metric names are used. Not in `jmx_exporter`.
    #[serde(default)]
    pub(super) naming: NamingWord,
    /// Show the metrics `jvm_*` and `process_*`, as the Java agent does. Without this key, they are shown if
    /// `--jvm-metrics` is set and `excludeJvmMetrics` is not. Not in `jmx_exporter`.
    pub(super) jvm_metrics: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
pub(super) enum SslValue {
    Mapping(Box<SslKeys>),
    Text(SslSwitch),
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct SslKeys {
    /// Whether TLS is used.
    #[serde(default)]
    pub(super) enabled: bool,
    /// Certificate and key that are shown to the JVM.
    pub(super) key_store: Option<KeyStoreKeys>,
    /// Authorities that sign the certificate of the JVM.
    pub(super) trust_store: Option<KeyStoreKeys>,
    /// Allowed versions by their Java names, such as `TLSv1.3`.
    #[serde(default)]
    pub(super) protocols: Texts,
    /// Allowed cipher suites by their Java names.
    #[serde(default)]
    pub(super) ciphers: Texts,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct KeyStoreKeys {
    /// Path of the file.
    #[schemars(required)]
    pub(super) filename: Option<String>,
    /// Type of the store, such as `PKCS12` or `JKS`. Without this key, the content decides.
    pub(super) r#type: Option<String>,
    /// Password of the store, or `${VARIABLE}`.
    pub(super) password: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RuleKeys {
    /// Regular expression for the attributes to which the rule applies. Without it, the rule applies to all.
    pub(super) pattern: Option<String>,
    /// Name of the metric. `$1` stands for the first group of the pattern.
    pub(super) name: Option<String>,
    /// Value of the metric. The default is the value of the attribute.
    pub(super) value: Option<String>,
    /// Factor for the value.
    #[schemars(extend("default" = 1))]
    pub(super) value_factor: Option<Factor>,
    /// Help text of the metric.
    pub(super) help: Option<String>,
    /// Labels of the series. Names and values may have `$1`.
    pub(super) labels: Option<Entries<Option<String>>>,
    /// Type of the metric: `COUNTER`, `GAUGE` or `UNTYPED`.
    pub(super) r#type: Option<String>,
    /// Remember which attributes match. The pattern then sees `<cache>` in place of the value.
    #[serde(default)]
    pub(super) cache: bool,
    /// Write the name of the attribute in snake case before the pattern is matched.
    #[serde(default)]
    pub(super) attr_name_snake_case: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct CustomizerKeys {
    /// The beans to which the entry applies.
    #[schemars(required)]
    pub(super) mbean_filter: Option<FilterKeys>,
    /// Attributes whose values become labels of the bean's metrics.
    pub(super) attributes_as_labels: Option<Vec<String>>,
    /// Metrics with a fixed value that are added to the bean.
    pub(super) extra_metrics: Option<Deferred<Vec<ExtraMetricKeys>>>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct FilterKeys {
    /// Domain of the beans, such as `java.lang`.
    #[schemars(required)]
    pub(super) domain: Option<String>,
    /// Properties that a bean must have.
    #[serde(default)]
    pub(super) properties: Entries<Option<String>>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct ExtraMetricKeys {
    /// Name that is used like that of an attribute.
    #[schemars(required)]
    pub(super) name: Option<String>,
    /// A number, a boolean or a text.
    #[schemars(required)]
    pub(super) value: Option<Deferred<String>>,
    /// Description that is used like that of an attribute.
    pub(super) description: Option<String>,
}

pub(super) type BeanNames = Deferred<Vec<String>>;

scalar!(pub(super) Factor(f64), "a number", java_double);
scalar!(pub(super) SslSwitch(bool) as bool, "true, false or a mapping", |text| {
    flag_value(text).filter(|_| text != "0" && text != "1")
});
words!(
    #[derive(Default)]
    pub(super) NamingWord(Naming),
    [("jmx_1.x", Naming::V1), ("jmx_0.20", Naming::V0)]
);
