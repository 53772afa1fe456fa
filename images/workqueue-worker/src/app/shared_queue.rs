//! Health checks that only a process of a queue on Redis has.

use std::future::ready;
use std::path::Path;
use std::time::Duration;

use management::{Critical, Handle};
use queue_store::kept_copies;

use crate::server::broker::Broker;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Shows in the status that the processes have different settings, or that a copy of the queue was kept. The process
/// stays ready in both cases: the queue works, and a rolling change must be able to go on.
pub(super) fn add_checks(handle: &Handle, broker: &Broker, state: &Path) {
    let broker = broker.clone();
    handle.check(
        "settings",
        Critical::No,
        CHECK_EVERY,
        CHECK_EVERY,
        move || {
            let differences = broker.statistics().differences;
            ready(pass_if_empty(&differences))
        },
    );

    let state = state.to_owned();
    handle.check(
        "kept-copies",
        Critical::No,
        CHECK_EVERY,
        CHECK_EVERY,
        move || {
            let files = kept_copies::files(&state);
            let problems: Vec<String> =
                files.iter().map(|file| kept_copies::advice(file)).collect();
            ready(pass_if_empty(&problems))
        },
    );
}

fn pass_if_empty(problems: &[String]) -> Result<(), String> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(problems.join(". "))
}
