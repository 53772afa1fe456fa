//! Reads the fixed request headers of each shard from files.

use std::collections::BTreeMap;
use std::path::Path;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use management::ConfigError;
use management::secret::Secret;
use management::settings::Field;
use management::settings::values::{FilePath, OneOrList};

/// The headers that frame or address a request.
const RESERVED: [&str; 6] = [
    "connection",
    "content-length",
    "host",
    "te",
    "transfer-encoding",
    "upgrade",
];

pub(super) type HeaderFiles = BTreeMap<String, OneOrList<FilePath>>;

/// Returns the headers of each shard, or an empty list if the route has no `header-files`.
pub(super) fn read(
    field: &Field<'_>,
    files: HeaderFiles,
    shards: usize,
) -> Result<Vec<HeaderMap>, ConfigError> {
    let mut headers = vec![HeaderMap::new(); if files.is_empty() { 0 } else { shards }];
    for (name, paths) in files {
        let is_free = |name: &HeaderName| {
            !RESERVED.contains(&name.as_str()) && !name.as_str().starts_with("scatter-")
        };
        let Some(name) = name.parse().ok().filter(is_free) else {
            return Err(field.unexpected(format!("`{name}`"), "the name of a header that scatter-gather does not set itself, such as authorization"));
        };
        let paths = paths.into_vec();
        if paths.len() != 1 && paths.len() != shards {
            return Err(field.unexpected(
                format!("{} files for `{name}`", paths.len()),
                format!(
                    "one path, which may contain {{shard}}, or one for each of the {shards} shards"
                ),
            ));
        }
        for (shard, path) in paths.iter().cycle().take(shards).enumerate() {
            let path = path
                .0
                .to_string_lossy()
                .replace("{shard}", &shard.to_string());
            let value = read_value(Path::new(&path)).map_err(|error| field.error(format!("reading {path} for shard {shard} failed: {error}; name a file that contains the value of `{name}`")))?;
            headers[shard].insert(&name, value);
        }
    }
    Ok(headers)
}

fn read_value(path: &Path) -> std::io::Result<HeaderValue> {
    management::reload_on_change(path);
    let secret = Secret::read(path)?;
    let mut value = HeaderValue::from_str(secret.expose().trim())
        .map_err(|_| std::io::Error::other("it has several lines or a control character"))?;
    value.set_sensitive(true);
    Ok(value)
}
