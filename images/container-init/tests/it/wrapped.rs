//! Runs a program under container-init with the management interface, and has the real programs for such tests.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use testing::{Child, child, free_address, http, java, wait};

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_container-init");
/// A Python program that serves HTTP on the port in its first argument, and prints its stacks after SIGUSR1.
pub(crate) const PYTHON_SERVICE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/programs/service.py");
const JAVA_SOURCE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/programs/Service.java"
);

/// A running container-init. When this value is dropped, the process is shut down with all processes of its program.
pub(crate) struct Wrapped {
    pub(crate) child: Child,
    pub(crate) probe: SocketAddr,
    pub(crate) admin: SocketAddr,
}

impl Wrapped {
    /// Starts container-init with `dir` as its working directory, and waits until its interface responds.
    pub(crate) fn start(dir: &Path, args: &[&str]) -> Self {
        Self::start_by(dir, args, |command| Some(Child::start(command))).unwrap()
    }

    /// Starts container-init, and waits until it is ready.
    pub(crate) fn ready(dir: &Path, args: &[&str]) -> Self {
        let wrapped = Self::start(dir, args);
        wrapped.until_status("/readyz", 200);
        wrapped
    }

    /// Does the same as [`Wrapped::start`], but `start` runs the command. Returns `None` if `start` does.
    pub(crate) fn start_by(
        dir: &Path,
        args: &[&str],
        start: impl FnOnce(Command) -> Option<Child>,
    ) -> Option<Self> {
        let [probe, admin] = std::array::from_fn(|_| free_address());
        let mut command = child::command(BINARY, &["--log-format=json"]);
        command.args([
            format!("--probe-addr={probe}"),
            format!("--admin-addr={admin}"),
        ]);
        command.args(args).current_dir(dir);

        let child = start(command)?;
        wait::until("the interface responds", || {
            assert!(!child.log_ended(), "container-init has ended");
            http::get(probe, "/livez").is_ok()
        });
        Some(Self {
            child,
            probe,
            admin,
        })
    }

    pub(crate) fn status(&self, path: &str) -> u16 {
        http::get(self.probe, path).unwrap().status
    }

    pub(crate) fn until_status(&self, path: &str, status: u16) {
        wait::until(&format!("{path} has status {status}"), || {
            self.status(path) == status
        });
    }

    /// Waits until a health check fails with this text in its response.
    pub(crate) fn until_failure(&self, path: &str, text: &str) {
        let mut last = None;
        let has_failed = wait::came(|| {
            let response = last.insert(http::get(self.probe, path).unwrap());
            response.status == 503 && response.text().contains(text)
        });
        assert!(
            has_failed,
            "{path} lacks {text:?}: {}",
            last.unwrap().text()
        );
    }

    pub(crate) fn metrics(&self) -> String {
        http::get(self.probe, "/metrics").unwrap().text()
    }

    /// The value of a series, named as on the metrics page.
    pub(crate) fn metric(&self, series: &str) -> Option<f64> {
        let page = self.metrics();
        page.lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    /// The command `ctl` with these words, which are separated by spaces.
    pub(crate) fn ctl_command(&self, words: &str) -> Command {
        let mut command = child::command(BINARY, &["ctl", "--url", &self.admin.to_string()]);
        command.args(words.split(' '));
        command
    }

    /// Runs `ctl`, which must succeed, and returns what it has printed.
    pub(crate) fn ctl(&self, words: &str) -> String {
        let output = self.ctl_command(words).output().unwrap();
        assert!(output.status.success(), "ctl {words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs `ctl`, whose request must be refused, and returns the message.
    pub(crate) fn ctl_refused(&self, words: &str) -> String {
        let Output { status, stderr, .. } = self.ctl_command(words).output().unwrap();
        let message = String::from_utf8(stderr).unwrap();
        assert_eq!(status.code(), Some(1), "ctl {words}: {message}");
        message
    }

    /// The entries of `ctl threads --json` that belong to the program.
    pub(crate) fn program_threads(&self, flags: &str) -> Vec<Value> {
        let text = self.ctl(format!("threads --json {flags}").trim_end());
        let mut threads: Vec<Value> = serde_json::from_str(&text).unwrap();
        threads.retain(|thread| thread["pid"] != self.child.pid().as_raw());
        threads
    }

    /// Requests a forced shutdown, and returns whether the interface has responded.
    pub(crate) fn force_shutdown(&self) -> bool {
        http::post(
            self.admin,
            "/mgmt/v1/lifecycle/shutdown",
            r#"{"force":true}"#,
        )
        .is_ok()
    }

    /// Sends SIGTERM, and returns the exit code.
    pub(crate) fn stop(&mut self) -> Option<i32> {
        self.child.signal(testing::Signal::SIGTERM);
        self.child.end().code()
    }
}

impl Drop for Wrapped {
    fn drop(&mut self) {
        // After a mere SIGKILL, only the first process of the program would end.
        if self.force_shutdown() {
            let _ = wait::came(|| !self.child.is_running());
        }
    }
}

/// The command line of a JVM that accepts connections on a port. The class is compiled once for all tests.
pub(crate) fn java_service(port: u16) -> Vec<String> {
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let dir = java::classes(
        testing::needs::command("javac"),
        &[JAVA_SOURCE.into()],
        cache,
    );

    let mut words = [
        "java",
        "-Xint",
        "-Xmx16m",
        "-XX:+UseSerialGC",
        "-XX:-UsePerfData",
        "-cp",
    ]
    .map(String::from)
    .to_vec();
    words.extend([
        dir.display().to_string(),
        "Service".to_owned(),
        port.to_string(),
    ]);
    words
}

/// The content of a file; empty if the file does not exist.
pub(crate) fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap_or_default()
}

/// Waits until a script has written a process id into a file, and returns the id.
pub(crate) fn pid_in(dir: &Path, name: &str) -> i32 {
    wait::until_some(&format!("{name} has a process id"), || {
        read(dir, name).lines().next()?.parse().ok()
    })
}

/// The state of a process as the letter of proc(5), such as `T` for stopped; `None` if the process is gone.
pub(crate) fn state_of(pid: i32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}
