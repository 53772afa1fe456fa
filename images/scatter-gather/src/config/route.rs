//! Reads a route of the configuration file.

use std::borrow::Cow;
use std::time::Duration;

use management::ConfigError;
use management::settings::Field;

use super::leaf::{LEAF, Leaf, one_or_more};
use super::merge::{MERGE, merge, pointer};
use super::micros;
use super::url::{Target, canonical};
use crate::hedge::HedgeConfig;
use crate::json::Pointer;
use crate::merge::builtin::{Builtin, EqualLists};
use crate::policy::{Needs, Policy};
use crate::root::cors::site;

// Descriptions of valid values, for error messages.
const SHARE: &str = "a number from 0 to 1, such as 0.9";
const PATH: &str = "a path that begins with `/` and has no `?`, such as /search";
const SITE: &str = "the address of a site such as https://app.example, or \"*\" for all sites";
const POLICY: &str = "all, best-effort, {min: 0.9} or {first: 1}";

const SHARDS_MAX: usize = 1024;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);
const MIB: u64 = 1 << 20;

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

/// How the answers of the leaves become one answer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MergeConfig {
    /// A merge container gets the answers in this format, and merges them.
    Remote(Target, Format),
    /// A merger of this program merges the answers.
    Builtin(Builtin),
    /// The client gets the results of all shards side by side.
    Raw,
}

/// The format in which the merge container gets the answers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Format {
    /// One JSON document with all answers.
    Json,
    /// A stream with a line of JSON for each answer.
    Ndjson,
    /// A form with a file for each answer.
    Form,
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
        let field = field.map()?;
        let written_shards = field.read("shards", |field| field.number(1..=SHARDS_MAX))?;
        let shards = written_shards.unwrap_or(1);
        let split = field.read("split", pointer)?;
        let mut merge = field.required("merge", MERGE, merge)?;
        if split.is_some()
            && let MergeConfig::Builtin(Builtin::Object(equal_lists)) = &mut merge
        {
            *equal_lists = EqualLists::Joined;
        }
        let leaf = field.required("leaf", LEAF, |field| {
            Leaf::read(field, written_shards, warnings)
        })?;
        let required = field.read("required", |field| shard_numbers(field, shards))?;
        let path = field.required("path", PATH, |field| field.value(PATH, path))?;
        let route = Self {
            escaped_path: canonical(&path),
            path,
            shards,
            leaf,
            merge,
            timeout: field.read("timeout", timeout)?.unwrap_or(DEFAULT_TIMEOUT),
            policy: Policy {
                needs: field.read("policy", needs)?.unwrap_or(Needs::All),
                required: required.unwrap_or_default(),
            },
            relax: field.read("relax", share)?,
            split,
            hedge: field.read("hedge", hedge)?.unwrap_or_default(),
            canary: field.read("canary", Field::duration)?,
            idempotent: field.read("idempotent", Field::boolean)?.unwrap_or(false),
            cors: field.read("cors", sites)?.unwrap_or_default(),
            request_bytes_max: field.read("request-max", size)?.unwrap_or(MIB),
            leaf_bytes_max: field.read("leaf-max", size)?.unwrap_or(8 * MIB),
            gather_bytes_max: field.read("gather-max", size)?.unwrap_or(64 * MIB),
        };
        field.finish()?;
        Ok(route)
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

fn shard_numbers(field: &Field<'_>, shards: usize) -> Result<Vec<usize>, ConfigError> {
    let items = field.items()?;
    items
        .iter()
        .map(|item| item.number(0..=shards - 1))
        .collect()
}

/// Reads one site or a list of sites.
fn sites(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    let items = one_or_more(field)?;
    items.iter().map(|item| item.value(SITE, site)).collect()
}

fn size(field: &Field<'_>) -> Result<u64, ConfigError> {
    field.bytes(1..=1 << 40)
}

fn timeout(field: &Field<'_>) -> Result<Duration, ConfigError> {
    match field.duration()? {
        Duration::ZERO => Err(field.wrong("a timeout longer than 0, such as 1s")),
        timeout => Ok(timeout),
    }
}

fn share(field: &Field<'_>) -> Result<f64, ConfigError> {
    field.value(SHARE, |text| {
        let share: f64 = text.parse().ok()?;
        (0.0..=1.0).contains(&share).then_some(share)
    })
}

/// Reads the value of `policy`.
fn needs(field: &Field<'_>) -> Result<Needs, ConfigError> {
    if field.written().is_some() {
        return field.value(POLICY, |text| match text {
            "all" => Some(Needs::All),
            "best-effort" => Some(Needs::BestEffort),
            _ => None,
        });
    }
    let field = field.map()?;
    let min = field.read("min", share)?;
    let extra_wait = field.read("extra-wait", share)?;
    let first = field.read("first", |field| field.number(1..=SHARDS_MAX))?;
    field.finish()?;
    match (min, first) {
        (Some(min), None) => Ok(Needs::Min(min, extra_wait.unwrap_or(1.0))),
        (None, Some(first)) => Ok(Needs::First(first)),
        _ => Err(field.wrong(POLICY)),
    }
}

/// Reads the value of `hedge`: `true`, `false` or a mapping with options.
fn hedge(field: &Field<'_>) -> Result<HedgeConfig, ConfigError> {
    let default = HedgeConfig::default();
    if field.written().is_some() {
        return Ok(HedgeConfig {
            enabled: field.boolean()?,
            ..default
        });
    }

    let field = field.map()?;
    let min_delay = field.read("min-delay", Field::duration)?;
    let min_samples = field.read("min-samples", |field| field.number(1..=1_000_000))?;
    let budget = field.read("budget", share)?;
    let burst = field.read("burst", |field| field.number(1..=10_000_u32))?;
    let max_load = field.read("max-load", share)?;
    field.finish()?;
    Ok(HedgeConfig {
        enabled: true,
        min_delay_us: min_delay.map_or(default.min_delay_us, micros),
        min_samples: min_samples.unwrap_or(default.min_samples),
        budget: budget.unwrap_or(default.budget),
        burst: burst.map_or(default.burst, f64::from),
        max_load: max_load.unwrap_or(default.max_load),
    })
}
