//! Reads the key `leaf` of a route: the URLs of the leaves, and how they are called.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use axum::http::{HeaderMap, HeaderName};
use gathering::partial::PartialMarks;
use gathering::shard::ShardNumber;
use management::ConfigError;
use management::settings::values::{Deferred, FilePath, Number, OneOrList};
use management::settings::{Field, scalar};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::header_files::{self, HeaderFiles};
use super::merge::{JsonPointer, pointers};
use super::url::{Protocol, Target, Template, URL};

/// Describes the value of `leaf`, for error messages.
pub(super) const LEAF: &str = "the URL of the leaves, such as {url: \"http://leaf-{shard}:8000/\"}";
pub(super) const SHARDS_MAX: usize = 1024;
const HEADER: &str = "the name of an HTTP header, such as x-tenant";

/// The servers of a route. Set one of `url`, `shard-urls`, `replica-urls` and `file`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct LeafKeys {
    /// One URL for all shards, with the optional placeholders `{shard}`, `{shards}` and `{replica}`.
    url: Option<Deferred<String>>,
    /// One URL or list of replicas per shard.
    shard_urls: Option<Deferred<OneOrList<OneOrList<String>>>>,
    /// URLs of replicas that each serve every shard.
    replica_urls: Option<Deferred<OneOrList<String>>>,
    /// File with one line of URLs per shard. Reloaded when it changes.
    file: Option<FilePath>,
    /// Number of replicas per shard, for `{replica}`.
    #[serde(default = "Replicas::of::<1>")]
    replicas: Replicas,
    /// PEM CA bundle for verifying the leaves. Defaults to the system's bundle.
    ca: Option<FilePath>,
    /// `h2c` uses HTTP/2: in cleartext for `http://`, and negotiated by ALPN for `https://`.
    #[serde(default)]
    protocol: Protocol,
    /// Additional client headers to forward, such as `[x-tenant]`.
    #[serde(default)]
    headers: Vec<Header>,
    /// Fixed request headers, each with the file that holds its value: a path, which may contain `{shard}`, or a list
    /// with one path per shard. They replace the client's headers of these names.
    #[serde(default)]
    header_files: HeaderFiles,
    /// JSON pointers to fields that mark a leaf response as partial, such as `/timed_out`. Any value except `false`,
    /// `null`, 0 and empty ones counts. Defaults to `[/timed_out, /_shards/failed]` for responses with `_shards`.
    partial: Option<OneOrList<JsonPointer>>,
}

type Replicas = Number<1, 64>;

scalar!(Header(HeaderName), HEADER, |text| text.parse().ok());

/// The leaves of a route: where they are, and how they are called.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Leaf {
    /// The replicas of each shard. Empty if `file` lists them.
    pub(crate) targets: Vec<Vec<Target>>,
    /// A file that lists the replicas of each shard.
    pub(crate) file: Option<PathBuf>,
    pub(crate) protocol: Protocol,
    /// The CA certificates for `https:` URLs. Without them, the certificates of the system are used.
    pub(crate) ca: Option<Arc<[CertificateDer<'static>]>>,
    /// Names of further request headers that leaves get.
    pub(crate) headers: Vec<HeaderName>,
    /// The fixed headers of each shard. Empty without `header-files`.
    pub(crate) fixed_headers: Vec<HeaderMap>,
    pub(crate) partial: PartialMarks,
}

// === impl Leaf ===

impl Leaf {
    /// Whether a leaf may have an `https:` URL. The URLs in a file are not known yet.
    pub(crate) fn is_tls(&self) -> bool {
        self.file.is_some() || self.targets.iter().flatten().any(|target| target.tls)
    }

    /// Reads the value of `leaf`. `shards` is `None` if the route does not set the number of shards.
    pub(super) fn read(
        field: &Field<'_>,
        shards: Option<usize>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        if !field.is_mapping() {
            return Err(field.invalid_value(LEAF));
        }
        let keys: LeafKeys = field.deserialize()?;
        let url_keys = [
            ("url", keys.url.map(|it| it.field(field))),
            ("shard-urls", keys.shard_urls.map(|it| it.field(field))),
            ("replica-urls", keys.replica_urls.map(|it| it.field(field))),
        ];
        let mut lists = Vec::new();
        for (key, urls) in url_keys {
            lists.extend(urls.map(|urls| (key, urls)));
        }

        let replicas = keys.replicas.0;
        let targets = if keys.file.is_none() {
            targets(field, &lists, shards, replicas)?
        } else if replicas > 1 {
            return Err(field.unexpected(
                "`replicas` beside `file`",
                "`file` without `replicas`, because the file lists the URL of each replica",
            ));
        } else {
            for (_, list) in lists {
                let warning = list.error("has no effect, because `file` lists the leaves");
                warnings.push(warning.to_string());
            }
            Vec::new()
        };

        let ca = keys.ca.map(|path| certificates(&path.0)).transpose();
        let shards = shards.unwrap_or(targets.len().max(1));
        Ok(Self {
            targets,
            file: keys.file.map(|path| path.0),
            protocol: keys.protocol,
            ca: ca.map_err(|error| field.at("ca").error(error.to_string()))?,
            headers: keys.headers.into_iter().map(|name| name.0).collect(),
            fixed_headers: header_files::read(
                &field.at("header-files"),
                keys.header_files,
                shards,
            )?,
            partial: keys.partial.map(pointers).map_or_default(PartialMarks::At),
        })
    }
}

/// The items of a list. A single value counts as a list with one item.
fn one_or_more<'f>(field: &Field<'f>) -> Result<Vec<Field<'f>>, ConfigError> {
    match field.written() {
        Some(_) => Ok(vec![field.clone()]),
        None => field.items(),
    }
}

/// The replicas of each shard, from the keys of `leaf` that list URLs. There must be exactly one such key.
fn targets(
    leaf: &Field<'_>,
    lists: &[(&str, Field<'_>)],
    shards: Option<usize>,
    replicas: usize,
) -> Result<Vec<Vec<Target>>, ConfigError> {
    let (key, list) = match lists {
        [] => ("url", leaf.require("url", URL)?),
        [only] => only.clone(),
        [(key, _), (other_key, _), ..] => {
            let found = format!("`{other_key}` beside `{key}`");
            return Err(leaf.unexpected(found, "only one of them"));
        }
    };
    if key == "url" && list.items().is_ok() {
        return Err(list.unexpected(
            "a list",
            "one URL; rename the key to `shard-urls` if each server has its own part of the data, \
             or to `replica-urls` if each has all of it",
        ));
    }
    let urls = one_or_more(&list)?;
    if urls.is_empty() {
        return Err(leaf.unexpected("an empty list of URLs", URL));
    }

    match key {
        "shard-urls" if replicas > 1 => Err(leaf.unexpected(
            "`replicas` beside `shard-urls`",
            "`shard-urls` without `replicas`, with a list of URLs for each shard",
        )),
        "shard-urls" => targets_by_shard(leaf, &urls, shards),
        _ => targets_of_all_shards(leaf, &urls, shards, replicas),
    }
}

/// The replicas of each shard, from URLs that each name a replica of every shard.
fn targets_of_all_shards(
    leaf: &Field<'_>,
    urls: &[Field<'_>],
    shards: Option<usize>,
    replicas: usize,
) -> Result<Vec<Vec<Target>>, ConfigError> {
    let mut templates = Vec::with_capacity(urls.len());
    for url in urls {
        templates.push(url.parse(|text| Ok(Template::parse(text)?))?);
    }
    let has = |placeholder| templates.iter().any(|url| url.has(placeholder));
    if replicas > 1 && !has("{replica}") {
        return Err(leaf.unexpected(
            "`replicas`, and no `{replica}` in a URL",
            "a URL for each replica, such as http://leaf-{shard}-{replica}:8000",
        ));
    }
    if shards.is_none() && has("{shard}") {
        return Err(leaf.unexpected(
            "`{shard}` in a URL, and no `shards` in the route",
            "the number of shards, such as `shards: 4`",
        ));
    }

    let shards = shards.unwrap_or(1);
    let mut targets = Vec::with_capacity(shards);
    for shard in ShardNumber::all(shards) {
        let mut shard_targets = Vec::new();
        for (url, template) in urls.iter().zip(&templates) {
            for replica in 0..replicas {
                shard_targets.push(url.parse(|_| Ok(template.fill(shard, shards, replica)?))?);
            }
        }
        // A URL without `{replica}` is the same for all replicas.
        shard_targets.sort();
        shard_targets.dedup();
        targets.push(shard_targets);
    }
    Ok(targets)
}

/// The replicas of each shard, from a list with one item for each shard. An item is a URL or a list of URLs.
fn targets_by_shard(
    leaf: &Field<'_>,
    items: &[Field<'_>],
    written_shards: Option<usize>,
) -> Result<Vec<Vec<Target>>, ConfigError> {
    let shards = items.len();
    if let Some(written) = written_shards.filter(|written| *written != shards) {
        return Err(leaf.unexpected(
            format!("URLs for {shards} shards"),
            format!("{written}, because `shards` of the route is {written}; `shard-urls` needs no `shards`"),
        ));
    }
    if shards > SHARDS_MAX {
        return Err(leaf.unexpected(
            format!("URLs for {shards} shards"),
            format!("at most {SHARDS_MAX}"),
        ));
    }
    let mut targets = Vec::with_capacity(shards);
    for (shard, item) in ShardNumber::all(shards).zip(items) {
        let urls = one_or_more(item)?;
        if urls.is_empty() {
            return Err(item.unexpected("an empty list of URLs", URL));
        }
        let mut shard_targets = Vec::with_capacity(urls.len());
        for url in &urls {
            let fill = |text: &str| Ok(Template::parse(text)?.fill(shard, shards, 0)?);
            shard_targets.push(url.parse(fill)?);
        }
        targets.push(shard_targets);
    }
    Ok(targets)
}

/// The certificates in a PEM file.
fn certificates(path: &Path) -> anyhow::Result<Arc<[CertificateDer<'static>]>> {
    management::reload_on_change(path);
    Ok(tls::read_ca(path)
        .map_err(|error| anyhow!(error.message))?
        .into())
}
