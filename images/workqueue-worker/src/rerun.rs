//! Decides what a repeated call runs again, for `run --each`, `submit` and `make`.
//!
//! The queue itself recomputes results that are outdated or overwritten. These modules add what only the caller can
//! see: the content of its inputs, and the files in the output directories.

pub(crate) mod obsolete;
pub(crate) mod requests;

use std::path::{Path, PathBuf};

use anyhow::Result;
use queue::name::decoded_path;
use queue::pipeline::{Pipeline, Stage};
use queue::{Choice, IDS_MAX, Item, ItemId, State, ask};

use self::requests::{Queue, select, small_pages};

/// Why an item that has ended runs again.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Reason {
    Failed,
    OutputDeleted,
}

impl Reason {
    /// Examines an item. `directory` is where its stage publishes, if this process sees that place.
    pub(crate) fn of(item: &Item, directory: Option<&Path>) -> Option<Self> {
        match item.state {
            State::Dead => Some(Self::Failed),
            State::Done if !item.partial => {
                let directory = directory?;
                item.published_names()
                    .map(|name| directory.join(decoded_path(name)))
                    .any(|path| is_missing(&path))
                    .then_some(Self::OutputDeleted)
            }
            _ => None,
        }
    }
}

/// A directory that this user may not read proves nothing.
fn is_missing(path: &Path) -> bool {
    use std::io::ErrorKind::{NotADirectory, NotFound};
    path.symlink_metadata()
        .is_err_and(|error| matches!(error.kind(), NotFound | NotADirectory))
}

/// The directory in which a stage publishes its outputs.
pub(crate) fn output_directory(stage: &Stage) -> Option<PathBuf> {
    let run = stage.run.as_ref().filter(|run| run.bucket.is_none())?;
    run.publish.as_deref().map(decoded_path)
}

/// The directories that a search for inputs must not enter.
pub(crate) fn output_directories(pipeline: &Pipeline) -> Vec<PathBuf> {
    pipeline
        .stages
        .iter()
        .filter_map(output_directory)
        .collect()
}

/// Starts the chosen items again for which `runs_again` holds.
pub(crate) async fn restart(
    queue: &impl Queue,
    choice: Choice,
    runs_again: impl FnMut(&Item) -> bool,
) -> Result<()> {
    for ids in select(queue, choice, runs_again).await?.chunks(IDS_MAX) {
        queue.request(ask::Requeue(with_ids(ids))).await?;
    }
    Ok(())
}

/// Cancels what earlier calls have left unfinished and this call does not want. Only for a queue without other users.
pub(crate) async fn cancel_others(
    queue: &impl Queue,
    is_wanted: impl Fn(&Item) -> bool,
) -> Result<()> {
    // Cancelling the last part of a join creates the item of that join.
    loop {
        let mut others = Vec::new();
        for state in State::CANCELLABLE {
            others.extend(select(queue, small_pages(state), |item| !is_wanted(item)).await?);
        }
        let mut cancelled = 0;
        for ids in others.chunks(IDS_MAX) {
            cancelled += queue.request(ask::Cancel(with_ids(ids))).await?.changed;
        }
        if cancelled == 0 {
            return Ok(());
        }
    }
}

fn with_ids(ids: &[ItemId]) -> Choice {
    Choice {
        ids: ids.to_vec(),
        ..Choice::default()
    }
}
