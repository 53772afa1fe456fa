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
    /// JMX user name, or `${VARIABLE}`.
    pub(super) username: Option<String>,
    /// JMX password, or `${VARIABLE}`.
    pub(super) password: Option<String>,
    /// TLS to the JVM: `true`, or a mapping with options.
    pub(super) ssl: Option<SslValue>,
    /// Delay between process start and the first scrape.
    pub(super) start_delay_seconds: Option<Number<0, MAX>>,
    /// Scrape timeout, after which the last good result is served.
    pub(super) scrape_timeout_seconds: Option<Number<1, MAX>>,
    /// Lowercase metric names.
    #[serde(default)]
    pub(super) lowercase_output_name: bool,
    /// Lowercase label names.
    #[serde(default)]
    pub(super) lowercase_output_label_names: bool,
    /// Metrics whose names end in `_total` are counters.
    #[serde(default)]
    pub(super) infer_counter_type_from_name: bool,
    /// Patterns of the MBeans to read. Defaults to all.
    pub(super) include_object_names: Option<BeanNames>,
    /// Legacy alias of `includeObjectNames`.
    pub(super) whitelist_object_names: Option<BeanNames>,
    /// Patterns of the MBeans to skip.
    pub(super) exclude_object_names: Option<BeanNames>,
    /// Legacy alias of `excludeObjectNames`.
    pub(super) blacklist_object_names: Option<BeanNames>,
    /// Skip the JVM's own MBeans.
    #[serde(default)]
    pub(super) exclude_jvm_metrics: bool,
    /// Attributes to read, per MBean. If set, no other MBean is read.
    #[serde(default)]
    pub(super) include_object_name_attributes: Entries<Vec<String>>,
    /// Attributes to skip, per MBean.
    #[serde(default)]
    pub(super) exclude_object_name_attributes: Entries<Vec<String>>,
    /// Stop reading attributes whose values cannot become metrics.
    #[serde(default = "on")]
    pub(super) auto_exclude_object_name_attributes: bool,
    /// Additional labels and metrics for selected MBeans. The first matching entry wins.
    pub(super) metric_customizers: Option<Deferred<Vec<CustomizerKeys>>>,
    /// Rules that turn attributes into metrics. The first rule that matches is used. Without this key, all attributes
    /// get their default names.
    pub(super) rules: Option<Deferred<Vec<RuleKeys>>>,
    /// Path, TLS and authentication of the metrics endpoint.
    pub(super) http_server: Option<HttpServerKeys>,
    /// Version of `jmx_exporter` whose metric names are used. Not in `jmx_exporter`.
    #[serde(default)]
    pub(super) naming: NamingWord,
    /// Export the Java agent's `jvm_*` and `process_*` metrics. Defaults to `--jvm-metrics`, unless `excludeJvmMetrics`
    /// is set. Not in `jmx_exporter`.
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
    /// Client certificate and key.
    pub(super) key_store: Option<KeyStoreKeys>,
    /// CA certificates for verifying the JVM.
    pub(super) trust_store: Option<KeyStoreKeys>,
    /// Allowed TLS versions, such as `TLSv1.3`.
    #[serde(default)]
    pub(super) protocols: Texts,
    /// Allowed cipher suites, by Java name.
    #[serde(default)]
    pub(super) ciphers: Texts,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct KeyStoreKeys {
    /// Path of the file.
    #[schemars(required)]
    pub(super) filename: Option<String>,
    /// Store type, such as `PKCS12` or `JKS`. Detected by default.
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
    /// Multiplier for the value.
    #[schemars(extend("default" = 1))]
    pub(super) value_factor: Option<Factor>,
    /// Help text of the metric.
    pub(super) help: Option<String>,
    /// Labels of the series. Names and values may have `$1`.
    pub(super) labels: Option<Entries<Option<String>>>,
    /// Type of the metric: `COUNTER`, `GAUGE` or `UNTYPED`.
    pub(super) r#type: Option<String>,
    /// Cache which attributes match. The pattern then sees `<cache>` instead of the value.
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
    /// Attribute name that the rules see.
    #[schemars(required)]
    pub(super) name: Option<String>,
    /// A number, boolean or string.
    #[schemars(required)]
    pub(super) value: Option<Deferred<String>>,
    /// Attribute description that the rules see.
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
