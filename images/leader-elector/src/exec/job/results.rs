//! Passes what happens at each due time to all that show it: the log and the sidecar, `probe`, the record and the pings.

use std::num::NonZeroU8;
use std::os::fd::BorrowedFd;

use jiff::Timestamp;
use tokio::sync::watch;

use super::history::{History, Run};
use super::record::{LastRun, Record, RunState};
use super::record_file::RecordFile;
use crate::agent::JobIdentity;
use crate::exec::ping::{Ping, Pinger};
use crate::exec::state_file::PublishedState;
use crate::schedule::planner::{Planner, Skipped};

pub(super) struct Results<'c> {
    pub(super) history: watch::Sender<History<'c>>,
    pub(super) state: &'c PublishedState,
    pinger: Option<&'c Pinger>,
    job: JobIdentity,
    /// Present once this instance has held the lock.
    file: Option<RecordFile>,
    last_run: Option<LastRun>,
}

impl<'c> Results<'c> {
    pub(super) fn new(
        history: History<'c>,
        state: &'c PublishedState,
        pinger: Option<&'c Pinger>,
        job: JobIdentity,
    ) -> Self {
        Self {
            history: watch::Sender::new(history),
            state,
            pinger,
            job,
            file: None,
            last_run: None,
        }
    }

    /// Continues the record of the previous holder of the lock. `planner` must have taken over.
    pub(super) fn inherit(&mut self, lock: BorrowedFd<'_>, planner: &Planner<'_>) {
        let earlier = self.file.insert(RecordFile::beside(lock)).load();
        let recorded_run = earlier.as_ref().and_then(|record| record.last_run);
        self.last_run = recorded_run.map(LastRun::ended);
        let failed_run = self.last_run.filter(|run| run.has_failed());
        self.state.set_run_failed(failed_run.is_some());
        let is_saved = self.save(planner);
        let Some(earlier) = earlier else { return };

        if let Some(run) = failed_run {
            let history = self.history.borrow();
            history.log_earlier_failure(run, earlier.job == self.job);
        }
        // A record that cannot be written may be outdated.
        if !is_saved {
            return;
        }
        if recorded_run != self.last_run {
            self.ping(Ping::Failure(None));
        }
        let missed = earlier
            .next_due()
            .and_then(|first| planner.missed_since(first));
        self.note_skip(missed, planner);
    }

    pub(super) fn note_start(&mut self, due: Timestamp, planner: &Planner<'_>) {
        self.last_run = Some(LastRun::new(due, RunState::Started));
        self.save(planner);
        self.ping(Ping::Start);
    }

    pub(super) fn note_run(&mut self, run: &Run, planner: &Planner<'_>) {
        let (state, ping) = match &run.result {
            Ok(()) => (RunState::Succeeded, Ping::Success),
            Err(failure) => {
                let exit_code = failure.exit_code();
                let ping = Ping::Failure(exit_code.and_then(NonZeroU8::new));
                (RunState::Failed { exit_code }, ping)
            }
        };
        self.last_run = Some(LastRun::new(run.due, state));
        self.save(planner);
        self.state.set_run_failed(run.result.is_err());
        self.ping(ping);
        self.history
            .send_modify(|it| it.note_run(run, planner.next_due()));
    }

    pub(super) fn note_skip(&mut self, skipped: Option<Skipped>, planner: &Planner<'_>) {
        if let Some(skipped) = skipped {
            self.save(planner);
            self.history.send_modify(|it| it.note_skip(skipped));
        }
    }

    /// Notes due times that have failed because another job leads. `election` is known with a sidecar.
    pub(super) fn note_blocked(&self, skipped: Skipped, election: Option<String>) {
        self.state.set_blocked(true);
        self.ping(Ping::Failure(None));
        self.history
            .send_modify(|it| it.note_blocked(skipped, election));
    }

    pub(super) fn note_freed(&self) {
        self.state.set_blocked(false);
        self.history.send_modify(History::note_freed);
    }

    fn save(&mut self, planner: &Planner<'_>) -> bool {
        let record = || Record::new(self.job.clone(), planner.next_due(), self.last_run);
        self.file.as_mut().is_some_and(|file| file.save(&record()))
    }

    fn ping(&self, ping: Ping) {
        if let Some(pinger) = self.pinger {
            pinger.send(ping);
        }
    }
}
