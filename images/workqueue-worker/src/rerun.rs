//! The operations with which all front ends take the steps of [`queue::call`]: requests, and the files in the output directories.

pub(crate) mod call_record;
pub(crate) mod left_behind;
pub(crate) mod named;
pub(crate) mod obsolete;
pub(crate) mod outputs;
pub(crate) mod protected;
pub(crate) mod requests;

use std::path::PathBuf;

use anyhow::Result;
use queue::call::CallResult;
use queue::name::decoded_path;
use queue::pipeline::{Pipeline, Stage};
use queue::{Choice, IDS_MAX, Item, ItemId, State, ask};

use self::requests::{Queue, select, small_pages};

/// Exit code of a call that was stopped with unfinished items.
pub(crate) const LEFT: u8 = 3;

pub(crate) fn exit_code(result: CallResult) -> u8 {
    match result {
        CallResult::Success => 0,
        CallResult::Failure => 1,
        CallResult::Unfinished => LEFT,
    }
}

/// The directory in which a stage publishes its outputs.
pub(crate) fn output_directory(stage: &Stage) -> Option<PathBuf> {
    let run = stage.run.as_ref().filter(|run| run.bucket.is_none())?;
    run.publish.as_deref().map(decoded_path)
}

/// The directory in which a call that waits restores the deleted outputs of a stage.
pub(crate) fn restored_directory(stage: &Stage) -> Option<PathBuf> {
    output_directory(stage).filter(|_| stage.restores())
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
