//! Describes the program with its restarts and its last exit, for `ctl status` and the web UI.

use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use management::facts::{Facts, Level, event_lifetime, rough_duration};
use management::outcomes::{Outcomes, Setback};
use management::secret;
use parking_lot::Mutex;
use processes::oom_kills;
use rustix::process::Pid;

use crate::process_tree;
use crate::program::Program;

/// The exit code of a program that was killed with SIGKILL.
pub(super) const KILLED: u8 = 137;
const READ_OUTPUT: &str = "read the program's last output in the log of its container";

/// The command of the program, and what has happened to the program so far.
pub(super) struct ProgramStatus {
    program: Arc<Program>,
    /// The command with its secrets. Empty for a sidecar, which reads it from the running process.
    command: Vec<String>,
    history: Mutex<History>,
    /// Starts and crashes. Several crashes in five minutes are a crash loop.
    runs: Outcomes,
}

#[derive(Clone, Copy, Default)]
struct History {
    /// How often the program was started, or found by a sidecar.
    starts: u64,
    last_start: Option<Instant>,
    last_exit: Option<Exit>,
    /// The container's count of kills for lack of memory, at the last start.
    oom_kills: Option<u64>,
}

#[derive(Clone, Copy)]
struct Exit {
    code: u8,
    at: Instant,
    is_out_of_memory: bool,
}

impl ProgramStatus {
    pub(super) fn new(program: Arc<Program>, command: &[OsString]) -> Self {
        let words = command
            .iter()
            .map(|word| word.to_string_lossy().into_owned());
        Self {
            program,
            command: words.collect(),
            history: Mutex::default(),
            runs: Outcomes::over(event_lifetime()),
        }
    }

    /// Notes a start of the program.
    pub(super) fn started(&self) {
        let oom_kills = oom_kills();
        let mut history = self.history.lock();
        history.starts += 1;
        self.runs.succeed();
        history.last_start = Some(Instant::now());
        history.oom_kills = oom_kills;
    }

    /// Notes an exit of the program, and logs if the container was out of memory.
    pub(super) fn exited(&self, code: u8) {
        let kills_at_start = self.history.lock().oom_kills;
        let is_out_of_memory =
            code == KILLED && kills_at_start.is_some() && oom_kills() > kills_at_start;
        if is_out_of_memory {
            tracing::error!(
                "the program was killed because the container ran out of memory (OOM kill); raise its memory limit"
            );
        }
        if code != 0 {
            let remedy = if is_out_of_memory {
                "raise the container's memory limit"
            } else {
                READ_OUTPUT
            };
            self.runs
                .record(Setback::Failed, "exited", &format!("code {code}"), remedy);
        }
        self.history.lock().last_exit = Some(Exit {
            code,
            at: Instant::now(),
            is_out_of_memory,
        });
    }

    /// Adds the facts of the program.
    pub(super) fn describe(&self, facts: &mut Facts) {
        let pid = self.program.pid();
        let history = *self.history.lock();
        let command = match pid {
            Some(pid) if self.program.is_external() => {
                // A process that sets its own title leaves empty arguments behind.
                process_tree::command_line(pid)
                    .into_iter()
                    .filter(|word| !word.is_empty())
                    .collect()
            }
            _ => self.command.clone(),
        };
        if let Some(path) = command.first() {
            // A process can put its whole command line into the first word.
            let path = path.split(' ').next().unwrap_or_default();
            facts.set_subject(path.rsplit('/').next().unwrap_or_default());
            let words = command.iter().map(String::as_str);
            facts.note("command", &secret::hide_in_words(words));
        }

        self.describe_process(pid, &history, facts);
        let restarts = if self.program.is_external() {
            history.starts.saturating_sub(1)
        } else {
            self.program.restarts.load(Ordering::Relaxed)
        };
        facts.note("restarts", &restarts.to_string());
        let problem = self.runs.assess();
        let Some(exit) = history.last_exit else {
            return;
        };
        match problem.filter(|_| exit.code != 0) {
            Some(problem) if problem.level == Level::Trouble && restarts > 0 => {
                let cause = format!("{}; the program keeps crashing", exit.describe());
                facts.report(problem.level, "last exit", &cause, problem.remedy);
            }
            Some(problem) => {
                facts.report(problem.level, "last exit", &exit.describe(), problem.remedy)
            }
            None => facts.note("last exit", &exit.describe()),
        }
    }

    fn describe_process(&self, pid: Option<Pid>, history: &History, facts: &mut Facts) {
        let Some(last_start) = history.last_start else {
            let remedy = if self.program.is_external() {
                "check that the program runs in the sidecar's PID namespace, and name it with --process"
            } else {
                "read in `ctl logs` whether --wait-for or --restore delays it"
            };
            return facts.report(Level::Warning, "program", "not running yet", remedy);
        };
        let Some(pid) = pid else {
            let has_succeeded = history.last_exit.is_some_and(|exit| exit.code == 0);
            return facts.report(
                Level::Trouble.when(!has_succeeded),
                "program",
                "not running",
                READ_OUTPUT,
            );
        };
        if self.program.is_paused() {
            let state = if self.program.runs_for_hook() {
                format!(
                    "process {pid}, paused, but running and serving requests until a hook has finished"
                )
            } else {
                format!("process {pid}, frozen by a pause")
            };
            return facts.report(
                Level::Warning,
                "program",
                &state,
                "`ctl resume` ends the pause",
            );
        }
        let verb = if self.program.is_external() {
            "found"
        } else {
            "started"
        };
        let age = rough_duration(last_start.elapsed());
        facts.note("program", &format!("process {pid}, {verb} {age} ago"));
    }
}

impl Exit {
    fn describe(self) -> String {
        let cause = if self.is_out_of_memory {
            " (out of memory)"
        } else {
            ""
        };
        let age = rough_duration(self.at.elapsed());
        format!("code {}{cause}, {age} ago", self.code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::Parent;

    #[test]
    fn a_crash_loop_is_trouble_between_the_crashes_too() {
        let status = ProgramStatus::new(Arc::new(Program::new(Parent::ThisProcess)), &[]);
        status.started();
        for level in [Level::Warning, Level::Warning, Level::Trouble] {
            status.exited(1);
            status.started();
            let mut facts = Facts::default();
            status.describe(&mut facts);
            assert_eq!(
                facts
                    .findings
                    .iter()
                    .find(|it| it.name == "last exit")
                    .unwrap()
                    .level,
                level
            );
        }
    }

    #[test]
    fn a_crashed_program_is_trouble_and_its_command_has_no_secret() {
        let command = ["/usr/bin/shop", "--password", "hunter2"].map(OsString::from);
        let status = ProgramStatus::new(Arc::new(Program::new(Parent::ThisProcess)), &command);
        status.started();
        status.exited(3);
        let mut facts = Facts::default();
        status.describe(&mut facts);

        let values: Vec<&str> = facts.facts.iter().map(|fact| &*fact.value).collect();
        assert_eq!(
            values[..3],
            ["/usr/bin/shop --password ***", "not running", "0"]
        );
        assert!(values[3].starts_with("code 3, "), "{values:?}");
        assert_eq!(facts.subject, "shop");
        assert_eq!(facts.level, Level::Trouble);
    }
}
