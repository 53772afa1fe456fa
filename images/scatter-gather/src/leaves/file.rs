//! Reads the file that lists the leaves of each shard, and reads it again when it has changed.

use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;

use management::ConfigError;
use management::settings::Field;
use management::settings::yaml::{Node, read_file};
use tracing::warn;

use super::Leaves;
use crate::config::Target;

/// Pause between two looks at the file.
const READ_EVERY: Duration = Duration::from_secs(2);

/// Keeps the leaves of a route as the file lists them.
pub(super) async fn follow(leaves: Weak<Leaves>, path: PathBuf, shards: usize) {
    let mut known_text = None;
    loop {
        let text = read_file(&path).map_err(|error| error.to_string());
        // An error is logged once, and not again with each look at the same file.
        if known_text.as_ref() != Some(&text) {
            let targets = match &text {
                Ok(text) => parse(&path, text, shards).map_err(|error| error.to_string()),
                Err(error) => Err(error.clone()),
            };
            match targets {
                Ok(targets) => {
                    let Some(leaves) = leaves.upgrade() else {
                        return;
                    };
                    leaves.set_targets(targets);
                }
                Err(error) => warn!(
                    error,
                    "reading the list of leaves failed; the known leaves stay in use until the file changes"
                ),
            }
            known_text = Some(text);
        }
        tokio::time::sleep(READ_EVERY).await;
    }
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
    let entries = top.entries()?;
    if entries.is_empty() {
        return Err(top.odd(
            "an empty list of leaves",
            "a line for each shard, such as `0: [http://leaf:8000]`",
        ));
    }

    let mut targets = vec![Vec::new(); shards];
    for (key, field) in entries {
        let shard: Option<usize> = key.text.parse().ok();
        let Some(replicas) = shard.and_then(|shard| targets.get_mut(shard)) else {
            let last = shards - 1;
            let found = format!("`{}`", key.text);
            let expected =
                format!("a shard from 0 to {last}, because `shards` of the route is {shards}");
            return Err(field.odd(found, expected));
        };
        let urls = match field.written() {
            Some("") => Vec::new(),
            Some(_) => vec![field],
            None => field.items()?,
        };
        for url in urls {
            replicas.push(url.parse(Target::parse)?);
        }
    }
    Ok(targets)
}
