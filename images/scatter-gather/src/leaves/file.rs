//! Reads the file that lists the leaves of each shard, and reads it again when it has changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use management::settings::values::Entries;
use management::settings::yaml::{Node, read_file};
use management::settings::{Field, scalar};
use management::{ConfigError, read_text};
use schemars::JsonSchema;
use serde::Deserialize;
use tracing::warn;

use super::Leaves;
use crate::config::Target;

/// Pause between two looks at the file.
const READ_EVERY: Duration = Duration::from_secs(2);
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The leaves of a route of scatter-gather. Each key is the number of a shard, from 0, and has the URLs of its replicas.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("minProperties" = 1, "propertyNames" = {"pattern": "^[+]?[0-9]+$"}))]
pub(crate) struct LeavesFile(Entries<Option<Replicas>>);

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
enum Replicas {
    Text(UrlOrEmpty),
    List(Vec<Url>),
}

scalar!(Url(Target), Target::parse);
scalar!(UrlOrEmpty(Option<Target>), |text| match text {
    "" => Ok(None),
    url => Target::parse(url).map(Some),
});

/// Reads the file at once, so that the first request finds its leaves. The future then follows the changes of the file.
pub(super) fn follow(
    leaves: &Arc<Leaves>,
    path: PathBuf,
    shards: usize,
) -> impl Future<Output = ()> + use<> {
    let mut known_text = None;
    update(leaves, &path, shards, &mut known_text);

    let leaves = Arc::downgrade(leaves);
    async move {
        loop {
            tokio::time::sleep(READ_EVERY).await;
            let Some(leaves) = leaves.upgrade() else {
                return;
            };
            update(&leaves, &path, shards, &mut known_text);
        }
    }
}

/// Replaces the leaves if the file has changed since it had `known_text`.
fn update(
    leaves: &Arc<Leaves>,
    path: &Path,
    shards: usize,
    known_text: &mut Option<Result<String, String>>,
) {
    // `read_file` would make each change of the list reload the whole configuration.
    let text = read_text(path, FILE_BYTES_MAX);
    let text = text.map_err(|error| format!("{}: reading the file: {error}", path.display()));
    // An error is logged once, and not again with each look at the same file.
    if known_text.as_ref() == Some(&text) {
        return;
    }
    let targets = match &text {
        Ok(text) => parse(path, text, shards).map_err(|error| error.to_string()),
        Err(error) => Err(error.clone()),
    };
    match targets {
        Ok(targets) => leaves.set_targets(targets),
        Err(error) => warn!(
            error,
            "reading the list of leaves failed; the known leaves stay in use until the file changes"
        ),
    }
    *known_text = Some(text);
}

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
fn parse(path: &Path, text: &str, shards: usize) -> Result<Vec<Vec<Target>>, ConfigError> {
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
