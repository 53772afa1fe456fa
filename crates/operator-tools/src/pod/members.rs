//! One process's record of the other processes in its pod.

use std::net::SocketAddr;
use std::time::{Instant, SystemTime};

use serde::{Deserialize, Serialize};

use super::announcement::{PROCESSES_MAX, is_image_name};
use super::crashes::{Crashes, ProgramId};
use crate::facts::event_lifetime;

/// A process with a management interface.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Member {
    /// The name of the image.
    pub image: String,
    /// `None` if the process has failed before it had an interface.
    pub admin: Option<SocketAddr>,
}

/// Why a process does not run. A later variant is the more helpful one.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Absence {
    /// The process has exited without a graceful shutdown.
    Vanished,
    /// The process has exited with an error.
    Failed,
    /// The process has rejected its configuration.
    Misconfigured,
}

/// Why a process leaves the pod without being missed.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Departure {
    #[default]
    Shutdown,
    CommandEnded,
    /// The failure counts as a crash only if the same program is started again.
    CommandFailed,
}

#[derive(PartialEq)]
enum State {
    /// The process runs for as long as a socket has this name.
    Running(String),
    /// The process has got a stop signal, so a kill is no crash.
    Stopping(String),
    Left(Departure),
    Absent(Absence),
    /// The process with this socket has taken the place of an absent one, but may turn out to be a one-off command.
    Replaced {
        by: String,
        absence: Absence,
    },
}

struct Entry {
    member: Member,
    /// `None` for an earlier version, and for a process that has never run.
    program: Option<ProgramId>,
    state: State,
    since: Instant,
    crashes: Crashes,
}

#[derive(Default)]
pub(super) struct Members(Vec<Entry>);

impl Absence {
    /// The rest of a sentence that begins with the process.
    #[must_use]
    pub fn cause(self) -> &'static str {
        match self {
            Self::Vanished => "has failed or was killed, and has not returned",
            Self::Failed => "fails at its start",
            Self::Misconfigured => "fails at its start, because its configuration is invalid",
        }
    }
}

impl Entry {
    /// `None` unless the process runs.
    fn socket(&self) -> Option<&str> {
        match &self.state {
            State::Running(socket) | State::Stopping(socket) => Some(socket),
            _ => None,
        }
    }

    fn vanish(&mut self) {
        if matches!(self.state, State::Running(_)) {
            self.crashes.add(SystemTime::now());
        }
        self.state = State::Absent(Absence::Vanished);
    }

    fn give_way_to(&mut self, socket: &str) {
        if let State::Absent(absence) = self.state {
            self.state = State::Replaced {
                by: socket.to_owned(),
                absence,
            };
        }
    }
}

impl Members {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes that a process runs, and returns the earlier crashes of its program.
    pub(super) fn running(
        &mut self,
        member: Member,
        program: Option<ProgramId>,
        socket: String,
        now: Instant,
    ) -> Crashes {
        if let Some(known) = self.0.iter().find(|it| it.socket() == Some(&socket)) {
            return known.crashes;
        }

        let mut is_address_known = false;
        for entry in &mut self.0 {
            if entry.member.admin == member.admin {
                is_address_known = true;
                if entry.socket().is_some() {
                    entry.vanish();
                }
                entry.give_way_to(&socket);
            } else if entry.member.image == member.image && entry.member.admin.is_none() {
                entry.give_way_to(&socket);
            }
        }

        let is_earlier_run =
            |it: &Entry| program.is_some() && it.program == program && it.socket().is_none();
        // If several exited processes have run this program, the new process inherits the record with the most crashes.
        let earlier_run = (0..self.0.len())
            .filter(|index| is_earlier_run(&self.0[*index]))
            .max_by_key(|index| self.0[*index].crashes)
            .map(|index| self.0.remove(index));
        // A process with a random port returns at another address, and may have new settings.
        if earlier_run.is_none()
            && !is_address_known
            && let Some(index) = self.position_of_absent(&member.image)
        {
            self.0[index].give_way_to(&socket);
        }
        self.0.retain(|it| {
            it.member.admin != member.admin || it.state != State::Left(Departure::Shutdown)
        });

        let crashes = earlier_run.map_or_default(|it| it.crashes);
        self.insert(Entry {
            member,
            program,
            state: State::Running(socket),
            since: now,
            crashes,
        });
        crashes
    }

    pub(super) fn stopping(&mut self, socket: String) {
        if let Some(entry) = self.0.iter_mut().find(|it| it.socket() == Some(&socket)) {
            entry.state = State::Stopping(socket);
        }
    }

    pub(super) fn stopped(&mut self, socket: &str, departure: Departure, now: Instant) {
        for entry in &mut self.0 {
            if entry.socket() == Some(socket) {
                entry.state = State::Left(departure);
                entry.since = now;
                if departure == Departure::CommandFailed {
                    entry.crashes.add(SystemTime::now());
                } else {
                    entry.crashes = Crashes::default();
                }
            } else if let State::Replaced { by, absence } = &entry.state
                && by == socket
                && departure != Departure::Shutdown
            {
                entry.state = State::Absent(*absence);
            }
        }
    }

    pub(super) fn failed_to_start(&mut self, image: String, absence: Absence, now: Instant) {
        let is_stopped =
            |it: &Entry| it.member.image == image && it.state == State::Left(Departure::Shutdown);
        let is_running = |it: &Entry| it.member.image == image && it.socket().is_some();
        let previous = self
            .position_of_absent(&image)
            .or_else(|| self.0.iter().position(is_stopped));
        if let Some(index) = previous {
            self.0[index].state = State::Absent(absence);
            self.0[index].since = now;
        } else if !self.0.iter().any(is_running) {
            self.insert(Entry {
                member: Member { image, admin: None },
                program: None,
                state: State::Absent(absence),
                since: now,
                crashes: Crashes::default(),
            });
        }
    }

    /// Notes the processes whose sockets are gone, and forgets old entries.
    pub(super) fn check(&mut self, sockets: &[String], now: Instant) {
        for entry in &mut self.0 {
            match entry.socket() {
                Some(socket) if sockets.iter().any(|it| it == socket) => entry.since = now,
                Some(_) => entry.vanish(),
                None => {}
            }
        }
        self.0.retain(|entry| now - entry.since < event_lifetime());
    }

    pub(super) fn absent(&self) -> Vec<(Member, Absence)> {
        self.0
            .iter()
            .filter_map(|entry| match entry.state {
                State::Absent(absence) => Some((entry.member.clone(), absence)),
                _ => None,
            })
            .collect()
    }

    fn position_of_absent(&self, image: &str) -> Option<usize> {
        self.0
            .iter()
            .position(|it| it.member.image == image && matches!(it.state, State::Absent(_)))
    }

    fn insert(&mut self, entry: Entry) {
        if self.0.len() == PROCESSES_MAX {
            // Many one-off commands must not keep a service out of the record.
            self.0
                .retain(|it| !matches!(it.state, State::Left(_) | State::Replaced { .. }));
        }
        if is_image_name(&entry.member.image) && self.0.len() < PROCESSES_MAX {
            self.0.push(entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(port: u16) -> Member {
        Member {
            image: "proxy".to_owned(),
            admin: Some(SocketAddr::from(([127, 0, 0, 1], port))),
        }
    }

    #[test]
    fn a_crash_is_remembered_for_five_minutes_and_not_hidden_by_another_instance() {
        let now = Instant::now();
        let mut members = Members::default();
        members.running(proxy(1), None, "a".to_owned(), now);
        members.running(proxy(2), None, "b".to_owned(), now);
        members.stopped("b", Departure::Shutdown, now);
        members.check(&[], now);
        members.running(proxy(2), None, "c".to_owned(), now);
        assert_eq!(members.absent(), [(proxy(1), Absence::Vanished)]);

        members.check(&["c".to_owned()], now + event_lifetime());
        assert_eq!(members.absent(), []);
    }

    #[test]
    fn crashes_between_two_checks_count_and_repeated_messages_do_not() {
        let now = Instant::now();
        let mut members = Members::default();
        for socket in ["a", "a", "b", "b", "c", "d"] {
            let crashes = members.running(proxy(1), Some(ProgramId(1)), socket.to_owned(), now);
            assert_eq!(crashes.is_loop(SystemTime::now()), socket == "d");
        }
    }
}
