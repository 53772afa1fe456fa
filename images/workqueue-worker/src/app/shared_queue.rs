//! Health checks that only a process of a queue on Redis has.

use std::path::Path;

use management::{Critical, Handle};
use queue_store::kept_copies;

use super::add_check;
use crate::server::broker::Broker;

/// Shows in the status that the processes have different settings, or that a copy of the queue was kept. The process
/// stays ready in both cases: the queue works, and a rolling change must be able to go on.
pub(super) fn add_checks(handle: &Handle, broker: &Broker, state: &Path) {
    let broker = broker.clone();
    let remedy = "give all processes of the queue the same pipeline and flags";
    add_check(handle, "settings", Critical::No, remedy, move || {
        joined(&broker.statistics().differences)
    });

    let state = state.to_owned();
    let remedy = "import the copy if you need its items, and then delete it";
    add_check(handle, "kept-copies", Critical::No, remedy, move || {
        let files = kept_copies::files(&state);
        let problems: Vec<String> = files.iter().map(|file| kept_copies::advice(file)).collect();
        joined(&problems)
    });
}

/// Joins the problems into one message. Returns `None` for an empty list.
fn joined(problems: &[String]) -> Option<String> {
    (!problems.is_empty()).then(|| problems.join(". "))
}
