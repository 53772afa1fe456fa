//! The keys of inputs and modules. The key `type` decides which of these structs are read from the same mapping.

use std::collections::BTreeMap;
use std::time::Duration;

use management::settings::values::{
    Bytes, Deferred, Entries, FilePath, Number, Texts, Time, Union,
};
use management::settings::{scalar, schema, words};
use regex::{Regex, RegexBuilder};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;

use super::TlsKeys;

/// Default number of cached statsd lines. A cache miss costs five times as much as a hit.
pub(crate) const CACHE_SIZE: usize = 65_536;
/// Default receive buffer. The kernel's default holds a few hundred datagrams, but a burst has thousands.
pub(crate) const READ_BUFFER: usize = 4 << 20;
pub(crate) const GRAPHITE_TTL: Duration = Duration::from_secs(300);
/// Five times the default export interval of the SDKs.
pub(crate) const OTLP_TTL: Duration = Duration::from_secs(300);
pub(crate) const RELAY_PACKET_BYTES_MAX: usize = 1400;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct InputKeys {
    /// Type of the input.
    pub(crate) r#type: InputType,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ModuleKeys {
    /// Type of the targets.
    pub(crate) r#type: ModuleType,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Source {
    Statsd,
    Graphite,
    Otlp,
    Pulled(PulledSource),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum PulledSource {
    Jmx,
    Attach,
    Jolokia,
    Json,
    Prometheus,
}

// === pushed inputs ===

/// For `statsd` and `graphite`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ListenKeys {
    /// UDP listen address, such as `":9125"`, or a list.
    #[serde(default)]
    pub(crate) udp: Texts,
    /// TCP listen address, or a list.
    #[serde(default)]
    pub(crate) tcp: Texts,
    /// `statsd_exporter` mapping file. All `statsd` inputs share one mapping and `dialects`; all `graphite` inputs
    /// share one mapping and `ttl`.
    pub(crate) mapping: Option<FilePath>,
}

/// A key that is missing here keeps the value that an earlier input has given it.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct StatsdKeys {
    /// Path of a Unix datagram socket to create. A stale socket is replaced.
    pub(crate) unixgram: Option<FilePath>,
    /// Permissions of the Unix socket, in octal.
    #[schemars(extend("default" = 755))]
    pub(crate) unixgram_mode: Option<FileMode>,
    /// Accepted tag formats: `dogstatsd`, `influxdb`, `librato`, `signalfx`. Defaults to all.
    pub(crate) dialects: Option<Texts>,
    /// Socket receive buffer, in bytes.
    #[schemars(extend("default" = READ_BUFFER))]
    pub(crate) read_buffer: Option<Bytes<0, { 1 << 30 }>>,
    /// Number of statsd lines to cache.
    #[schemars(extend("default" = CACHE_SIZE))]
    pub(crate) cache_size: Option<Number<0, 10_000_000>>,
    /// Targets to forward all lines to: `udp://HOST:PORT`, `tcp://HOST:PORT` or `unix:///PATH`.
    #[serde(default)]
    pub(crate) relay: Texts,
    /// Maximum size of a relayed packet, in bytes.
    #[schemars(extend("default" = RELAY_PACKET_BYTES_MAX))]
    pub(crate) relay_packet_length: Option<Bytes<1, 65_507>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct GraphiteKeys {
    /// Idle time after which a Graphite series expires.
    #[schemars(extend("default" = Time(GRAPHITE_TTL)))]
    pub(crate) ttl: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct OtlpKeys {
    /// Listen address for gRPC and HTTP, such as `":4317"`, or a list.
    pub(crate) listen: Texts,
    /// Idle time after which a sender expires. It must exceed the export interval.
    #[schemars(extend("default" = Time(OTLP_TTL)))]
    pub(crate) ttl: Option<Time>,
    /// Counters and histograms that keep one series for each process, such as `[db.commits, "pg.*"]`.
    #[serde(default)]
    pub(crate) per_process: Texts,
}

// === pulled inputs and modules ===

/// For all pulled inputs.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct PulledKeys {
    /// Name in logs and in the `input` label. Defaults to type and list index.
    pub(crate) name: Option<String>,
    /// Labels to add to every series, such as `{cluster: a}`.
    #[serde(default)]
    pub(crate) labels: Entries<String>,
    /// Scrape timeout; Prometheus can only shorten it.
    pub(crate) timeout: Option<Time>,
    /// Delay between process start and the first scrape.
    pub(crate) start_delay: Option<Time>,
}

/// For `jmx`, `attach` and `jolokia`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct RulesKeys {
    /// `jmx_exporter` rules file. Without one, all MBeans are exported under default names.
    pub(crate) rules: Option<FilePath>,
}

/// For an input of the type `jmx`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct TargetKeys {
    /// JMX address, such as `kafka:9999`. Overrides the rules file.
    pub(crate) target: Option<Deferred<String>>,
}

/// For `jmx` and the inputs over HTTP.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct LoginKeys {
    /// User name. Overrides the rules file.
    pub(crate) username: Option<String>,
    /// Password, or `${VARIABLE}`.
    pub(crate) password: Option<String>,
    /// File containing the password.
    pub(crate) password_file: Option<FilePath>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct JmxKeys {
    /// Connect to the RMI host that the JVM advertises, instead of always `target`. Ignored for replicas.
    pub(crate) advertised_host: Option<bool>,
    /// TLS for JMX, with the keys of [`web.tls`](#tls-and-authentication). `registry: false` exempts the RMI registry.
    pub(crate) tls: Option<Deferred<JmxTls>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct RegistryKeys {
    /// Use TLS for the RMI registry too.
    #[serde(default = "management::settings::values::on")]
    pub(crate) registry: bool,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct AttachKeys {
    /// PID of the JVM.
    pub(crate) pid: Option<Number<1, { 1 << 22 }>>,
    /// Regex that matches the JVM's command line, instead of `pid`.
    pub(crate) command: Option<CommandPattern>,
}

/// For an input over HTTP.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct UrlKeys {
    /// HTTP or HTTPS URL of the Jolokia agent, JSON document or metrics endpoint.
    pub(crate) url: Option<String>,
}

/// For `jmx` and the inputs over HTTP.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ReplicaKeys {
    /// `true` reads each address of the host, and adds the label `replica`. `false` takes all addresses for one
    /// server, such as a load balancer. Without this key, `--replicas` decides.
    pub(crate) replicas: Option<bool>,
}

/// For a module of the type `jolokia` or `json`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct PathKeys {
    /// Scrape targets over HTTPS.
    #[serde(default)]
    pub(crate) https: bool,
    /// Path on each target.
    #[serde(default = "root_path")]
    pub(crate) path: String,
}

/// For inputs and modules over HTTP.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct HttpKeys {
    /// HTTP headers to send, such as `{X-Tenant: a}`.
    pub(crate) headers: Option<Deferred<BTreeMap<String, String>>>,
    /// TLS for HTTPS, with the keys of [`web.tls`](#tls-and-authentication).
    pub(crate) tls: Option<Deferred<TlsKeys>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct JsonKeys {
    /// Mapping file for JSON paths: `{"a": {"b": [7]}}` is the gauge `a.b.0`.
    pub(crate) mapping: Option<FilePath>,
    /// Prefix for all JSON paths.
    #[serde(default)]
    pub(crate) prefix: String,
    /// Drop JSON values that match no rule.
    #[serde(default)]
    pub(crate) strict: bool,
}

// === values ===

words!(
    pub(crate) InputType(Source),
    [
        ("statsd", Source::Statsd),
        ("graphite", Source::Graphite),
        ("otlp", Source::Otlp),
        ("jmx", Source::Pulled(PulledSource::Jmx)),
        ("attach", Source::Pulled(PulledSource::Attach)),
        ("jolokia", Source::Pulled(PulledSource::Jolokia)),
        ("json", Source::Pulled(PulledSource::Json)),
        ("prometheus", Source::Pulled(PulledSource::Prometheus)),
    ],
    "prometheus, statsd, graphite, otlp, jmx, attach, jolokia or json"
);
words!(
    pub(crate) ModuleType(PulledSource),
    [("jmx", PulledSource::Jmx), ("jolokia", PulledSource::Jolokia), ("json", PulledSource::Json)],
    "jmx, jolokia or json"
);
scalar!(pub(crate) FileMode(u32), "an octal mode such as 755", |text| {
    u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777)
});
scalar!(pub(crate) CommandPattern(Regex), "a regular expression", |text| {
    RegexBuilder::new(text).size_limit(1 << 20).build().ok()
});

fn root_path() -> String {
    "/".to_owned()
}

// === schemas ===

/// Stands for an input of any type in the schema.
pub(crate) enum AnyInput {}
/// Stands for a module of any type in the schema.
pub(crate) enum AnyModule {}
/// Stands for `tls` of the type `jmx` in the schema.
pub(crate) enum JmxTls {}

schema!(AnyInput, any_input);
schema!(AnyModule, any_module);
schema!(JmxTls, |generator| Union::of::<TlsKeys>(generator)
    .and::<RegistryKeys>()
    .schema());

fn any_input(generator: &mut SchemaGenerator) -> Schema {
    fn pushed<'g>(generator: &'g mut SchemaGenerator, name: &str) -> Union<'g> {
        let input = Union::of::<InputKeys>(generator).when("type", &[name]);
        input.and::<ListenKeys>()
    }
    fn pulled<'g>(generator: &'g mut SchemaGenerator, name: &str) -> Union<'g> {
        let input = Union::of::<InputKeys>(generator).when("type", &[name]);
        input.and::<PulledKeys>()
    }

    json_schema!({"anyOf": [
        pushed(generator, "statsd").and::<StatsdKeys>().schema(),
        pushed(generator, "graphite").and::<GraphiteKeys>().schema(),
        Union::of::<InputKeys>(generator).when("type", &["otlp"]).and::<OtlpKeys>().schema(),
        jmx(pulled(generator, "jmx")).and::<TargetKeys>().and::<ReplicaKeys>().schema(),
        pulled(generator, "attach").and::<RulesKeys>().and::<AttachKeys>().schema(),
        http(pulled(generator, "jolokia")).and::<UrlKeys>().and::<ReplicaKeys>().and::<RulesKeys>().schema(),
        http(pulled(generator, "json")).and::<UrlKeys>().and::<ReplicaKeys>().and::<JsonKeys>().schema(),
        http(pulled(generator, "prometheus")).and::<UrlKeys>().and::<ReplicaKeys>().schema(),
    ]})
}

fn any_module(generator: &mut SchemaGenerator) -> Schema {
    fn module<'g>(generator: &'g mut SchemaGenerator, name: &str) -> Union<'g> {
        Union::of::<ModuleKeys>(generator).when("type", &[name])
    }

    json_schema!({"anyOf": [
        jmx(module(generator, "jmx")).schema(),
        http(module(generator, "jolokia")).and::<PathKeys>().and::<RulesKeys>().schema(),
        http(module(generator, "json")).and::<PathKeys>().and::<JsonKeys>().schema(),
    ]})
}

fn jmx(keys: Union<'_>) -> Union<'_> {
    keys.and::<RulesKeys>().and::<LoginKeys>().and::<JmxKeys>()
}

fn http(keys: Union<'_>) -> Union<'_> {
    keys.and::<LoginKeys>().and::<HttpKeys>()
}
