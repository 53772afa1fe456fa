//! A directory with the manual's clients and the applications that use them, and the events that those record.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use nix::sys::signal::kill;
use nix::unistd::Pid;
use tempfile::TempDir;
use testing::python::checked;
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, needs, readme};

pub(super) const API_TOKEN: &str = "only-known-to-this-test\n";
const PROCESSES: usize = 4;

pub(super) enum Client {
    Python,
    /// Has the interpreter of gunicorn's environment.
    Gunicorn(PathBuf),
    Java,
    JavaScript,
}

pub(super) struct Project(TempDir);

/// The process and the fencing token of an event.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Event {
    pub(super) pid: Pid,
    pub(super) token: u64,
}

/// The code block of the manual whose first line names this file.
pub(super) fn printed(name: &str) -> String {
    let page = readme::read("docs/leader-elector/clients.md");
    let (_, rest) = page.split_once(&format!(" {name}\n")).unwrap();
    rest.split_once("```").unwrap().0.to_owned()
}

// === impl Project ===

impl Project {
    pub(super) fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        for name in ["candidate.py", "gunicorn.conf.py", "invoice.sql"] {
            fs::write(project.path(name), printed(name)).unwrap();
        }
        for (name, text) in [
            (
                "Candidate.java",
                include_str!("../../../clients/Candidate.java"),
            ),
            (
                "candidate.mjs",
                include_str!("../../../clients/candidate.mjs"),
            ),
            ("app.py", include_str!("app.py")),
            ("App.java", include_str!("App.java")),
            ("app.mjs", include_str!("app.mjs")),
            ("write.sh", include_str!("write.sh")),
            ("token", API_TOKEN),
            ("events", ""),
        ] {
            fs::write(project.path(name), text).unwrap();
        }
        project
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The variable with which a client finds the file of the API's token.
    pub(super) fn token_variable(&self) -> (&'static str, String) {
        let path = self.path("token").display().to_string();
        ("ELECTOR_TOKEN_FILE", path)
    }

    /// Starts four candidates, spread over the sidecars. gunicorn's workers share the first one.
    pub(super) fn start(
        &self,
        client: &Client,
        sidecars: &[SocketAddr],
        variables: &[(&str, String)],
    ) -> Vec<Child> {
        if matches!(client, Client::Java) {
            let mut javac = needs::command("javac");
            checked(
                javac
                    .args(["App.java", "Candidate.java"])
                    .current_dir(&self.0),
            )
            .unwrap();
        }
        let count = if matches!(client, Client::Gunicorn(_)) {
            1
        } else {
            PROCESSES
        };

        let mut children = Vec::new();
        for sidecar in sidecars.iter().cycle().take(count) {
            let mut command = match client {
                Client::Python => child::command("python3", &["app.py"]),
                // gunicorn must not replace a worker that the test has paused.
                Client::Gunicorn(python) => child::command(
                    python,
                    &[
                        "-m",
                        "gunicorn",
                        "--bind=127.0.0.1:0",
                        "--timeout=600",
                        "app",
                    ],
                ),
                Client::Java => {
                    child::command(needs::program("java"), &["-XX:TieredStopAtLevel=1", "App"])
                }
                Client::JavaScript => child::command("node", &["app.mjs"]),
            };
            command
                .current_dir(&self.0)
                .envs(variables.iter().cloned())
                .env("ELECTOR_ADDRESS", sidecar.to_string());
            children.push(Child::start(command));
        }
        until("all candidates run", || {
            self.events("running").len() == PROCESSES
        });
        children
    }

    pub(super) fn events(&self, kind: &str) -> Vec<Event> {
        let text = fs::read_to_string(self.path("events")).unwrap();
        let parse = |line: &str| {
            let fields = line.strip_prefix(kind)?.strip_suffix('\n')?;
            let (pid, token) = fields.trim().split_once(' ').unwrap();
            Some(Event {
                pid: Pid::from_raw(pid.parse().unwrap()),
                token: token.parse().unwrap(),
            })
        };
        text.split_inclusive('\n').filter_map(parse).collect()
    }

    pub(super) fn await_nth(&self, kind: &str, index: usize) -> Event {
        until_some(kind, || self.events(kind).get(index).copied())
    }

    pub(super) fn await_event(&self, kind: &str, event: Event) {
        until(&format!("{kind} {event:?}"), || {
            self.events(kind).contains(&event)
        });
    }

    /// Holds back the next write of a new leader on its way to the database, and returns its sender.
    pub(super) fn delay_write(&self) -> Event {
        let earlier = self.events("delayed");
        let old_token = earlier.last().map_or(0, |it| it.token);
        fs::write(self.path("delay"), old_token.to_string()).unwrap();
        self.await_nth("delayed", earlier.len())
    }

    pub(super) fn release_write(&self) {
        fs::remove_file(self.path("delayed")).unwrap();
    }
}

// === impl Event ===

impl Event {
    pub(super) fn signal(self, signal: Signal) {
        kill(self.pid, signal).unwrap();
    }

    pub(super) fn await_exit(self) {
        until("the process exits", || {
            let status = fs::read_to_string(format!("/proc/{}/status", self.pid));
            // A zombie's connections stay open, and can be granted a lease, until its other threads have exited.
            status.map_or(true, |text| {
                text.contains("(zombie)") && text.contains("Threads:\t1\n")
            })
        });
    }
}
