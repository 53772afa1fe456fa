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
pub(crate) const RELAY_PACKET_BYTES_MAX: usize = 1400;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct InputKeys {
    /// Kind of the source.
    pub(crate) r#type: InputType,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ModuleKeys {
    /// Kind of the targets.
    pub(crate) r#type: ModuleType,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Source {
    Statsd,
    Graphite,
    Pulled(PulledSource),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum PulledSource {
    Jmx,
    Attach,
    Jolokia,
    Json,
}

// === pushed inputs ===

/// For `statsd` and `graphite`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ListenKeys {
    /// Address on which lines are received over UDP, such as `":9125"`, or a list of addresses.
    #[serde(default)]
    pub(crate) udp: Texts,
    /// Address on which lines are received over TCP, or a list of addresses.
    #[serde(default)]
    pub(crate) tcp: Texts,
    /// Mapping file of `statsd_exporter`. All `statsd` inputs share one mapping and one list of dialects; all
    /// `graphite` inputs share one mapping and one `ttl`.
    pub(crate) mapping: Option<FilePath>,
}

/// A key that is missing here keeps the value that an earlier input has given it.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct StatsdKeys {
    /// Unix datagram socket to create, such as `/run/statsd.sock`. A socket file on which no process listens is replaced.
    pub(crate) unixgram: Option<FilePath>,
    /// Permissions of that socket, in octal.
    #[schemars(extend("default" = 755))]
    pub(crate) unixgram_mode: Option<FileMode>,
    /// Formats of tags that are accepted: `dogstatsd`, `influxdb`, `librato` and `signalfx`; all by default.
    pub(crate) dialects: Option<Texts>,
    /// Receive buffer of the sockets, in bytes.
    #[schemars(extend("default" = READ_BUFFER))]
    pub(crate) read_buffer: Option<Bytes<0, { 1 << 30 }>>,
    /// Statsd lines whose result is cached.
    #[schemars(extend("default" = CACHE_SIZE))]
    pub(crate) cache_size: Option<Number<0, 10_000_000>>,
    /// Targets to which all lines are also sent, such as
    /// `["udp://other:9125", "tcp://other:9125", "unix:///run/other.sock"]`.
    #[serde(default)]
    pub(crate) relay: Texts,
    /// Longest packet to a relay target, in bytes.
    #[schemars(extend("default" = RELAY_PACKET_BYTES_MAX))]
    pub(crate) relay_packet_length: Option<Bytes<1, 65_507>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct GraphiteKeys {
    /// Time after which a Graphite metric without new values disappears.
    #[schemars(extend("default" = Time(GRAPHITE_TTL)))]
    pub(crate) ttl: Option<Time>,
}

// === pulled inputs and modules ===

/// For all pulled inputs.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct PulledKeys {
    /// Name in logs, metrics and the label `input`. By default, the type and the position in the list.
    pub(crate) name: Option<String>,
    /// Labels for all series of this input, such as `{cluster: a}`.
    #[serde(default)]
    pub(crate) labels: Entries<String>,
    /// Longest time for an answer; Prometheus can only shorten it.
    pub(crate) timeout: Option<Time>,
    /// Time after the start of the process in which the input is not read.
    pub(crate) start_delay: Option<Time>,
}

/// For `jmx`, `attach` and `jolokia`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct RulesKeys {
    /// Rules file of `jmx_exporter`. Without one, all beans are shown with their default names.
    pub(crate) rules: Option<FilePath>,
}

/// For an input of the type `jmx`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct TargetKeys {
    /// Address of the JVM, such as `kafka:9999`; replaces `hostPort` or `jmxUrl` in the rules file.
    pub(crate) target: Option<Deferred<String>>,
}

/// For `jmx`, `jolokia` and `json`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct LoginKeys {
    /// User for the login; replaces the one in the rules file.
    pub(crate) username: Option<String>,
    /// Password of that user, or `${VARIABLE}`.
    pub(crate) password: Option<String>,
    /// File with the password.
    pub(crate) password_file: Option<FilePath>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct JmxKeys {
    /// Connect to the host that the JVM advertises. By default, `target` is used for all connections.
    pub(crate) advertised_host: Option<bool>,
    /// TLS to the JMX port, with the keys of [`web.tls`](#tls-and-authentication). `registry: false` reads the RMI
    /// registry without TLS.
    pub(crate) tls: Option<Deferred<JmxTls>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct RegistryKeys {
    /// Whether the RMI registry is read over TLS too.
    #[serde(default = "management::settings::values::on")]
    pub(crate) registry: bool,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct AttachKeys {
    /// Process id of the JVM.
    pub(crate) pid: Option<Number<1, { 1 << 22 }>>,
    /// Regular expression that matches the command line of the JVM, such as `"kafka\\.Kafka"`; instead of `pid`.
    pub(crate) command: Option<CommandPattern>,
}

/// For an input of the type `jolokia` or `json`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct UrlKeys {
    /// Address of the Jolokia agent or of the JSON document, with `http://` or `https://`.
    pub(crate) url: Option<String>,
}

/// For a module of the type `jolokia` or `json`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct PathKeys {
    /// Whether targets are read over HTTPS.
    #[serde(default)]
    pub(crate) https: bool,
    /// Path on each target.
    #[serde(default = "root_path")]
    pub(crate) path: String,
}

/// For `jolokia` and `json`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct HttpKeys {
    /// HTTP headers to send, such as `{X-Tenant: a}`.
    pub(crate) headers: Option<Deferred<BTreeMap<String, String>>>,
    /// TLS to an HTTPS server, with the keys of [`web.tls`](#tls-and-authentication), such as
    /// `{trust-store: trust.p12, trust-store-password-file: word}`.
    pub(crate) tls: Option<Deferred<TlsKeys>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct JsonKeys {
    /// Mapping file for the paths of a JSON document: `{"a": {"b": [7]}}` is the gauge `a.b.0`.
    pub(crate) mapping: Option<FilePath>,
    /// Text before all paths of a JSON document.
    #[serde(default)]
    pub(crate) prefix: String,
    /// Leave out numbers of a JSON document that no rule matches.
    #[serde(default)]
    pub(crate) strict: bool,
}

// === values ===

words!(
    pub(crate) InputType(Source),
    [
        ("statsd", Source::Statsd),
        ("graphite", Source::Graphite),
        ("jmx", Source::Pulled(PulledSource::Jmx)),
        ("attach", Source::Pulled(PulledSource::Attach)),
        ("jolokia", Source::Pulled(PulledSource::Jolokia)),
        ("json", Source::Pulled(PulledSource::Json)),
    ],
    "statsd, graphite, jmx, attach, jolokia or json"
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
        jmx(pulled(generator, "jmx")).and::<TargetKeys>().schema(),
        pulled(generator, "attach").and::<RulesKeys>().and::<AttachKeys>().schema(),
        http(pulled(generator, "jolokia")).and::<UrlKeys>().and::<RulesKeys>().schema(),
        http(pulled(generator, "json")).and::<UrlKeys>().and::<JsonKeys>().schema(),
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
