//! Starts an image with a configuration and ports of its own, and sends requests to it.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::path::PathBuf;
use std::process::{Command, Output};

use tempfile::TempDir;

use super::{Port, Setup, Subject};
use crate::http::{self, Response};
use crate::{Child, child, free_address, wait};

/// A configuration with its own directory and ports. Several processes can be started with it, one after
/// the other.
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) program: PathBuf,
    /// Directory with the configuration files.
    pub(super) dir: TempDir,
    pub(super) setup: Setup,
    pub(super) probe: SocketAddr,
    pub(super) admin: SocketAddr,
}

/// The result of a correct request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visit {
    /// The image has responded.
    Served,
    /// The connection was refused, or closed without the right response.
    Refused,
    /// There was no response within [`wait::LONGEST`].
    LeftHanging,
}

// === impl Subject ===

impl Subject {
    /// Creates a new configuration. No server runs at the host that it names for dependencies.
    pub(super) fn instance(&self) -> Instance {
        self.instance_with(&free_address().ip().to_string())
    }

    /// Creates a new configuration that names this host for all servers on which the image depends.
    pub(super) fn instance_with(&self, host: &str) -> Instance {
        let dir = tempfile::tempdir().unwrap();
        let setup = (self.setup)(dir.path(), host);
        Instance {
            program: self.program.clone(),
            dir,
            setup,
            probe: free_address(),
            admin: free_address(),
        }
    }
}

// === impl Instance ===

impl Instance {
    /// The command that starts the image.
    pub(super) fn command(&self) -> Command {
        self.command_with(&[])
    }

    /// The command that starts the image, with further flags of the management interface.
    pub(super) fn command_with(&self, flags: &[&str]) -> Command {
        let probe = self.probe.to_string();
        let admin = self.admin.to_string();
        let mut args = vec!["--probe-addr", &probe, "--admin-addr", &admin];
        args.extend(["--log-format", "json"]);
        args.extend(flags);
        args.extend(self.setup.args.split_whitespace());
        let mut command = child::command(&self.program, &args);
        command.envs(self.setup.env.iter().cloned());
        command
    }

    /// Starts a process and waits until it is ready.
    pub(super) fn start(&self) -> Child {
        let child = Child::start(self.command());
        self.until_ready();
        child
    }

    pub(super) fn until_ready(&self) {
        wait::until("the image is ready", || self.status("/readyz") == Some(200));
    }

    /// The status of a health check; `None` if there is no response.
    pub(super) fn status(&self, path: &str) -> Option<u16> {
        self.probe(path).ok().map(|response| response.status)
    }

    /// Requests a path of the probe port.
    fn probe(&self, path: &str) -> std::io::Result<Response> {
        let stream = http::connect(self.probe, wait::LONGEST)?;
        http::exchange(stream, &http::request("GET", path, &[], ""))
    }

    /// Sends a `POST` request to the admin interface.
    pub(super) fn change(&self, path: &str, body: &str) -> Response {
        http::post(self.admin, path, body)
            .unwrap_or_else(|error| panic!("POST {path} on the admin port: {error}"))
    }

    /// The value of a series, named as on the metrics page; `None` if the page does not have it.
    pub(super) fn metric(&self, name: &str) -> Option<f64> {
        let page = http::get(self.probe, "/metrics")
            .expect("the probe port serves /metrics")
            .text();
        page.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// Runs the command `healthcheck` of the image.
    pub(super) fn health_check(&self) -> Output {
        let probe = self.probe.to_string();
        child::command(&self.program, &["--probe-addr", &probe, "healthcheck"])
            .env("TEST_HEALTHCHECK_TIMEOUT", "1m")
            .output()
            .unwrap()
    }

    /// Requests the health checks and the metrics page. Returns a message for each one that fails.
    pub(super) fn failed_probes(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for path in ["/livez", "/readyz", "/metrics"] {
            match self.probe(path) {
                Ok(response) if response.status == 200 => {}
                Ok(response) => failures.push(format!("{path}: {}", response.status)),
                Err(error) => failures.push(format!("{path}: {error}")),
            }
        }

        let check = self.health_check();
        if !check.status.success() {
            let output = String::from_utf8_lossy(&check.stdout);
            failures.push(format!("healthcheck: {}", output.trim()));
        }
        failures
    }

    /// The ports of the image, and the two ports of the management interface.
    pub(super) fn ports(&self) -> Vec<Port> {
        let mut ports = self.setup.ports.clone();
        for (name, at) in [("probe", self.probe), ("admin", self.admin)] {
            ports.push(Port {
                name,
                at,
                request: "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n",
                response: "HTTP/1.1 200",
                closes: false,
            });
        }
        ports
    }
}

// === impl Port ===

impl Port {
    /// Sends the request of this port on a new connection.
    pub(super) fn visit(&self) -> Visit {
        match self.exchange() {
            Ok(true) => Visit::Served,
            Ok(false) => Visit::Refused,
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => Visit::LeftHanging,
                _ => Visit::Refused,
            },
        }
    }

    /// Sends the request, and returns whether the right response came.
    fn exchange(&self) -> std::io::Result<bool> {
        let mut stream = http::connect(self.at, wait::LONGEST)?;
        stream.write_all(self.request.as_bytes())?;
        if self.response.is_empty() {
            stream.shutdown(Shutdown::Write)?;
            return stream.read(&mut [0]).map(|length| length == 0);
        }
        self.gets_response(&mut stream)
    }

    /// Reads the response to the request of this port, and returns whether it is the right one.
    pub(super) fn gets_response(&self, stream: &mut impl Read) -> std::io::Result<bool> {
        let mut response = vec![0; self.response.len()];
        match stream.read_exact(&mut response) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
            done => done.map(|()| response == self.response.as_bytes()),
        }
    }
}
