//! The test rig: a log directory, a store, and the log-sidecar binary.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;
use testing::{Child, Signal, child, free_address, wait};

const PROGRAM: &str = env!("CARGO_BIN_EXE_log-sidecar");

/// The id of Debian's user `nobody`, who owns no files.
const NOBODY: u32 = 65534;

/// Logs that are saved.
pub(crate) struct Rig {
    dir: TempDir,
    /// `store:` of the configuration.
    store: String,
    /// Further lines of the configuration.
    more: String,
    env: Vec<(String, String)>,
    /// The user that log-sidecar runs as, if it differs from the user of the test.
    user: Option<u32>,
    /// The hard limit of open files, if it is not that of the test.
    descriptors: Option<u32>,
}

/// The totals that `verify` printed.
#[derive(Debug, PartialEq)]
pub(crate) struct Verified {
    pub(crate) code: i32,
    pub(crate) bytes: u64,
    pub(crate) holes: u64,
    pub(crate) gaps: u64,
    pub(crate) bad: u64,
}

impl Rig {
    /// Objects are files of a directory.
    pub(crate) fn new(more: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = format!("{{url: \"file://{}/store\"}}", dir.path().display());
        let rig = Self::with(dir, store, more, Vec::new());
        if more.contains("grace:") {
            return rig;
        }
        // Objects are synced one by one, so on a slow disk, hundreds of them outlast the default grace period.
        rig.with_variable("LOG_SIDECAR_GRACE", "2m")
    }

    /// Runs log-sidecar as the user `nobody`, who may write to no directory but those of the store and the state.
    /// Returns `None` if the test does not run as root; it is then skipped.
    pub(crate) fn unprivileged(more: &str) -> Option<Self> {
        if fs::metadata("/proc/self").unwrap().uid() != 0 {
            testing::skip::because(testing::needs::NOT_ROOT);
            return None;
        }
        let rig = Self {
            user: Some(NOBODY),
            ..Self::new(more)
        };
        for dir in [rig.state(), rig.path("store")] {
            fs::create_dir_all(&dir).unwrap();
            chown(dir, rig.user, rig.user).unwrap();
        }
        fs::set_permissions(rig.dir.path(), Permissions::from_mode(0o755)).unwrap();
        Some(rig)
    }

    /// Objects are in a server that speaks S3.
    pub(crate) fn s3(endpoint: &str, bucket: &str, more: &str) -> Self {
        let store = format!("{{url: \"s3://{bucket}/logs\", endpoint: \"{endpoint}\"}}");
        let env = [
            ("AWS_ACCESS_KEY_ID", "any"),
            ("AWS_SECRET_ACCESS_KEY", "any"),
        ];
        let env = env
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        Self::with(tempfile::tempdir().unwrap(), store, more, env)
    }

    /// Saves below this directory of the store, which may have names in braces.
    pub(crate) fn with_store_prefix(mut self, dir: &str) -> Self {
        self.store = self.store.replace("/store\"", &format!("/store/{dir}\""));
        self.configure("*.log*");
        self
    }

    /// The files in a store that is a directory, by their keys.
    pub(crate) fn objects(&self) -> BTreeMap<String, Vec<u8>> {
        let store = self.path("store");
        let mut objects = BTreeMap::new();
        let mut dirs = vec![store.clone()];
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    dirs.push(path);
                } else {
                    let key = path.strip_prefix(&store).unwrap().display().to_string();
                    objects.insert(key, fs::read(path).unwrap());
                }
            }
        }
        objects
    }

    /// The saved lines by the first directory in their keys.
    pub(crate) fn text_by_prefix(&self) -> BTreeMap<String, String> {
        let mut texts = BTreeMap::<String, String>::new();
        for (key, object) in self.objects() {
            if key.ends_with(".zst") {
                let (dir, _) = key.split_once('/').unwrap();
                let text = String::from_utf8(zstd::decode_all(&object[..]).unwrap()).unwrap();
                texts.entry(dir.to_owned()).or_default().push_str(&text);
            }
        }
        texts
    }

    /// Saves everything with the command `drain`.
    pub(crate) fn drain(&self) {
        let output = self.run(&["drain"]);
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{log}");
    }

    /// Adds keys to `store:` of the configuration, such as `timeout: 1s`.
    pub(crate) fn with_store_keys(mut self, keys: &str) -> Self {
        let store = self.store.trim_end_matches('}');
        self.store = format!("{store}, {keys}}}");
        self.configure("*.log");
        self
    }

    /// Another host that saves to the same store.
    pub(crate) fn beside(&self) -> Self {
        Self::with(
            tempfile::tempdir().unwrap(),
            self.store.clone(),
            &self.more,
            self.env.clone(),
        )
    }

    fn with(dir: TempDir, store: String, more: &str, env: Vec<(String, String)>) -> Self {
        fs::create_dir(dir.path().join("logs")).unwrap();
        let rig = Self {
            dir,
            store,
            more: more.to_owned(),
            env,
            user: None,
            descriptors: None,
        };
        rig.configure("*.log");
        rig
    }

    /// Gives log-sidecar a further environment variable.
    pub(crate) fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Gives log-sidecar a hard limit of open files.
    pub(crate) fn with_descriptors(mut self, limit: u32) -> Self {
        self.descriptors = Some(limit);
        self
    }

    /// Which files are logs.
    pub(crate) fn configure(&self, pattern: &str) {
        let logs = self.logs();
        let text = format!(
            "logs: [{{stream: web, path: \"{}/{pattern}\"}}]\nstate: {}\nstore: {}\n{}\n",
            logs.display(),
            self.state().display(),
            self.store,
            self.more
        );
        fs::write(self.config(), text).unwrap();
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.dir.path().join("log-sidecar.yml")
    }

    pub(crate) fn logs(&self) -> PathBuf {
        self.dir.path().join("logs")
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Adds to a log.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.logs().join(name);
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(path)
            .unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    /// Starts saving, and waits until the first look at the logs.
    pub(crate) fn start(&self) -> Child {
        self.start_at(free_address())
    }

    /// Starts saving, with the probes at this address.
    pub(crate) fn start_at(&self, probe: SocketAddr) -> Child {
        self.start_with_ports(probe, free_address())
    }

    /// Starts saving with these addresses for the probes and the admin interface.
    pub(crate) fn start_with_ports(&self, probe: SocketAddr, admin: SocketAddr) -> Child {
        let probe = probe.to_string();
        let mut command = self.command(&["run", "--probe-addr", &probe, "--log-format", "json"]);
        // Flags that are not global have variables.
        command.env("LOG_SIDECAR_ADMIN_ADDR", admin.to_string());
        let child = Child::start(command);
        child.logged("following logs");
        child
    }

    /// Runs a command until it exits.
    pub(crate) fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let config = self.config().display().to_string();
        let mut command = child::command(PROGRAM, &[args, &["--config", &config]].concat());
        command.envs(self.env.iter().cloned());
        if let Some(limit) = self.descriptors {
            command = child::through(&["prlimit", &format!("--nofile={limit}")], &command);
        }
        match self.user {
            Some(user) => {
                let ids = [format!("--reuid={user}"), format!("--regid={user}")];
                child::through(&["setpriv", &ids[0], &ids[1], "--clear-groups"], &command)
            }
            None => command,
        }
    }

    /// Runs a command, and parses the last line of its output.
    pub(crate) fn verify(&self, args: &[&str]) -> Verified {
        let output = self.run(&[&["verify", "--json"], args].concat());
        let text = String::from_utf8(output.stdout).unwrap();
        let printed = String::from_utf8_lossy(&output.stderr);
        let line = text
            .lines()
            .last()
            .unwrap_or_else(|| panic!("no result: {printed}"));
        let value: Value = serde_json::from_str(line).unwrap();
        let number = |name: &str| value[name].as_u64().unwrap();
        Verified {
            code: output.status.code().unwrap(),
            bytes: number("bytes"),
            holes: number("holes"),
            gaps: number("gaps"),
            bad: number("bad"),
        }
    }

    /// Shuts the process down gracefully, which saves all pending lines.
    pub(crate) fn stop(&self, mut child: Child) -> i32 {
        child.signal(Signal::SIGTERM);
        let code = child.end().code().unwrap();
        // The output is shown if the test fails.
        println!("{}", child.log().join("\n"));
        code
    }

    /// Stops the process, and checks that this number of lines is saved once and in order.
    pub(crate) fn finish(&self, child: Child, written: u32) {
        assert_eq!(self.stop(child), 0);
        assert_same(&self.text(), &lines(0..written), "once and in order");
        let verified = self.verify(&["--deep"]);
        assert_eq!((verified.code, verified.gaps), (0, 0));
    }

    /// The files of the archive in their order, each with its content.
    pub(crate) fn restored(&self) -> BTreeMap<String, Vec<u8>> {
        let to = tempfile::tempdir().unwrap();
        chown(to.path(), self.user, None).unwrap();
        let output = self.run(&["restore", &to.path().display().to_string()]);
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        read_all(&to.path().join("web"))
    }

    /// All that is saved, one file after the other.
    pub(crate) fn text(&self) -> String {
        let all: Vec<u8> = self.restored().into_values().flatten().collect();
        String::from_utf8(all).unwrap()
    }

    /// Waits until this number of bytes is in the store.
    pub(crate) fn until_saved(&self, bytes: u64) {
        wait::until("it is saved", || self.verify(&[]).bytes >= bytes);
    }
}

fn read_all(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let read = |entry: fs::DirEntry| {
        (
            entry.file_name().to_string_lossy().into_owned(),
            fs::read(entry.path()).unwrap(),
        )
    };
    entries.map(read).collect()
}

/// Compares long texts, and reports the first difference.
#[track_caller]
pub(crate) fn assert_same(text: &str, expected: &str, case: &str) {
    let from = text
        .lines()
        .zip(expected.lines())
        .position(|(a, b)| a != b)
        .unwrap_or_else(|| text.lines().count().min(expected.lines().count()));
    let next = |text: &str| {
        text.lines()
            .skip(from)
            .take(3)
            .collect::<Vec<_>>()
            .join(" | ")
    };
    assert!(
        text == expected,
        "line {from} is {}, expected {}; there are {} lines, expected {}: {case}",
        next(text),
        next(expected),
        text.lines().count(),
        expected.lines().count()
    );
}

/// Numbered lines.
pub(crate) fn lines(numbers: std::ops::Range<u32>) -> String {
    numbers
        .map(|number| format!("line {number} of a log that somebody needs\n"))
        .collect()
}
