//! A long outage of the store, near whose end the process receives a stop request.

use std::path::Path;
use std::time::Duration;

use super::{Bug, State, World};
use crate::store::Failure;
use crate::store::pause::Pause;

/// The process is killed if it still waits for the store this long after the request to stop.
const GRACE_MS: u64 = 7_000;
/// The request to stop comes at most this long before or after the end of the outage.
const STOP_NEAR_END_MS: u64 = 3_000;

#[derive(Clone, Copy)]
pub(super) struct Outage {
    ends_ms: u64,
    /// When the process receives a stop request.
    stop_ms: u64,
}

impl World {
    /// Lets the store fail for one to two minutes, just after an application has written its last lines.
    pub(in crate::simulation) fn begin_outage(&self) {
        let mut state = self.state();
        if state.outage.is_some() {
            return;
        }
        state.begin_event();
        state.finish_copy();
        let path = Path::new("/logs/last.log");
        let file = state.create(path, Vec::new());
        state.write_to(file, path);

        let ends_ms = state.now_ms + 60_000 + state.rng.draw() % 60_000;
        let stop_ms = ends_ms - STOP_NEAR_END_MS + state.rng.draw() % (2 * STOP_NEAR_END_MS);
        state.print(|| {
            format!("the store is unavailable until {ends_ms}; the stop comes at {stop_ms}")
        });
        state.outage = Some(Outage { ends_ms, stop_ms });
    }

    /// Waits between two tries of an upload, as the process does. Only pauses in an outage take time.
    pub(in crate::simulation) fn pause(&self, pause: Pause) {
        let mut state = self.state();
        let Some(outage) = state.outage else {
            return;
        };
        let mut waited = Duration::ZERO;
        loop {
            let is_draining = state.now_ms >= outage.stop_ms && state.bug != Some(Bug::LongPause);
            let Some(step) = pause.next_step(waited, is_draining) else {
                return;
            };
            waited += step;
            state.now_ms += u64::try_from(step.as_millis()).unwrap();
            if state.now_ms >= outage.stop_ms + GRACE_MS {
                state.print(|| "the grace is over".to_owned());
                state.has_crashed = true;
                return;
            }
        }
    }
}

impl State {
    /// Fails during the outage.
    pub(super) fn require_store(&self) -> Result<(), Failure> {
        match self.outage {
            Some(outage) if self.now_ms < outage.ends_ms => Err(Failure::unavailable("status 503")),
            _ => Ok(()),
        }
    }
}
