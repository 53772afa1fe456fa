//! Reads the location of a store and the settings of new objects from a configuration file.

mod endpoints;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use settings::values::{Deferred, Time};
use settings::{ConfigError, Environment, Expected, Field, scalar};

use crate::objects::{self, ObjectSettings, RetentionKeys, StorageClass};

/// The variables with which other programs get a proxy.
pub(crate) const USUAL_PROXY: [&str; 6] = [
    "HTTPS_PROXY",
    "https_proxy",
    "HTTP_PROXY",
    "http_proxy",
    "ALL_PROXY",
    "all_proxy",
];
/// The variables with which other programs get a CA bundle.
pub(crate) const USUAL_BUNDLE: [&str; 3] =
    ["AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"];
pub(crate) const OWN_BUNDLE: &str = "SSL_CERT_FILE";

/// Variables that begin like this belong to a kind of store.
const PREFIXES: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];

/// URL at which Azure Container Apps and App Service give tokens for a managed identity. The library reads the
/// variable `IDENTITY_HEADER`, which belongs to it, from the process.
const AZURE_IDENTITY_ENDPOINT: &str = "IDENTITY_ENDPOINT";

/// Describes valid values of `url` in error messages.
const URLS: &str = "s3://BUCKET/PREFIX, gs://…, az://… or file:///DIR";

/// The default idle timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(30);

const ENDPOINT: &str = "a URL such as http://127.0.0.1:8333";

/// An object store bucket or a local directory. Credentials come from the environment.
// The keys for new objects have the names that Vector and Fluent Bit use for their S3 outputs, with `-` for `_`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub struct StoreKeys {
    /// Where to store objects: `s3://BUCKET/PREFIX`, `gs://…`, `az://…` or `file:///DIR`. Overrides any bucket set
    /// in the environment.
    url: String,
    /// Custom endpoint URL, such as `http://127.0.0.1:8333`.
    endpoint: Option<Endpoint>,
    /// `false` selects virtual-hosted-style URLs, which Alibaba OSS and Tencent COS require.
    #[schemars(extend("default" = true))]
    force_path_style: Option<bool>,
    /// Idle timeout: how long a request may go without sending or receiving data.
    #[serde(default)]
    timeout: Timeout,
    /// Storage class (S3, Google) or access tier (Azure) for new objects. Defaults to the bucket's.
    storage_class: Option<StorageClass>,
    /// Up to 10 tags for new objects, such as `{team: web}`. Not supported by Google.
    tags: Option<BTreeMap<String, String>>,
    /// Metadata for new objects, such as `{cluster: eu-1}`.
    metadata: Option<BTreeMap<String, String>>,
    /// `{mode: governance, period: 90d}` protects new objects in an S3 bucket with Object Lock. The other mode is
    /// `compliance`. Defaults to the bucket's retention.
    retention: Option<Deferred<RetentionKeys>>,
}

scalar!(
    #[derive(Debug)]
    Endpoint(String),
    ENDPOINT,
    endpoint
);
scalar!(
    #[derive(Debug, Serialize)]
    Timeout(Time) as Time,
    timeout
);

/// A store as configured.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StoreConfig {
    /// Kind of store: `s3`, `az` for Azure, `gs` for Google, or `file` for a directory.
    pub scheme: String,
    /// The bucket, the container or the directory.
    pub place: String,
    /// Directory in the bucket that has all objects. Names in braces, such as `{pod}`, are replaced later.
    pub prefix: String,
    /// URL of the server. `None` stands for the server of the cloud that the scheme names.
    pub endpoint: Option<String>,
    /// Whether URLs name the bucket in their path, as in `https://SERVER/BUCKET`, or in the host, as in
    /// `https://BUCKET.SERVER`. `None` if the endpoint and the environment decide it. Only for `s3`.
    pub force_path_style: Option<bool>,
    /// How long a request may wait while nothing is sent or received.
    pub timeout: Duration,
    /// Storage class, tags and other settings of new objects.
    pub objects: ObjectSettings,
    /// Variables of the environment with credentials and options for stores.
    pub environment: BTreeMap<String, String>,
}

// === impl StoreConfig ===

impl StoreConfig {
    /// Stores objects as files of a directory on this machine.
    #[must_use]
    pub fn dir(path: &Path) -> Self {
        Self {
            scheme: "file".to_owned(),
            place: path.display().to_string(),
            prefix: String::new(),
            endpoint: None,
            force_path_style: None,
            timeout: TIMEOUT,
            objects: ObjectSettings::default(),
            environment: BTreeMap::new(),
        }
    }

    /// The bucket of a URL such as `s3://BUCKET/PREFIX`, with the server and the credentials that the environment
    /// names. Returns `None` for other texts, also for the URL of a directory.
    #[must_use]
    pub fn bucket(url: &str, env: &dyn Environment) -> Option<Self> {
        let (scheme, place, prefix) = split(url).filter(|(scheme, ..)| *scheme != "file")?;
        Some(Self {
            scheme: scheme.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
            environment: variables(env),
            ..Self::dir(Path::new(place))
        })
    }

    /// Checks the shape of the value. Call this before reading further keys of the same mapping.
    ///
    /// # Errors
    /// The value is not a mapping, for example because it is the URL itself.
    pub fn require_mapping(field: &Field<'_>) -> Result<(), ConfigError> {
        if field.is_mapping() {
            return Ok(());
        }
        let expected = "a mapping with the key `url`, such as {url: \"s3://bucket/prefix\"}";
        Err(field.invalid_value(expected))
    }

    /// Reads a mapping with `url` and the optional keys. Credentials come from the environment.
    ///
    /// # Errors
    /// The first value that is wrong, with its line.
    pub fn read(field: &Field<'_>, env: &dyn Environment) -> Result<Self, ConfigError> {
        let home = env.get("HOME").unwrap_or_default();
        Self::require_mapping(field)?;
        field.require("url", URLS)?;
        let keys: StoreKeys = field.deserialize()?;
        let url = keys
            .url
            .replacen("file://~/", &format!("file://{home}/"), 1);
        let Some((scheme, place, prefix)) = split(&url) else {
            return Err(field.at("url").invalid_value(URLS));
        };

        let mut objects = ObjectSettings::default();
        if let Some(class) = keys.storage_class {
            let class = objects::storage_class(class, scheme, &field.at("storage-class"))?;
            objects.storage_class = Some(class);
        }
        if let Some(tags) = keys.tags {
            objects::check_tags(&tags, scheme, &field.at("tags"))?;
            objects.tags = tags;
        }
        if let Some(metadata) = keys.metadata {
            objects::check_metadata(&metadata, scheme, &field.at("metadata"))?;
            objects.metadata = metadata;
        }
        if let Some(retention) = keys.retention {
            objects.retention = Some(objects::retention(&retention.field(field), scheme)?);
        }

        let config = Self {
            endpoint: keys.endpoint.map(|url| url.0),
            force_path_style: keys.force_path_style,
            timeout: keys.timeout.0.0,
            objects,
            scheme: scheme.to_owned(),
            place: place.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
            environment: variables(env),
        };
        field.finish()?;
        config.check_endpoints()?;
        Ok(config)
    }

    /// The URL for messages. It has no secrets.
    #[must_use]
    pub fn url(&self) -> String {
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        format!("{}://{}{slash}{}", self.scheme, self.place, self.prefix)
    }

    /// The first word of the variables for this kind of store.
    pub(crate) fn variable_prefix(&self) -> &'static str {
        match self.scheme.as_str() {
            "gs" => "GOOGLE",
            "az" => "AZURE",
            _ => "AWS",
        }
    }

    /// Identifies this store. Images persist it with their state about the store.
    #[must_use]
    pub fn id(&self) -> String {
        match &self.endpoint {
            Some(endpoint) => format!("{} at {endpoint}", self.url()),
            None => self.url(),
        }
    }

    /// The directory that has the objects of all writers: the part of the prefix before the first name in
    /// braces.
    #[must_use]
    pub fn root(&self) -> &str {
        match self.prefix.find('{') {
            Some(brace) => &self.prefix[..self.prefix[..brace].rfind('/').unwrap_or(0)],
            None => &self.prefix,
        }
    }
}

/// Splits a URL into scheme, place and prefix. `None` if no store has such a URL.
fn split(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, path) = url.split_once("://")?;
    let path = path.trim_end_matches('/');
    let (place, prefix) = match scheme {
        "s3" | "gs" | "az" => path.split_once('/').unwrap_or((path, "")),
        // Directories with names in braces are made later, below the directory of the store.
        "file" if path.starts_with('/') => {
            let end = match path.find('{') {
                Some(brace) => path[..brace].rfind('/')?,
                None => path.len(),
            };
            path.split_at(end)
        }
        _ => return None,
    };
    // A password would become part of the bucket's name, and so of the path in every request and error.
    let has_password = scheme != "file" && place.contains(':') && place.contains('@');
    (!place.is_empty() && !has_password).then_some((scheme, place, prefix))
}

fn endpoint(text: &str) -> Option<String> {
    endpoints::is_url(text).then(|| text.trim_end_matches('/').to_owned())
}

impl Default for Timeout {
    fn default() -> Self {
        Self(Time(TIMEOUT))
    }
}

fn timeout(text: &str) -> Result<Time, Expected> {
    match Time::parse(text)? {
        Duration::ZERO => Err("a duration above zero, such as 30s".into()),
        timeout => Ok(Time(timeout)),
    }
}

/// The variables that stores read, or that their errors mention. Paths may begin with `~/`, as in Amazon's own tools.
/// Empty variables count as unset, because Compose and Helm pass unset variables that way.
fn variables(env: &dyn Environment) -> BTreeMap<String, String> {
    let home = env.get("HOME").unwrap_or_default();
    let mut variables = BTreeMap::new();
    for name in env.names() {
        let has_prefix = PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let is_for_stores = has_prefix
            || [AZURE_IDENTITY_ENDPOINT, OWN_BUNDLE].contains(&name.as_str())
            || USUAL_PROXY.contains(&name.as_str())
            || USUAL_BUNDLE.contains(&name.as_str());
        if is_for_stores
            && let Some(value) = env.get(&name)
            && !value.is_empty()
        {
            let value = match value.strip_prefix("~/") {
                Some(path) => format!("{home}/{path}"),
                None => value,
            };
            variables.insert(name, value);
        }
    }
    variables
}

#[cfg(test)]
mod tests;
