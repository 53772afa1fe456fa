//! Distinguishes a store that is temporarily unavailable from one that refuses a request.
//!
//! A worker waits for the first, and its item loses no attempt. The second is a failure of the item, because the
//! same request would fail again. Missing or rejected credentials and a wrong clock count as unavailable, because no
//! item is to blame for them.

use std::io;

use anyhow::Error;
use management::outcomes::{Outcomes, Setback};
use object_storage::{Problem, ProblemKind};

use crate::protocol::reply::{Outage, Unavailable};
use crate::storage::system_error;

/// Errors with which a directory refuses a file because of its name, its size or its permissions.
const NAME_ERRORS: [io::ErrorKind; 6] = [
    io::ErrorKind::InvalidFilename,
    io::ErrorKind::InvalidInput,
    io::ErrorKind::IsADirectory,
    io::ErrorKind::NotADirectory,
    io::ErrorKind::PermissionDenied,
    io::ErrorKind::FileTooLarge,
];

/// Counts an error for the status, unless a client has caused it with a name or an interrupted upload.
pub(super) fn count(outcomes: &Outcomes, error: &Error) {
    let Some(error) = of_store(error) else { return };
    if !is_about_name(error) || system_error(error) == Some(io::ErrorKind::PermissionDenied) {
        let remedy = if Problem::is_unauthenticated(error) {
            "give this process valid credentials for the store in `blobs`, and a correct clock; items wait until then"
        } else {
            "check the address, permissions and free space of the store in `blobs`, or of --state"
        };
        outcomes.record(
            Setback::Failed,
            "a request failed",
            &Problem::new(error).reason,
            remedy,
        );
    }
}

/// Adds [`Unavailable`] to the error of a store that may respond later, and a readable reason to all errors of a
/// store. Other errors, such as those of a local file, stay as they are.
pub(super) fn explained(error: Error) -> Error {
    let Some(of_store) = of_store(&error) else {
        return error;
    };
    let Problem { kind, reason, .. } = Problem::new(of_store);
    if Problem::is_unauthenticated(of_store) {
        return error.context(Unavailable {
            reason: format!("the queue's blob store rejects its credentials: {reason}"),
            outage: Outage::RejectedCredentials,
        });
    }
    let is_transient = matches!(kind, ProblemKind::Silent | ProblemKind::Unavailable);
    match is_transient && !is_about_name(of_store) {
        true => error.context(Unavailable::new(format!(
            "the queue's blob store does not respond: {reason}"
        ))),
        false => error.context(format!(
            "the blob store did not store or return a file: {reason}"
        )),
    }
}

/// Whether a request has ended because nothing came from the store for as long as it may wait.
pub(super) fn was_silent(error: &Error) -> bool {
    of_store(error).is_some_and(|error| Problem::new(error).kind == ProblemKind::Silent)
}

fn of_store(error: &Error) -> Option<&object_store::Error> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

/// Whether a directory refuses a file because of its name or its permissions, which does not change by itself.
fn is_about_name(error: &object_store::Error) -> bool {
    system_error(error).is_some_and(|kind| NAME_ERRORS.contains(&kind))
}
