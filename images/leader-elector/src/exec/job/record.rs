//! The record that a job with `--lock` leaves for the next leader: the result of its last run, and its next due time.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::agent::JobIdentity;

/// A higher number means that this version cannot read the record.
const FORMAT: u32 = 1;

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Record {
    format: u32,
    pub(super) job: JobIdentity,
    /// The first due time that was neither started nor logged as skipped, in seconds since 1970.
    next_due: Option<i64>,
    pub(super) last_run: Option<LastRun>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct LastRun {
    /// In seconds since 1970.
    due: i64,
    #[serde(flatten)]
    pub(super) state: RunState,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum RunState {
    Started,
    Succeeded,
    Failed { exit_code: Option<u8> },
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RecordError {
    #[error("it is damaged: {0}")]
    Damaged(#[from] serde_json::Error),
    #[error("it has format {0}, and this version reads format {FORMAT}")]
    Format(u32),
}

// === impl Record ===

impl Record {
    pub(super) fn new(
        job: JobIdentity,
        next_due: Option<Timestamp>,
        last_run: Option<LastRun>,
    ) -> Self {
        Self {
            format: FORMAT,
            job,
            next_due: next_due.map(Timestamp::as_second),
            last_run,
        }
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, RecordError> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        match serde_json::from_slice(bytes)? {
            Version { format: FORMAT } => Ok(serde_json::from_slice(bytes)?),
            Version { format } => Err(RecordError::Format(format)),
        }
    }

    pub(super) fn next_due(&self) -> Option<Timestamp> {
        Timestamp::from_second(self.next_due?).ok()
    }
}

// === impl LastRun ===

impl LastRun {
    pub(super) fn new(due: Timestamp, state: RunState) -> Self {
        Self {
            due: due.as_second(),
            state,
        }
    }

    pub(super) fn due(self) -> Option<Timestamp> {
        Timestamp::from_second(self.due).ok()
    }

    /// The run as the next leader sees it. The lock outlasts all processes of a run, so one without a result was cut off.
    pub(super) fn ended(mut self) -> Self {
        if self.state == RunState::Started {
            self.state = RunState::Failed { exit_code: None };
        }
        self
    }

    pub(super) fn has_failed(self) -> bool {
        matches!(self.state, RunState::Failed { .. })
    }
}
