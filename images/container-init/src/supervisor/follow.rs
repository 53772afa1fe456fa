//! Follows the program of a sidecar that has no `--pid`: waits for it, and finds it again after each restart.

use std::time::{Duration, Instant};

use management::LoggedReasons;
use rustix::process::Pid;

use super::external::External;
use super::{Phase, Supervisor};
use crate::search::{self, NotFound};

/// Time between two searches while the program is missing.
const SEARCH_PAUSE: Duration = Duration::from_millis(200);
/// Time between two checks that a program without a name is still the only candidate.
const RECHECK_PAUSE: Duration = Duration::from_secs(2);

/// The search for the program.
pub(super) struct Follow {
    /// The value of `--process`.
    name: Option<String>,
    /// `None` while a program that was found by its name runs.
    pub(super) next_search: Option<Instant>,
    logged: LoggedReasons,
}

impl Follow {
    pub(super) fn new(name: Option<String>) -> Self {
        Self {
            name,
            next_search: Some(Instant::now()),
            logged: LoggedReasons::default(),
        }
    }
}

impl Supervisor {
    /// Whether this is a sidecar that searches its program.
    pub(crate) fn follows_program(&self) -> bool {
        self.follow.is_some()
    }

    /// Searches the program, if that is due.
    pub(super) fn advance_search(&mut self, now: Instant) {
        let is_due = |follow: &&mut Follow| follow.next_search.is_some_and(|time| now >= time);
        let Some(follow) = self.follow.as_mut().filter(is_due) else {
            return;
        };
        let found = search::find(follow.name.as_deref());
        follow.next_search = Some(now + RECHECK_PAUSE);

        match (self.phase, found) {
            (Phase::Waiting, Ok(pid)) => self.attach(pid, now),
            (Phase::Waiting, Err(reason)) => self.keep_waiting(&reason.to_string(), now),
            // The container that started first may be a sidecar of another project.
            (Phase::Running { .. }, Err(NotFound::Several(_))) => self.detach(),
            _ => {}
        }
    }

    /// Handles the exit of a process that is not a child of this one.
    pub(super) fn on_external_exit(&mut self) {
        self.report("the process exited");
        if self.follow.is_some() && self.stop.is_none() {
            if let Some(observer) = &self.observer {
                observer.followed_program_exited();
            }
            self.detach();
        } else {
            self.phase = Phase::Finished(0);
        }
    }

    fn attach(&mut self, pid: Pid, now: Instant) {
        let Ok(external) = External::watch(pid) else {
            self.keep_waiting("the process that was found cannot be watched", now);
            return;
        };
        self.external = Some(external);
        self.set_running(pid, now);

        if let Some(follow) = &mut self.follow {
            follow.logged.clear();
            follow.next_search = follow.name.is_none().then(|| now + RECHECK_PAUSE);
        }
    }

    fn detach(&mut self) {
        self.external = None;
        self.phase = Phase::Waiting;
        self.set_pid(None);

        // The pause lets the engine kill the other processes of a container that has exited.
        if let Some(follow) = &mut self.follow {
            follow.next_search = Some(Instant::now() + SEARCH_PAUSE);
        }
    }

    fn keep_waiting(&mut self, reason: &str, now: Instant) {
        if let Some(observer) = &self.observer {
            observer.explain_missing_program(reason);
        }
        if let Some(follow) = &mut self.follow {
            follow.next_search = Some(now + SEARCH_PAUSE);
            if follow.logged.is_new(reason) {
                tracing::info!(reason, "waiting for the program");
            }
        }
    }
}
