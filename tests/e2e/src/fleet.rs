//! A group of leader-electors without applications, of any size. The recipe leader-election has
//! only three.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::Value;
use testing::http;

use crate::compose::project;
use crate::docker::{self, docker, inspect};
use crate::observer::{LeaderQuery, Observer};
use crate::published::Published;
use crate::{root, wait};

/// Longest wait from the start of the containers until each sidecar knows the leader.
const READY_WITHIN: Duration = Duration::from_secs(120);
/// File with the secret of the group. It is also the bearer token of the API.
const SECRET: &str = "compose/leader-election/peer-secret";
/// Path of the secret in the containers.
const SECRET_IN_CONTAINER: &str = "/etc/leader-elector/peer-secret";

/// A running group of leader-electors. The containers are removed when the value is dropped.
pub struct Fleet {
    /// Watches who leads. It is the first field, because it must be dropped before the containers.
    pub observer: Observer,
    containers: Arc<Containers>,
}

struct Containers {
    name: String,
    count: usize,
    bearer_token: String,
    api: Published,
}

// === impl Fleet ===

impl Fleet {
    /// Starts `count` sidecars, the last `witnesses` of them as witnesses, and waits until each of
    /// them knows the leader.
    ///
    /// # Errors
    /// A container cannot be started, or there is no leader in time. Containers that were
    /// started are removed.
    pub fn start(count: usize, witnesses: usize) -> Result<Self> {
        let secret = std::fs::read_to_string(root().join(SECRET))?;
        let name = project("fleet");
        let prefix = name.clone();
        let api =
            Published::new(move |member| docker::published(&format!("{prefix}-{member}"), 4040));
        let containers = Arc::new(Containers {
            name,
            count,
            bearer_token: secret.trim().to_owned(),
            api,
        });

        docker(&["network", "create", &containers.name])?;
        for member in 0..count {
            containers.run(member, member >= count - witnesses)?;
        }
        for member in 0..count {
            containers.wait_ready(member)?;
        }

        let observed = Arc::clone(&containers);
        let query: LeaderQuery = Arc::new(move |member| observed.leading_token(member));
        Ok(Self {
            observer: Observer::start(count, &query),
            containers,
        })
    }

    /// Kills a sidecar.
    ///
    /// # Errors
    /// The Docker engine refuses.
    pub fn kill(&self, member: usize) -> Result<()> {
        docker(&["kill", &self.containers.container(member)]).map(drop)
    }

    /// Starts a sidecar that was killed or stopped, and waits until it knows the leader.
    ///
    /// # Errors
    /// The Docker engine refuses, or the sidecar finds no leader in time.
    pub fn start_again(&self, member: usize) -> Result<()> {
        docker(&["start", &self.containers.container(member)])?;
        self.containers.wait_ready(member)
    }

    /// Stops a sidecar with SIGTERM, starts it again, and waits until it knows the leader.
    ///
    /// # Errors
    /// The sidecar does not exit with code 0, or finds no leader in time.
    pub fn restart(&self, member: usize) -> Result<()> {
        let container = self.containers.container(member);
        docker(&["stop", &container])?;
        let exit_code = inspect(&container, "{{.State.ExitCode}}")?;
        // After ten seconds the Docker engine kills the process, and the exit code is 137.
        if exit_code != "0" {
            bail!("{container} exited with code {exit_code} when it was stopped");
        }
        self.start_again(member)
    }

    /// The last lines that each sidecar has logged, for the message of a failed test.
    #[must_use]
    pub fn logs(&self) -> String {
        let mut logs = String::new();
        for member in 0..self.containers.count {
            let container = self.containers.container(member);
            let output = Command::new("docker")
                .args(["logs", "--tail", "30", &container])
                .output();
            logs += &format!("--- {container}\n");
            if let Ok(output) = output {
                logs += &String::from_utf8_lossy(&output.stdout);
                logs += &String::from_utf8_lossy(&output.stderr);
            }
        }
        logs
    }
}

// === impl Containers ===

impl Containers {
    fn container(&self, member: usize) -> String {
        format!("{}-{member}", self.name)
    }

    fn run(&self, member: usize, is_witness: bool) -> Result<()> {
        let container = self.container(member);
        let id = format!("m-{member}");
        let state = format!("{container}:/var/lib/leader-elector");
        let secret = format!("{}:{SECRET_IN_CONTAINER}:ro", root().join(SECRET).display());
        let image = format!("leader-elector:{}", env!("CARGO_PKG_VERSION"));
        let peers: Vec<_> = (0..self.count)
            .map(|member| format!("m-{member}=m-{member}:4041"))
            .collect();
        let peers = peers.join(",");

        let mut arguments = vec!["run", "--detach", "--name", &container, "--read-only"];
        arguments.extend(["--network", &self.name, "--network-alias", &id]);
        arguments.extend(["--cap-drop", "ALL"]);
        arguments.extend(["--security-opt", "no-new-privileges:true"]);
        arguments.extend(["--pids-limit", "64", "--memory", "64m"]);
        // Docker starts a process for each health check. With ten containers, that takes half a
        // CPU.
        arguments.push("--no-healthcheck");
        arguments.extend(["-v", &state, "-v", &secret, "-p", "127.0.0.1::4040", &image]);

        arguments.extend(["--id", &id, "--election", "work", "--ttl", "3s"]);
        arguments.extend(["--peers", &peers, "--peer-secret-file", SECRET_IN_CONTAINER]);
        arguments.extend(["--http", "0.0.0.0:4040"]);
        arguments.extend(["--http-token-file", SECRET_IN_CONTAINER]);
        if is_witness {
            arguments.push("--witness");
        } else {
            arguments.extend(["--mode", "auto"]);
        }
        docker(&arguments).map(drop)
    }

    fn wait_ready(&self, member: usize) -> Result<()> {
        let container = self.container(member);
        let what = format!("{container} to know the leader");
        wait::until(&what, READY_WITHIN, || {
            if inspect(&container, "{{.State.Status}}")? == "exited" {
                bail!("the container {container} exited before it knew the leader");
            }
            let knows_leader = self
                .election(member)
                .is_some_and(|election| !election["leader"].is_null());
            Ok(knows_leader.then_some(()))
        })
    }

    /// The fencing token with which a sidecar leads, if it is the leader.
    fn leading_token(&self, member: usize) -> Option<u64> {
        leading_token(&self.election(member)?)
    }

    /// The state of the election as a sidecar knows it.
    fn election(&self, member: usize) -> Option<Value> {
        let authorization = format!("Bearer {}", self.bearer_token);
        let request = http::request(
            "GET",
            "/v1/elections/work",
            &[("Authorization", &authorization)],
            "",
        );
        serde_json::from_slice(&self.api.send(member, &request)?.body).ok()
    }
}

/// The fencing token in a sidecar's view of the election, if that sidecar is the leader.
pub(crate) fn leading_token(election: &Value) -> Option<u64> {
    if election["is_leader"].as_bool()? {
        election["leader"]["token"].as_u64()
    } else {
        None
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        for member in 0..self.count {
            let container = self.container(member);
            // The container may never have been started.
            let _ = docker(&["rm", "--force", "--volumes", &container]);
            let _ = docker(&["volume", "rm", "--force", &container]);
        }
        if let Err(error) = docker(&["network", "rm", &self.name]) {
            eprintln!("network {} could not be removed: {error:#}", self.name);
        }
    }
}
