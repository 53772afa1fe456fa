//! Reads a route of the configuration file.

use std::borrow::Cow;
use std::time::Duration;

use axum::http::HeaderValue;
use gathering::hedge::HedgeConfig;
use gathering::json::Pointer;
use gathering::merge::builtin::Builtin;
use gathering::merge::nested::EqualLists;
use gathering::policy::{Needs, Policy};
use management::ConfigError;
use management::settings::values::{Bytes, Deferred, Number, OneOrList, Time};
use management::settings::{Field, scalar, words};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::leaf::{LEAF, Leaf, LeafKeys};
use super::merge::{MERGE, MergeConfig, MergeValue, Place, merge};
use super::micros;
use super::url::canonical;

// Descriptions of valid values, for error messages.
const SHARE: &str = "a number from 0 to 1, such as 0.9";
const PATH: &str = "a path that begins with `/` and has no `?`, such as /search";
const SITE: &str = "the address of a site such as https://app.example, or \"*\" for all sites";
const POLICY: &str = "all, best-effort, {min: 0.9} or {first: 1}";

/// Any site may read the answers, but without the user's cookies.
pub(crate) const ANY_SITE: &str = "*";

const SHARDS_DEFAULT: usize = 1;
const SHARDS_MAX: usize = 1024;

/// A route answers the requests to one path.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct RouteKeys {
    /// Path of the requests, such as `/search`. A path that ends with `/` also matches everything below it. If several
    /// routes match, the one with the longest path answers. Clients may escape the path: `/größe` also matches
    /// `/gr%C3%B6%C3%9Fe`.
    path: RoutePath,
    /// Leaves that answer.
    leaf: Deferred<LeafKeys>,
    /// Merger that makes one answer.
    merge: Deferred<MergeValue>,
    /// Number of shards, at most 1,024.
    #[schemars(extend("default" = SHARDS_DEFAULT))]
    shards: Option<Number<1, SHARDS_MAX>>,
    /// Time from the request to the end of the answer. The last tenth, at most 500 ms, is reserved for merging; a merge
    /// container gets the last fifth.
    #[serde(default)]
    timeout: Timeout,
    /// Policy: which shards an answer needs.
    #[schemars(extend("default" = "all"))]
    policy: Option<PolicyValue>,
    /// Numbers of the shards that every answer needs, whatever the policy says.
    required: Option<Deferred<Vec<Number<0, { SHARDS_MAX - 1 }>>>>,
    /// Lets clients choose how many shards they need, from this part of all shards upwards.
    relax: Option<Share>,
    /// Send extra calls for slow leaves: `true`, or a mapping with options.
    #[schemars(extend("default" = false))]
    hedge: Option<HedgeValue>,
    /// If no request with the same method was answered for this time, the first shard is called alone as a test.
    canary: Option<Time>,
    /// Whether every call may be repeated, whatever its HTTP method is.
    #[serde(default)]
    idempotent: bool,
    /// Sites whose web pages may read the answers, such as `https://app.example` or
    /// `[https://a.example, https://b.example]`. `"*"` means all sites, whose pages then cannot send the user's cookies.
    #[serde(default)]
    cors: OneOrList<Site>,
    /// Place of a list in the request's body, such as `/items`. Each shard gets consecutive entries of that list, and
    /// the rest of the body unchanged. The parts differ in length by one at most: three shards get `[1,2]`, `[3,4]` and
    /// `[5,6,7]`. A shard whose part is empty is called with `[]`.
    split: Option<Place>,
    /// How the merger `object` treats a list that equals that of another shard. `[5]` and `[5]` give `[5,5]` with
    /// `join`, and `[5]` with `once`. The default is `join` in a route with `split`. In other routes it is `once`, and
    /// the first dropped list causes a warning in the log.
    equal_lists: Option<Deferred<EqualListsWord>>,
    /// Longest body of a request.
    #[serde(default = "Size::mib::<1>")]
    request_max: Size,
    /// Longest answer of a leaf.
    #[serde(default = "Size::mib::<8>")]
    leaf_max: Size,
    /// Longest answers of all leaves together. Not a limit with `format: ndjson`.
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
    /// Part of all shards that an answer needs, such as 0.9.
    min: Option<Share>,
    /// Part of the remaining time that the other shards get, once `min` is reached.
    #[serde(default = "Share::all")]
    extra_wait: Share,
    /// Number of shards that an answer needs. The calls to the others are cancelled.
    first: Option<Number<1, SHARDS_MAX>>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
enum HedgeValue {
    Text(bool),
    Mapping(HedgeKeys),
}

/// Options for extra calls to slow leaves.
#[derive(Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
struct HedgeKeys {
    /// Shortest time after which an extra call is sent.
    min_delay: Time,
    /// Number of latencies that must be known before extra calls are sent.
    min_samples: Number<1, 1_000_000>,
    /// Extra calls and retries that are allowed for each first call.
    budget: Share,
    /// Most extra calls and retries at once, after a time without any.
    burst: Number<1, 10_000>,
    /// No extra calls are sent while a larger part of the allowed requests is in progress.
    max_load: Share,
}

type Size = Bytes<1, { 1 << 40 }>;

scalar!(RoutePath(String), PATH, path);
scalar!(Site(String), SITE, site);
scalar!(
    #[derive(Serialize)]
    Share(f64) as f64,
    SHARE,
    share
);
scalar!(
    #[derive(Serialize)]
    Timeout(Time) as Time,
    timeout
);
words!(
    PolicyWord(Needs),
    [("all", Needs::All), ("best-effort", Needs::BestEffort)],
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
    /// Smallest share of the shards that a client may ask for with the header `Scatter-Policy`. `None` if clients
    /// cannot change the policy.
    pub(crate) relax: Option<f64>,
    /// Place of a list in the request's body. The list is divided among the shards.
    pub(crate) split: Option<Pointer>,
    pub(crate) hedge: HedgeConfig,
    /// If no request with the same method was answered for this time, the first shard is called alone as a test.
    pub(crate) canary: Option<Duration>,
    /// Whether every call may be repeated, whatever its HTTP method is.
    pub(crate) idempotent: bool,
    /// Sites whose web pages may read the answers.
    pub(crate) cors: Vec<String>,
    /// Longest body of a request.
    pub(crate) request_bytes_max: u64,
    /// Longest answer of one leaf.
    pub(crate) leaf_bytes_max: u64,
    /// Highest total length of the answers to one request.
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

        let mut merge = merge(&keys.merge.field(field))?;
        if let MergeConfig::Builtin(Builtin::Object(equal_lists)) = &mut merge {
            if let Some(chosen) = keys.equal_lists {
                *equal_lists = chosen.read(field)?.0;
            } else if keys.split.is_some() {
                // With `split`, each shard answers for other entries of the request.
                *equal_lists = EqualLists::Joined;
            }
        } else if let Some(unused) = keys.equal_lists {
            let unused = unused.field(field);
            let warning = unused.error("has no effect, because the merger is not `object`");
            warnings.push(warning.to_string());
        }

        let written_shards = keys.shards.map(|shards| shards.0);
        let shards = written_shards.unwrap_or(SHARDS_DEFAULT);
        let leaf = Leaf::read(&keys.leaf.field(field), written_shards, warnings)?;
        let mut required = Vec::new();
        if let Some(list) = keys.required {
            for shard in list.field(field).items()? {
                required.push(shard.number(0..=shards - 1)?);
            }
        }
        field.finish()?;

        let needs = needs(keys.policy).ok_or_else(|| field.at("policy").invalid_value(POLICY))?;
        let sites = keys.cors.into_vec();
        Ok(Self {
            escaped_path: canonical(&keys.path.0),
            path: keys.path.0,
            shards,
            leaf,
            merge,
            timeout: keys.timeout.0.0,
            policy: Policy { needs, required },
            relax: keys.relax.map(|share| share.0),
            split: keys.split.map(|place| place.0),
            hedge: keys.hedge.map(hedge).unwrap_or_default(),
            canary: keys.canary.map(|time| time.0),
            idempotent: keys.idempotent,
            cors: sites.into_iter().map(|site| site.0).collect(),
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

/// Checks the name of a site in the configuration, such as `https://app.example`.
fn site(text: &str) -> Option<String> {
    if text == ANY_SITE {
        return Some(text.to_owned());
    }
    let text = text.strip_suffix('/').unwrap_or(text);
    let (scheme, host) = text.split_once("://")?;
    let is_site = ["http", "https"].contains(&scheme)
        && !host.is_empty()
        && HeaderValue::from_str(host).is_ok()
        && !host.contains(['/', '?', '#', '@', ' ', '*']);
    is_site.then(|| text.to_owned())
}

impl Default for Timeout {
    fn default() -> Self {
        Self(Time::seconds::<1>())
    }
}

fn timeout(text: &str) -> Result<Time, String> {
    match Time::parse(text)? {
        Duration::ZERO => Err("a timeout longer than 0, such as 1s".to_owned()),
        timeout => Ok(Time(timeout)),
    }
}

impl Share {
    fn all() -> Self {
        Self(1.0)
    }
}

fn share(text: &str) -> Option<f64> {
    let share: f64 = text.parse().ok()?;
    (0.0..=1.0).contains(&share).then_some(share)
}

/// The shards that a policy needs. `None` if a mapping has both `min` and `first`, or neither.
fn needs(policy: Option<PolicyValue>) -> Option<Needs> {
    match policy {
        None => Some(Needs::All),
        Some(PolicyValue::Text(word)) => Some(word.0),
        Some(PolicyValue::Mapping(keys)) => match (keys.min, keys.first) {
            (Some(min), None) => Some(Needs::Min(min.0, keys.extra_wait.0)),
            (None, Some(first)) => Some(Needs::First(first.0)),
            _ => None,
        },
    }
}

impl Default for HedgeKeys {
    fn default() -> Self {
        let default = HedgeConfig::default();
        Self {
            min_delay: Time(Duration::from_micros(default.min_delay_us)),
            min_samples: Number(default.min_samples as usize),
            budget: Share(default.budget),
            burst: Number(default.burst as usize),
            max_load: Share(default.max_load),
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
            min_delay_us: micros(keys.min_delay.0),
            min_samples: keys.min_samples.to_u64(),
            budget: keys.budget.0,
            burst: keys.burst.to_u32().into(),
            max_load: keys.max_load.0,
        },
    }
}
