//! Reads a route of the configuration file.

use std::borrow::Cow;
use std::time::Duration;

use axum::http::HeaderValue;
use gathering::hedge::HedgeConfig;
use gathering::json::Pointer;
use gathering::merge::builtin::{Builtin, TableHeader};
use gathering::merge::nested::EqualLists;
use gathering::policy::{Policy, Quorum};
use gathering::shard::ShardNumber;
use management::ConfigError;
use management::settings::values::{Bytes, Deferred, Number, OneOrList, Time};
use management::settings::{Expected, Field, scalar, words};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::leaf::{LEAF, Leaf, LeafKeys, SHARDS_MAX};
use super::merge::{JsonPointer, MERGE, MergeConfig, MergeValue, keeping, merge};
use super::url::canonical;

// Descriptions of valid values, for error messages.
const FRACTION: &str = "a number from 0 to 1, such as 0.9";
const PATH: &str = "a path that begins with `/` and has no `?`, such as /search";
const ORIGIN: &str = "an origin such as https://app.example, or \"*\" for any origin";
const POLICY: &str = "all, best-effort, {min: 0.9} or {first: 1}";

/// Allows any origin, but without credentials.
pub(crate) const ANY_ORIGIN: &str = "*";

/// A route handles the requests for one path.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct RouteKeys {
    /// Request path, such as `/search`. With a trailing `/`, it matches as a prefix; the longest match wins.
    /// Percent-encoded forms match too.
    path: RoutePath,
    /// The servers to query.
    leaf: Deferred<LeafKeys>,
    /// How to combine their responses.
    merge: Deferred<MergeValue>,
    /// JSON pointers to members that are copied from the leaves' responses into the merged one, such as `[/status]`.
    #[serde(default)]
    keep: OneOrList<JsonPointer>,
    /// Number of shards, at most 1,024. Defaults to the length of `shard-urls`, or to 1.
    shards: Option<Number<1, SHARDS_MAX>>,
    /// Deadline for the whole request. The last 10% (at most 500 ms) is reserved for merging, or 20% with a merge
    /// container.
    #[serde(default)]
    timeout: Timeout,
    /// How many shards must respond.
    #[schemars(extend("default" = "all"))]
    policy: Option<PolicyValue>,
    /// Shards that must respond regardless of the policy, such as `[0]`.
    required: Option<Deferred<Vec<Number<0, { SHARDS_MAX - 1 }>>>>,
    /// Lowest fraction of the shards that clients may request with `Scatter-Policy`.
    relax: Option<Fraction>,
    /// Send hedged requests when a leaf is slow: `true`, or a mapping of options.
    #[schemars(extend("default" = false))]
    hedge: Option<HedgeValue>,
    /// Send a canary request to the first shard if no request with the same method has succeeded for this long.
    canary: Option<Time>,
    /// Allow retries and hedged requests for every HTTP method.
    #[serde(default)]
    idempotent: bool,
    /// Allowed CORS origins, such as `https://app.example`. `"*"` allows any origin, without credentials.
    #[serde(default)]
    cors: OneOrList<Origin>,
    /// JSON pointer to a list in the request body, such as `/items`, to divide evenly among the shards: three shards
    /// get `[1,2]`, `[3,4]` and `[5,6,7]`. Shards without entries get `[]`.
    split: Option<JsonPointer>,
    /// Whether the `object` merger turns identical lists `[5]` and `[5]` into `[5,5]` (`join`) or `[5]` (`once`).
    #[schemars(extend("default" = "join"))]
    equal_lists: Option<Deferred<EqualListsWord>>,
    /// Whether the tables that `concat` joins begin with a header row. Required for CSV and TSV, unless their
    /// `Content-Type` has `header=present` or `header=absent`.
    table_header: Option<bool>,
    /// Maximum size of a request body.
    #[serde(default = "Size::mib::<1>")]
    request_max: Size,
    /// Maximum size of one leaf response.
    #[serde(default = "Size::mib::<8>")]
    leaf_max: Size,
    /// Maximum total size of the leaf responses to one request. Does not apply with `format: ndjson`.
    #[serde(default = "Size::mib::<64>")]
    gather_max: Size,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
enum PolicyValue {
    Text(PolicyWord),
    Mapping(PolicyKeys),
}

/// A policy has either `min` or `first`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
struct PolicyKeys {
    /// Fraction of the shards that must respond, such as 0.9.
    min: Option<Fraction>,
    /// Fraction of the remaining time to wait for the other shards once `min` is reached.
    #[serde(default = "Fraction::all")]
    extra_wait: Fraction,
    /// Number of shards that must respond. The other requests are cancelled.
    first: Option<Number<1, SHARDS_MAX>>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
enum HedgeValue {
    Text(bool),
    Mapping(HedgeKeys),
}

/// Options for hedged requests.
#[derive(Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
struct HedgeKeys {
    /// Minimum delay before a hedged request is sent.
    min_delay: Time,
    /// Number of latency samples required before hedging starts.
    min_samples: Number<1, 1_000_000>,
    /// Retry budget: hedged requests and retries allowed per original leaf request.
    budget: Fraction,
    /// Maximum number of hedged requests and retries that the budget can accumulate.
    burst: Number<1, 10_000>,
    /// Hedging pauses while more than this fraction of `--in-flight-max` is in use.
    max_load: Fraction,
}

type Size = Bytes<1, { 1 << 40 }>;

scalar!(RoutePath(String), PATH, path);
scalar!(Origin(String), ORIGIN, origin);
scalar!(
    #[derive(Serialize)]
    Fraction(f64) as f64,
    FRACTION,
    share
);
scalar!(
    #[derive(Serialize)]
    Timeout(Time) as Time,
    timeout
);
words!(
    PolicyWord(Quorum),
    [("all", Quorum::All), ("best-effort", Quorum::BestEffort)],
    POLICY
);
words!(
    EqualListsWord(EqualLists),
    [("join", EqualLists::Joined), ("once", EqualLists::Once)]
);

/// Settings for the requests to one path.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Route {
    /// Path of the requests. If it ends with a slash, all paths that begin with it belong to the route.
    pub(crate) path: String,
    /// The same path, escaped as clients send it.
    pub(super) escaped_path: String,
    pub(crate) shards: usize,
    pub(crate) leaf: Leaf,
    pub(crate) merge: MergeConfig,
    pub(crate) timeout: Duration,
    pub(crate) policy: Policy,
    /// Smallest share of the shards that a client may request with the header `Scatter-Policy`. `None` if clients
    /// cannot change the policy.
    pub(crate) relax: Option<f64>,
    /// Place of a list in the request's body. The list is divided among the shards.
    pub(crate) split: Option<Pointer>,
    pub(crate) hedge: HedgeConfig,
    /// If no request with the same method was served for this time, the first shard is called alone as a test.
    pub(crate) canary: Option<Duration>,
    /// Whether every call may be repeated, whatever its HTTP method is.
    pub(crate) idempotent: bool,
    /// Allowed CORS origins.
    pub(crate) cors: Vec<String>,
    /// Longest body of a request.
    pub(crate) request_bytes_max: u64,
    /// Longest response of one leaf.
    pub(crate) leaf_bytes_max: u64,
    /// Highest total length of the responses to one request.
    pub(crate) gather_bytes_max: u64,
}

// === impl Route ===

impl Route {
    /// The rest of a request's path after the path of this route. `None` if the request does not belong to the route.
    pub(crate) fn below<'p>(&self, path: &'p str) -> Option<Cow<'p, str>> {
        if let Some(rest) = below(path, &self.path) {
            return Some(rest.into());
        }
        // Clients may escape more characters of a path than the configuration file does.
        if !self.escaped_path.contains('%') {
            return None;
        }
        let rest = below(&canonical(path), &self.escaped_path)?.to_owned();
        Some(rest.into())
    }

    /// Length of the route's path. If several routes match a request, the longest path wins.
    pub(crate) fn path_length(&self) -> usize {
        self.escaped_path.len()
    }

    /// Reads a route.
    ///
    /// # Errors
    /// A value is missing or invalid. The error names its line.
    pub(super) fn read(field: &Field<'_>, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        field.require("merge", MERGE)?;
        field.require("leaf", LEAF)?;
        let keys: RouteKeys = field.deserialize()?;

        let merge = merge(&keys.merge.field(field))?;
        let mut merge = keeping(merge, keys.keep, &field.at("keep"))?;
        if let MergeConfig::Builtin(Builtin::Object(equal_lists)) = &mut merge {
            if let Some(chosen) = keys.equal_lists {
                *equal_lists = chosen.read(field)?.0;
            }
        } else if let Some(unused) = keys.equal_lists {
            let unused = unused.field(field);
            let warning = unused.error("has no effect, because the merger is not `object`");
            warnings.push(warning.to_string());
        }

        if let Some(has_header) = keys.table_header {
            let MergeConfig::Builtin(Builtin::Concat(header)) = &mut merge else {
                return Err(field
                    .at("table-header")
                    .error("only `merge: concat` joins tables; remove this setting"));
            };
            *header = if has_header {
                TableHeader::Present
            } else {
                TableHeader::Absent
            };
        }

        let written_shards = keys.shards.map(|shards| shards.0);
        let leaf = Leaf::read(&keys.leaf.field(field), written_shards, warnings)?;
        let shards = written_shards.unwrap_or(leaf.targets.len().max(1));
        let mut required = Vec::new();
        if let Some(list) = keys.required {
            for shard in list.field(field).items()? {
                required.push(ShardNumber(shard.number(0..=shards - 1)?));
            }
        }
        field.finish()?;

        let needs = needs(keys.policy).ok_or_else(|| field.at("policy").invalid_value(POLICY))?;
        let origins = keys.cors.into_vec();
        Ok(Self {
            escaped_path: canonical(&keys.path.0),
            path: keys.path.0,
            shards,
            leaf,
            merge,
            timeout: keys.timeout.0.0,
            policy: Policy { needs, required },
            relax: keys.relax.map(|share| share.0),
            split: keys.split.map(|pointer| pointer.0),
            hedge: keys.hedge.map_or_default(hedge),
            canary: keys.canary.map(|time| time.0),
            idempotent: keys.idempotent,
            cors: origins.into_iter().map(|origin| origin.0).collect(),
            request_bytes_max: keys.request_max.0,
            leaf_bytes_max: keys.leaf_max.0,
            gather_bytes_max: keys.gather_max.0,
        })
    }
}

/// The rest of `path` after `route_path`. There can be a rest only if `route_path` ends with a slash.
fn below<'p>(path: &'p str, route_path: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(route_path)?;
    (rest.is_empty() || route_path.ends_with('/')).then_some(rest)
}

// === values ===

fn path(text: &str) -> Option<String> {
    let is_valid = text.starts_with('/') && !text.contains('?');
    is_valid.then(|| text.to_owned())
}

/// Validates a CORS origin, such as `https://app.example`.
fn origin(text: &str) -> Option<String> {
    if text == ANY_ORIGIN {
        return Some(text.to_owned());
    }
    let text = text.trim_suffix('/');
    let (scheme, host) = text.split_once("://")?;
    let is_origin = ["http", "https"].contains(&scheme)
        && !host.is_empty()
        && HeaderValue::from_str(host).is_ok()
        && !host.contains(['/', '?', '#', '@', ' ', '*']);
    is_origin.then(|| text.to_owned())
}

impl Default for Timeout {
    fn default() -> Self {
        Self(Time::seconds::<1>())
    }
}

fn timeout(text: &str) -> Result<Time, Expected> {
    match Time::parse(text)? {
        Duration::ZERO => Err("a timeout longer than 0, such as 1s".into()),
        timeout => Ok(Time(timeout)),
    }
}

impl Fraction {
    fn all() -> Self {
        Self(1.0)
    }
}

fn share(text: &str) -> Option<f64> {
    let share: f64 = text.parse().ok()?;
    (0.0..=1.0).contains(&share).then_some(share)
}

/// The shards that a policy needs. `None` if a mapping has both `min` and `first`, or neither.
fn needs(policy: Option<PolicyValue>) -> Option<Quorum> {
    match policy {
        None => Some(Quorum::All),
        Some(PolicyValue::Text(word)) => Some(word.0),
        Some(PolicyValue::Mapping(keys)) => match (keys.min, keys.first) {
            (Some(min), None) => Some(Quorum::Min(min.0, keys.extra_wait.0)),
            (None, Some(first)) => Some(Quorum::First(first.0)),
            _ => None,
        },
    }
}

impl Default for HedgeKeys {
    fn default() -> Self {
        let default = HedgeConfig::default();
        Self {
            min_delay: Time(default.min_delay),
            min_samples: Number(default.min_samples as usize),
            budget: Fraction(default.budget),
            burst: Number(default.burst as usize),
            max_load: Fraction(default.max_load),
        }
    }
}

fn hedge(value: HedgeValue) -> HedgeConfig {
    match value {
        HedgeValue::Text(enabled) => HedgeConfig {
            enabled,
            ..HedgeConfig::default()
        },
        HedgeValue::Mapping(keys) => HedgeConfig {
            enabled: true,
            min_delay: keys.min_delay.0,
            min_samples: keys.min_samples.to_u64(),
            budget: keys.budget.0,
            burst: keys.burst.to_u32().into(),
            max_load: keys.max_load.0,
        },
    }
}
