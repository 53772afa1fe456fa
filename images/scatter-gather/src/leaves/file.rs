//! Reads the file that lists the leaves of each shard, and reads it again when it has changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use management::read_text;
use tracing::warn;

use super::Leaves;
use crate::config::leaves_file::parse;

/// Interval at which the file is polled.
const READ_INTERVAL: Duration = Duration::from_secs(2);
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Why the file cannot be read, as the log and the status show it.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
struct ReadError(String);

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
            tokio::time::sleep(READ_INTERVAL).await;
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
    known_text: &mut Option<Result<String, ReadError>>,
) {
    // `read_file` would make each change of the list reload the whole configuration.
    let text = read_text(path, FILE_BYTES_MAX)
        .map_err(|error| ReadError(format!("{}: reading the file: {error}", path.display())));
    // An error is logged once, and not again each time that the unchanged file is polled.
    if known_text.as_ref() == Some(&text) {
        return;
    }
    let targets = match &text {
        Ok(text) => parse(path, text, shards).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    *leaves.file_error.lock() = targets.as_ref().err().cloned();
    match targets {
        Ok(targets) => leaves.set_targets(targets),
        Err(error) => warn!(
            error,
            "reading the list of leaves failed; the known leaves stay in use until the file changes"
        ),
    }
    *known_text = Some(text);
}
