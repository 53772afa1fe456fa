//! Starts and uses the node of `cluster/cluster.sh`.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;

use crate::docker::output;
use crate::{main_containers, response};

/// Address of `kubectl proxy` in the network of the node.
pub(super) const API: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8001));

/// A running cluster of one node.
pub struct Node {
    dir: PathBuf,
}

/// A node that runs until this value is dropped, or until this process exits for any reason.
pub struct Started {
    dir: PathBuf,
    /// Has the pipes of `cluster.sh hold`.
    holder: Child,
}

// === impl Node ===

impl Node {
    /// The variable that passes the node's directory to the tests.
    pub const VARIABLE: &str = "TEST_NODE";

    /// Starts a node, whose DNS server caches names for this many seconds.
    ///
    /// # Errors
    /// The node cannot start on this machine. The message says why.
    pub fn start(dns_cache_seconds: u32) -> Result<Started> {
        let dir = std::env::temp_dir().join(format!("kubernetes-node-{}", std::process::id()));
        // In a session of its own, the script outlives Ctrl-C and removes the node. It is not our child either, so
        // it is not taken for a process that a test has left behind.
        let mut holder = Command::new("setsid")
            .arg("--fork")
            .arg(script())
            .arg("hold")
            .arg(&dir)
            .env("CLUSTER_DNS_CACHE", dns_cache_seconds.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start setsid, which runs the Kubernetes node")?;
        // `wait` would close the standard input.
        let input = holder.stdin.take();
        holder
            .wait()
            .context("cannot wait for setsid, which runs the Kubernetes node")?;
        holder.stdin = input;

        let mut ready_line = String::new();
        let stdout = holder.stdout.as_mut().expect("piped above");
        BufReader::new(stdout).read_line(&mut ready_line)?;
        let mut started = Started { dir, holder };
        if ready_line.is_empty() {
            bail!("the Kubernetes node did not start: {}", started.stop());
        }
        Ok(started)
    }

    /// The node that [`Self::VARIABLE`] names.
    pub(super) fn of_this_run() -> Option<Self> {
        let dir = std::env::var_os(Self::VARIABLE)?.into();
        Some(Self { dir })
    }

    /// Moves the calling thread into the network of the node.
    pub(super) fn enter_network(&self) -> Result<()> {
        let pid = std::fs::read_to_string(self.dir.join("pid"))
            .with_context(|| format!("no Kubernetes node runs in {}", self.dir.display()))?;
        let network = File::open(format!("/proc/{}/ns/net", pid.trim())).with_context(|| {
            format!("the Kubernetes node in {} has stopped", self.dir.display())
        })?;
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
            .context("cannot enter the network namespace of the Kubernetes node")
    }

    pub(super) fn kubeconfig(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    pub(super) fn kubectl(&self) -> Command {
        Command::new(self.dir.join("bin/kubectl"))
    }

    /// Copies an image from Docker, unless the node has it. A stand-in replaces a public image that Docker lacks.
    pub(super) fn load(&self, name: &str) -> Result<()> {
        let mut source = name.to_owned();
        if let Some(container) = main_containers::ALL.iter().find(|it| it.public == name)
            && !crate::docker::has_image(name)
        {
            source = container.stand_in();
        }

        let mut load = Command::new(script());
        load.arg("load").arg(&self.dir);
        output(load.arg(format!("{name}={source}"))).map(drop)
    }

    /// Sends a signal such as `KILL` to the first process of a container.
    pub(super) fn signal(&self, container_id: &str, signal: &str) -> Result<()> {
        let mut ctr = Command::new(self.dir.join("bin/on-node"));
        ctr.args(["ctr", "--namespace=k8s.io", "tasks", "kill"]);
        output(ctr.args(["--signal", signal, container_id])).map(drop)
    }
}

// === impl Started ===

impl Started {
    /// The directory with all files of the node.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn node(&self) -> Node {
        Node {
            dir: self.dir.clone(),
        }
    }

    /// Waits until the script has removed the node, and returns the script's error messages.
    fn stop(&mut self) -> String {
        self.holder.stdin = None;
        let mut errors = String::new();
        if let Some(mut stderr) = self.holder.stderr.take() {
            // Without the messages, the node is gone all the same.
            let _ = stderr.read_to_string(&mut errors);
        }
        errors.trim().to_owned()
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        let errors = self.stop();
        if !errors.is_empty() {
            eprintln!("{errors}");
        }
    }
}

/// Reads a path of the Kubernetes API. The calling thread must be in the network of the node.
pub(super) fn read_api(path: &str) -> Result<Value> {
    response::json(&testing::http::get(API, path)?)
        .with_context(|| format!("GET {path} at the Kubernetes API failed"))
}

fn script() -> PathBuf {
    crate::root().join("tests/e2e/cluster/cluster.sh")
}
