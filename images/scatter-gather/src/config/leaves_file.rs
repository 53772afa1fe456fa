//! Parses the file that lists the leaves of each shard, which a route names with `leaf: {file: …}`.

use std::path::Path;

use management::ConfigError;
use management::settings::values::Entries;
use management::settings::yaml::{Node, read_file};
use management::settings::{Field, scalar};
use schemars::JsonSchema;
use serde::Deserialize;

use super::url::Target;

/// The leaves of a scatter-gather route. Maps each shard number, counted from 0, to the URLs of its replicas.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("minProperties" = 1, "propertyNames" = {"pattern": "^[+]?[0-9]+$"}))]
pub(super) struct LeavesFile(Entries<Option<Replicas>>);

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
enum Replicas {
    Text(UrlOrEmpty),
    List(Vec<Url>),
}

scalar!(Url(Target), |text| Ok(Target::parse(text)?));
scalar!(UrlOrEmpty(Option<Target>), |text| match text {
    "" => Ok(None),
    url => Ok(Some(Target::parse(url)?)),
});

/// Counts the replicas of all shards in a file of leaves. A file that is missing or empty has none. That is not an
/// error, because another program may write the file later.
///
/// # Errors
/// The file is invalid. The error names the line.
pub(crate) fn count_replicas(path: &Path, shards: usize) -> Result<usize, ConfigError> {
    match read_file(path) {
        Ok(text) if !text.trim().is_empty() => {
            let targets = parse(path, &text, shards)?;
            Ok(targets.iter().map(Vec::len).sum())
        }
        _ => Ok(0),
    }
}

/// Reads the URLs of the replicas of each shard. The file has a line for each shard, such as
/// `0: [http://a:8000, http://b:8000]`.
pub(crate) fn parse(
    path: &Path,
    text: &str,
    shards: usize,
) -> Result<Vec<Vec<Target>>, ConfigError> {
    let root = Node::parse(path, text)?;
    let top = Field::top(path, &root);
    let LeavesFile(Entries(entries)) = top.deserialize()?;
    if entries.is_empty() {
        return Err(top.unexpected(
            "an empty list of leaves",
            "a line for each shard, such as `0: [http://leaf:8000]`",
        ));
    }

    let mut targets = vec![Vec::new(); shards];
    for (key, urls) in entries {
        let shard: Option<usize> = key.parse().ok();
        let Some(replicas) = shard.and_then(|shard| targets.get_mut(shard)) else {
            let last = shards - 1;
            let found = format!("`{key}`");
            let expected =
                format!("a shard from 0 to {last}, because `shards` of the route is {shards}");
            return Err(top.at(&key).unexpected(found, expected));
        };
        match urls {
            None => {}
            Some(Replicas::Text(url)) => replicas.extend(url.0),
            Some(Replicas::List(urls)) => replicas.extend(urls.into_iter().map(|url| url.0)),
        }
    }
    Ok(targets)
}
