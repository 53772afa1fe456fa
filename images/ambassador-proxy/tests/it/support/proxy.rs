//! Starts the built binary and reads its log, its metrics and its memory use.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use testing::http::{self, Response};
use testing::{Child, free_address, free_port};

use super::{WAIT_MAX, wait_until};

/// The binary under test.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_ambassador-proxy");

/// A running proxy, which is killed when this value is dropped.
pub(crate) struct Proxy {
    pub(crate) child: Child,
    _dir: TempDir,
    pub(crate) file: PathBuf,
    pub(crate) probe: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) stats: SocketAddr,
}

/// The output and the exit code of a process that has exited.
pub(crate) struct Finished {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

// === impl Proxy ===

impl Proxy {
    /// Starts the proxy on `config`, with two workers unless `flags` say otherwise, and waits
    /// until it is ready.
    pub(crate) fn start(config: &str, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("nutcracker.yml");
        fs::write(&file, config).unwrap();
        Proxy::start_on(dir, file, flags)
    }

    /// Starts the proxy with these environment variables.
    pub(crate) fn with_variables(config: &str, variables: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("nutcracker.yml");
        fs::write(&file, config).unwrap();
        let mut command = Command::new(PROGRAM);
        command.envs(variables.iter().copied());
        Proxy::start_as(command, dir, file, &[])
    }

    /// Starts the proxy with an existing configuration file. The directory is deleted with the returned value.
    pub(crate) fn start_on(dir: TempDir, file: PathBuf, flags: &[&str]) -> Self {
        Proxy::start_as(Command::new(PROGRAM), dir, file, flags)
    }

    /// Starts the proxy by a command whose last argument is the binary.
    pub(crate) fn start_as(
        mut command: Command,
        dir: TempDir,
        file: PathBuf,
        flags: &[&str],
    ) -> Self {
        let stats = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let (probe, admin) = (free_address(), free_address());
        command
            .arg("-c")
            .arg(&file)
            .args(["-a", "127.0.0.1", "-s", &stats.port().to_string()]);
        command.args([
            "--probe-addr",
            &probe.to_string(),
            "--admin-addr",
            &admin.to_string(),
        ]);
        if !flags.contains(&"--workers") {
            command.args(["--workers", "2"]);
        }
        command.args(flags);
        let proxy = Proxy {
            child: Child::start(command),
            _dir: dir,
            file,
            probe,
            admin,
            stats,
        };
        wait_until("the proxy is ready", || {
            assert!(!proxy.child.log_ended(), "the proxy exited");
            http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
        });
        proxy
    }

    /// The log until now.
    pub(crate) fn log(&self) -> String {
        self.child.log().join("\n")
    }

    /// Whether the log has a line with all `parts`, from line `from` on.
    pub(crate) fn has_logged(&self, from: usize, parts: &[&str]) -> bool {
        self.child.log()[from..]
            .iter()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    }

    /// Waits until the log has a line with all `parts`.
    pub(crate) fn wait_for_log(&self, parts: &[&str]) {
        let has_come = testing::wait::came(|| self.has_logged(0, parts));
        assert!(has_come, "no line with {parts:?} in\n{}", self.log());
    }

    /// Waits until the workers have no connection to any server.
    pub(crate) fn wait_for_no_connections(&self) {
        wait_until("the proxy has no connections to servers", || {
            let text = http::get(self.probe, "/metrics").unwrap().text();
            text.lines().all(|line| {
                !line.starts_with("ambassador_proxy_server_connections{") || line.ends_with(" 0")
            })
        });
    }

    /// Why the health check `servers` fails. Empty while it passes.
    pub(crate) fn servers_error(&self) -> String {
        let report = http::get(self.probe, "/readyz").unwrap().json();
        report["checks"]["servers"]["error"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    /// Runs `ctl` with these arguments.
    pub(crate) fn ctl(&self, arguments: &str) -> Finished {
        run(
            &format!("ctl --url {} {arguments}", self.admin),
            Path::new("/"),
        )
    }

    /// Waits until the output of `ctl status` has all `parts`.
    pub(crate) fn wait_for_status(&self, parts: &[&str]) {
        let status = || self.ctl("status").stdout;
        let has_come = testing::wait::came(|| {
            let text = status();
            parts.iter().all(|part| text.contains(part))
        });
        assert!(has_come, "no {parts:?} in\n{}", status());
    }

    /// Sends a POST request to the admin port.
    pub(crate) fn post(&self, path: &str) -> Response {
        http::post(self.admin, path, "").unwrap()
    }

    pub(crate) fn ready_status(&self) -> u16 {
        http::get(self.probe, "/readyz").unwrap().status
    }

    /// A value of the probe listener's metrics; `series` is the name with its labels.
    pub(crate) fn metric(&self, series: &str) -> f64 {
        let text = http::get(self.probe, "/metrics").unwrap().text();
        text.lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))
            .unwrap_or_else(|| panic!("no {series} in\n{text}"))
            .parse()
            .unwrap()
    }

    /// Memory as the kernel counts it: `VmRSS` now, `VmHWM` at its highest. Both can fall, because the kernel
    /// records an earlier peak from approximate counters.
    pub(crate) fn memory_bytes(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.pid())).unwrap();
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .unwrap();
        line.trim()
            .strip_suffix(" kB")
            .unwrap()
            .parse::<u64>()
            .unwrap()
            * 1024
    }
}

/// Runs the binary to its end; a space separates arguments.
pub(crate) fn run(arguments: &str, directory: &Path) -> Finished {
    let mut command = Command::new(PROGRAM);
    let output = command
        .args(arguments.split(' '))
        .current_dir(directory)
        .output()
        .unwrap();
    Finished {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Connects to a server, sends nothing, and returns everything that the server sends.
pub(crate) fn listen_to(address: SocketAddr) -> std::io::Result<String> {
    std::io::read_to_string(http::connect(address, WAIT_MAX)?)
}
