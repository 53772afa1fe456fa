//! Starts a built program as a child process, reads its log and sends it signals.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader, PipeReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::sync::Arc;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::{Condvar, Mutex};
use serde_json::Value;

use crate::binaries::{is_built_with_test, program_under_test};
use crate::{needs, process_tree, signals, skip, wait};

/// How many lines from the end of a process's log are printed if the test fails.
const LOG_TAIL_LINES: usize = 40;

/// A running process. It is killed with all its descendants when this value is dropped. If the test has
/// failed, the end of the log is printed then.
#[derive(Debug)]
pub struct Child {
    process: process::Child,
    /// Id of the program itself. `process` may be another program, such as `unshare`, that started it.
    pid: Pid,
    log: Arc<Log>,
    /// Indexes of the log lines that [`Child::logged`] has returned.
    returned: Mutex<BTreeSet<usize>>,
}

/// The standard output and the standard error of a process. A thread reads both.
#[derive(Debug, Default)]
struct Log {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: Vec<String>,
    /// Whether reading is paused. The pipe then fills, as with a log collector that hangs.
    is_paused: bool,
    ended: bool,
}

/// Creates a command with an empty environment. SIGHUP, SIGINT, SIGQUIT and SIGTERM have their default
/// effect on it, even if the test itself ignores them. A program without a directory is a [need](needs) of the test.
/// One of our binaries is replaced as described in [`program_under_test`].
pub fn command(program: impl AsRef<OsStr>, args: &[impl AsRef<OsStr>]) -> Command {
    signals::start_programs_with_defaults();
    let mut command = Command::new(locate(program.as_ref()));
    command.env_clear().args(args);
    command
}

/// Without `PATH`, only the programs in `/usr/bin` are found by name. They are preferred, because the shims of version
/// managers need the environment.
fn locate(program: &OsStr) -> PathBuf {
    if is_built_with_test(program.as_ref()) {
        return program_under_test(program.as_ref());
    }
    let name = program.to_string_lossy();
    if name.contains('/') || Path::new("/usr/bin").join(program).exists() {
        return program.into();
    }
    needs::program(&name)
}

/// Creates a command for one of our binaries, with a JSON log, and with the management interface on free ports.
#[must_use]
pub fn image(binary: &str, args: &[&str]) -> Command {
    let flags = [
        "--log-format=json",
        "--probe-addr=127.0.0.1:0",
        "--admin-addr=127.0.0.1:0",
    ];
    command(binary, &[&flags, args].concat())
}

/// Creates a command that starts `inner` through a wrapper, such as `prlimit --nofile=64`. The wrapper
/// must replace itself by the command (`exec`).
#[must_use]
pub fn through(wrapper: &[&str], inner: &Command) -> Command {
    let mut outer = command(wrapper[0], &wrapper[1..]);
    outer.arg(inner.get_program()).args(inner.get_args());
    outer.envs(
        inner
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    outer
}

// === impl Child ===

impl Child {
    /// Starts a command and reads its log.
    ///
    /// # Panics
    /// The command cannot be started.
    #[must_use]
    pub fn start(command: Command) -> Self {
        Self::spawn(command, false)
    }

    /// Starts a command whose log is not read before [`Child::read_log`] is called.
    ///
    /// # Panics
    /// The command cannot be started.
    #[must_use]
    pub fn start_unread(command: Command) -> Self {
        Self::spawn(command, true)
    }

    /// Starts a command as PID 1 of a PID namespace with its own `/proc`, as in a container.
    /// Returns `None` if this user may not create namespaces; the test is then skipped.
    ///
    /// # Panics
    /// The command cannot be started. Or this user may not create namespaces, and the test must not be
    /// skipped; see [`skip::because`].
    #[must_use]
    pub fn start_contained(command: &Command) -> Option<Self> {
        let wrapper = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"];
        let mut attempt = through(&wrapper, &self::command("true", &[""; 0]));
        if !attempt.status().unwrap().success() {
            skip::because(needs::NO_NAMESPACES);
            return None;
        }

        let mut child = Self::start(through(&wrapper, command));
        let outer = child.pid;
        let children = format!("/proc/{outer}/task/{outer}/children");
        // `unshare` starts the program as its child.
        child.pid = wait::until_some("the namespace has a process", || {
            let children = std::fs::read_to_string(&children).ok()?;
            children.trim().parse().ok().map(Pid::from_raw)
        });
        Some(child)
    }

    /// Creates a command that runs in the namespaces of this process, as `docker exec` does.
    #[must_use]
    pub fn beside(&self, command: &Command) -> Command {
        let pid = self.pid.to_string();
        through(&["nsenter", "--pid", "--mount", "--target", &pid], command)
    }

    fn spawn(mut command: Command, log_is_paused: bool) -> Self {
        signals::start_programs_with_defaults();
        let (reader, writer) = std::io::pipe().unwrap();
        command
            .stdin(Stdio::piped())
            .stdout(writer.try_clone().unwrap())
            .stderr(writer);
        let process = command
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        // `command` has copies of the pipe's writing end. While they exist, the log would not end.
        drop(command);

        let log = Arc::new(Log::default());
        log.state.lock().is_paused = log_is_paused;
        let log_of_reader = Arc::clone(&log);
        std::thread::spawn(move || log_of_reader.read(reader));

        let pid = Pid::from_raw(i32::try_from(process.id()).unwrap());
        Self {
            process,
            pid,
            log,
            returned: Mutex::default(),
        }
    }

    /// Starts to read the log of a process that [`Child::start_unread`] has started.
    pub fn read_log(&self) {
        self.log.state.lock().is_paused = false;
        self.log.changed.notify_all();
    }

    /// All lines that the process has logged so far.
    #[must_use]
    pub fn log(&self) -> Vec<String> {
        self.log.state.lock().lines.clone()
    }

    /// Waits until the JSON log has a line with this message, and returns the line. Each line is
    /// returned only once, so a second call waits for the next one.
    ///
    /// # Panics
    /// The process exits without such a line, or the line does not come in time.
    pub fn logged(&self, message: &str) -> Value {
        let mut returned = self.returned.lock();
        let (index, line) = self.find_line(message, |index, line| {
            let is_new = !returned.contains(&index);
            (is_new && line["message"] == message).then_some((index, line))
        });
        returned.insert(index);
        line
    }

    /// Waits until a line of the JSON log has an address in this field, and returns the address.
    ///
    /// # Panics
    /// The process exits without such a line, or the line does not come in time.
    pub fn address(&self, field: &str) -> SocketAddr {
        self.find_line(field, |_, line| line[field].as_str()?.parse().ok())
    }

    /// Waits until `select` returns a value for a line of the JSON log. `what` names the line in
    /// the message of a failure.
    fn find_line<T>(&self, what: &str, select: impl Fn(usize, Value) -> Option<T>) -> T {
        wait::until_some(&format!("{what:?} is logged"), || {
            // The end of the log is checked before the lines are read. In the other order, a last line that arrives
            // between the two steps would be missed.
            let ended = self.log_ended();
            let lines = self.log();
            for (index, line) in lines.iter().enumerate() {
                if let Ok(line) = serde_json::from_str(line)
                    && let Some(found) = select(index, line)
                {
                    return Some(found);
                }
            }
            assert!(!ended, "the process ended without {what:?} in its log");
            None
        })
    }

    /// Whether the process has closed its log, as it does when it ends.
    #[must_use]
    pub fn log_ended(&self) -> bool {
        self.log.state.lock().ended
    }

    /// The id of the program's process.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// How many times the threads of the process have gone to sleep so far. Interruptions by other processes, as
    /// on a busy machine, do not count.
    ///
    /// # Panics
    /// The process has exited.
    #[must_use]
    pub fn wake_ups(&self) -> u64 {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.pid)).unwrap();
        let waits = |task: std::fs::DirEntry| {
            // A thread that has ended meanwhile has no status.
            let status = std::fs::read_to_string(task.path().join("status")).ok()?;
            let count = status
                .lines()
                .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
            count?.trim().parse::<u64>().ok()
        };
        tasks.flatten().filter_map(waits).sum()
    }

    /// Sends a signal.
    ///
    /// # Panics
    /// The process has exited.
    pub fn signal(&self, signal: Signal) {
        kill(self.pid, signal).unwrap();
    }

    /// Pauses the process, and returns when all of its threads are stopped. The kernel still accepts
    /// connections for a paused process. `SIGCONT` ends the pause.
    ///
    /// # Panics
    /// The process has exited.
    pub fn freeze(&self) {
        self.signal(Signal::SIGSTOP);
        let tasks = format!("/proc/{}/task", self.pid);
        // The signal stops one thread after the other.
        wait::until("all threads are stopped", || {
            std::fs::read_dir(&tasks).unwrap().flatten().all(|task| {
                let stat = std::fs::read_to_string(task.path().join("stat")).unwrap_or_default();
                // The state follows the thread's name, which is in parentheses; see proc(5).
                stat.rsplit_once(") ")
                    .is_none_or(|(_, state)| state.starts_with('T'))
            })
        });
    }

    /// Kills the process, as a crash does, and waits for its end.
    ///
    /// # Panics
    /// The system refuses to kill the process.
    pub fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    /// Whether the process is still running.
    ///
    /// # Panics
    /// The system does not report the state of the process.
    pub fn is_running(&mut self) -> bool {
        self.process.try_wait().unwrap().is_none()
    }

    /// Writes a line to the standard input of the process.
    ///
    /// # Panics
    /// The process has closed its standard input.
    pub fn write_line(&mut self, line: &str) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Waits until the process has exited and its log is complete. A log that is not being read stays
    /// incomplete.
    ///
    /// # Panics
    /// The process does not exit in time.
    pub fn end(&mut self) -> process::ExitStatus {
        let status = wait::until_some("the process ends", || self.process.try_wait().unwrap());
        wait::until("the log is read", || {
            let state = self.log.state.lock();
            state.ended || state.is_paused
        });
        status
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.process.try_wait().is_ok_and(|status| status.is_none()) {
            process_tree::kill_all(Pid::from_raw(self.process.id().cast_signed()));
        }
        // This fails only if the process was reaped already.
        let _ = self.process.wait();
        if std::thread::panicking() {
            self.read_log();
            let lines = self.log();
            let from = lines.len().saturating_sub(LOG_TAIL_LINES);
            println!(
                "log of process {}:\n{}",
                self.process.id(),
                lines[from..].join("\n")
            );
        }
    }
}

// === impl Log ===

impl Log {
    /// Collects all lines until the process has closed its output.
    fn read(&self, output: PipeReader) {
        let mut lines = BufReader::new(output).split(b'\n');
        loop {
            self.changed
                .wait_while(&mut self.state.lock(), |state| state.is_paused);
            let line = lines.next();
            let mut state = self.state.lock();
            match line {
                Some(Ok(line)) => state
                    .lines
                    .push(String::from_utf8_lossy(&line).into_owned()),
                _ => return state.ended = true,
            }
        }
    }
}
