//! One process's record of the other processes in its pod.

use std::net::SocketAddr;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::announcement::{PROCESSES_MAX, is_image_name};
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

#[derive(PartialEq)]
enum State {
    /// The process runs for as long as a socket has this name.
    Running(String),
    Stopped,
    Absent(Absence),
}

struct Entry {
    member: Member,
    state: State,
    since: Instant,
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

impl Members {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn running(&mut self, member: Member, socket: String, now: Instant) {
        self.0
            .retain(|it| it.member.image != member.image || it.member.admin.is_some());
        // A process with a random port returns at another address.
        let previous = self
            .0
            .iter()
            .position(|it| it.member.admin == member.admin)
            .or_else(|| self.position_of_absent(&member.image));
        self.replace(previous, member, State::Running(socket), now);
    }

    pub(super) fn stopped(&mut self, socket: &str, now: Instant) {
        for entry in &mut self.0 {
            if matches!(&entry.state, State::Running(own) if own == socket) {
                entry.state = State::Stopped;
                entry.since = now;
            }
        }
    }

    pub(super) fn failed_to_start(&mut self, image: String, absence: Absence, now: Instant) {
        let is_stopped = |it: &Entry| it.member.image == image && it.state == State::Stopped;
        let previous = self
            .position_of_absent(&image)
            .or_else(|| self.0.iter().position(is_stopped));
        let admin = previous.and_then(|index| self.0[index].member.admin);
        self.replace(
            previous,
            Member { image, admin },
            State::Absent(absence),
            now,
        );
    }

    /// Notes the processes whose sockets are gone, and forgets old entries.
    pub(super) fn check(&mut self, sockets: &[String], now: Instant) {
        for entry in &mut self.0 {
            match &entry.state {
                State::Running(socket) if sockets.contains(socket) => entry.since = now,
                State::Running(_) => entry.state = State::Absent(Absence::Vanished),
                State::Stopped | State::Absent(_) => {}
            }
        }
        self.0.retain(|entry| now - entry.since < event_lifetime());
    }

    pub(super) fn absent(&self) -> Vec<(Member, Absence)> {
        self.0
            .iter()
            .filter_map(|entry| match entry.state {
                State::Absent(absence) => Some((entry.member.clone(), absence)),
                State::Running(_) | State::Stopped => None,
            })
            .collect()
    }

    fn position_of_absent(&self, image: &str) -> Option<usize> {
        self.0
            .iter()
            .position(|it| it.member.image == image && matches!(it.state, State::Absent(_)))
    }

    fn replace(&mut self, previous: Option<usize>, member: Member, state: State, since: Instant) {
        if !is_image_name(&member.image) {
            return;
        }
        let entry = Entry {
            member,
            state,
            since,
        };
        match previous {
            Some(index) => self.0[index] = entry,
            None if self.0.len() < PROCESSES_MAX => self.0.push(entry),
            None => {}
        }
    }
}

#[test]
fn a_crash_is_remembered_for_five_minutes_and_not_hidden_by_another_instance() {
    let proxy = |port| Member {
        image: "proxy".to_owned(),
        admin: Some(SocketAddr::from(([127, 0, 0, 1], port))),
    };
    let now = Instant::now();
    let mut members = Members::default();
    members.running(proxy(1), "a".to_owned(), now);
    members.running(proxy(2), "b".to_owned(), now);
    members.stopped("b", now);
    members.check(&[], now);
    members.running(proxy(2), "c".to_owned(), now);
    assert_eq!(members.absent(), [(proxy(1), Absence::Vanished)]);

    members.check(&["c".to_owned()], now + event_lifetime());
    assert_eq!(members.absent(), []);
}
