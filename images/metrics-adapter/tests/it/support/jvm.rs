//! A real JVM as a child process, which runs the application of `tests/java`.
//!
//! ```ignore
//! let Some(jdk) = Jdk::any() else { return };
//! let mut jvm = Launch::new(&jdk).args(&["--port", "0"]).start();
//! connect_to(jvm.port());
//! jvm.command("gc");
//! ```

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use nix::unistd::Pid;
use testing::wait::{until, until_some};
use testing::{Child, Signal, java, skip};

const SOURCES: [&str; 2] = ["Beans.java", "Client.java"];
/// Small and quick to start; what they do not change is what the JVM says on the wire.
const SMALL: [&str; 4] = [
    "-Xshare:auto",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-Xmx192m",
];

/// A JDK on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Jdk {
    pub(crate) home: PathBuf,
    /// 8, 11, 17, …
    pub(crate) major: u32,
}

/// How to start the application.
pub(crate) struct Launch<'a> {
    jdk: &'a Jdk,
    /// A program that starts the JVM, with its arguments.
    through: Vec<String>,
    flags: Vec<String>,
    args: Vec<String>,
}

/// The application; it is killed when this is dropped.
pub(crate) struct Jvm {
    child: Child,
    port: u16,
}

// === impl Jdk ===

impl Jdk {
    /// The JDK to test with: `JAVA_HOME`, or the one on the path, or version 17 of those installed,
    /// or another. Without any, the test is skipped, or fails if nothing may be skipped.
    pub(crate) fn any() -> Option<Self> {
        Self::all().into_iter().next()
    }

    /// The preferred JDK, and in `cargo xtask soak` one of each version. The bytes of other versions are recorded in
    /// `tests/transcripts`.
    pub(crate) fn all() -> Vec<Self> {
        let mut found: Vec<Self> = Vec::new();
        for home in homes() {
            if let Some(jdk) = Self::at(&home)
                && found.iter().all(|known| known.major != jdk.major)
            {
                found.push(jdk);
            }
        }
        found.truncate(testing::rng::amount(1, usize::MAX));
        if found.is_empty() {
            skip::because("javac is not installed");
        }
        found
    }

    fn at(home: &Path) -> Option<Self> {
        if !home.join("bin/javac").is_file() {
            return None;
        }
        let release = std::fs::read_to_string(home.join("release")).ok()?;
        let version = release
            .lines()
            .find_map(|line| line.strip_prefix("JAVA_VERSION=\""))?;
        let version = version.trim_prefix("1.");
        let major = version
            .split(|it: char| !it.is_ascii_digit())
            .next()?
            .parse()
            .ok()?;
        Some(Self {
            home: home.to_owned(),
            major,
        })
    }

    /// One of its programs: `java`, `keytool`, …
    pub(crate) fn tool(&self, name: &str) -> Command {
        Command::new(self.home.join("bin").join(name))
    }

    /// Runs one of its programs to its end, which must be good.
    pub(crate) fn run(&self, name: &str, args: &[&str]) -> Output {
        let mut tool = self.tool(name);
        // Tools other than `java` pass flags on to their JVM only with this prefix.
        let prefix = if name == "java" { "" } else { "-J" };
        tool.args(java::QUICK_START.map(|flag| format!("{prefix}{flag}")));
        let output = tool.args(args).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        let out = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{name} {args:?}: {out}{text}");
        output
    }

    /// The directory of the compiled sources of `tests/java`; compiled once for each of their versions.
    pub(crate) fn classes(&self) -> PathBuf {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/java");
        let sources = SOURCES.map(|name| dir.join(name));
        let javac = Command::new(self.home.join("bin/javac"));
        java::classes(javac, &sources, Path::new(env!("CARGO_TARGET_TMPDIR")))
    }
}

/// Where a JDK may be, the preferred ones first.
fn homes() -> Vec<PathBuf> {
    let given = std::env::var_os("JAVA_HOME").map(PathBuf::from);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path)
        .filter_map(|dir| dir.join("javac").canonicalize().ok())
        .filter_map(|javac| Some(javac.parent()?.parent()?.to_owned()));
    let mut installed: Vec<PathBuf> = std::fs::read_dir("/usr/lib/jvm")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect();
    installed.sort_by_key(|home| {
        (
            Jdk::at(home).is_none_or(|jdk| jdk.major != 17),
            home.clone(),
        )
    });
    given.into_iter().chain(on_path).chain(installed).collect()
}

// === impl Launch ===

impl<'a> Launch<'a> {
    /// With flags that make it small.
    pub(crate) fn new(jdk: &'a Jdk) -> Self {
        Self {
            flags: SMALL.map(str::to_owned).to_vec(),
            ..Self::without_flags(jdk)
        }
    }

    /// Launches the JVM without any flag for JMX.
    pub(crate) fn without_flags(jdk: &'a Jdk) -> Self {
        Self {
            jdk,
            through: Vec::new(),
            flags: Vec::new(),
            args: Vec::new(),
        }
    }

    /// Has it started by another program, which ends it when it is killed itself.
    pub(crate) fn through(mut self, program: &[&str]) -> Self {
        self.through = program.iter().map(|&it| it.to_owned()).collect();
        self
    }

    /// Flags for the JVM.
    pub(crate) fn flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    /// Arguments for the application; see the head of `Beans.java`.
    pub(crate) fn args(mut self, args: &[&str]) -> Self {
        self.args.extend(args.iter().map(|&arg| arg.to_owned()));
        self
    }

    /// The JVM's own agent, without password and TLS, on a port of the kernel's choice.
    pub(crate) fn agent(self) -> Self {
        self.flags(&[
            "-Dcom.sun.management.jmxremote.port=0",
            "-Dcom.sun.management.jmxremote.authenticate=false",
            "-Dcom.sun.management.jmxremote.ssl=false",
        ])
    }

    /// Starts it and waits until it is ready.
    pub(crate) fn start(self) -> Jvm {
        let mut java = self.jdk.tool("java");
        if let [program, args @ ..] = &self.through[..] {
            let path = java.get_program().to_owned();
            java = Command::new(program);
            java.args(args).arg(path);
        }
        java.args(&self.flags)
            .arg("-cp")
            .arg(self.jdk.classes())
            .arg("Beans")
            .args(&self.args);
        let child = Child::start(java);
        let port = until_some("the application is ready", || {
            assert!(!child.log_ended(), "the application ended");
            // The JVM itself may say something first.
            child
                .log()
                .iter()
                .find_map(|line| line.strip_prefix("ready ")?.parse().ok())
        });
        Jvm { child, port }
    }
}

// === impl Jvm ===

impl Jvm {
    /// The port of its registry; 0 if it serves none.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn pid(&self) -> Pid {
        self.child.pid()
    }

    /// How many lines of its output contain the text.
    pub(crate) fn count_in_output(&self, text: &str) -> usize {
        let output = self.child.log();
        output.iter().filter(|line| line.contains(text)).count()
    }

    /// Has it obey a line and waits until it did; see the head of `Beans.java`.
    pub(crate) fn command(&mut self, line: &str) {
        let ack = format!("ok {line}");
        let acks = |child: &Child| child.log().iter().filter(|it| **it == ack).count();
        let before = acks(&self.child);
        self.child.write_line(line);
        until("the application obeys", || acks(&self.child) > before);
    }

    /// Stops all of its threads (SIGSTOP), or lets them go on: the kernel still accepts connections.
    pub(crate) fn freeze(&self, on: bool) {
        if on {
            self.child.freeze()
        } else {
            self.child.signal(Signal::SIGCONT)
        }
    }

    /// Whether it still runs.
    pub(crate) fn alive(&mut self) -> bool {
        self.child.is_running()
    }

    /// Kills it as `kill -9` does.
    pub(crate) fn kill(&mut self) {
        self.child.kill();
    }
}
