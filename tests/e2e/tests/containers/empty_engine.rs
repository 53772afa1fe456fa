//! Starts a Docker engine that belongs to one test.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use e2e::docker::{Engine, docker};
use e2e::wait;
use serde_json::json;
use tempfile::TempDir;
use testing::{Child, Signal, child};

const STARTED_WITHIN: Duration = Duration::from_secs(60);

/// A second Docker engine, which shares neither images nor containers with the engine of this machine.
pub(crate) struct EmptyEngine {
    process: Child,
    /// Data of the engine and its socket.
    dir: TempDir,
    pub(crate) engine: Engine,
}

// === impl EmptyEngine ===

impl EmptyEngine {
    /// Starts an engine with further `settings` of `daemon.json`. Engines that run at the same time need different
    /// names.
    pub(crate) fn start(name: &str, settings: &[(&str, &str)]) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let path = |name: &str| dir.path().join(name).display().to_string();
        let host = format!("unix://{}", path("docker.sock"));
        // The containers of the tests need no network, and the firewall belongs to the other engine. Without a bridge
        // (`bridge: none`), this engine would remove the one of the other engine.
        let mut config = json!({
            "data-root": path("data"),
            "exec-root": path("exec"),
            "hosts": [host],
            "iptables": false,
            "pidfile": path("pid"),
            "storage-driver": "vfs",
        });
        for &(key, value) in settings {
            config[key] = value.into();
        }
        fs::write(path("config.json"), config.to_string())?;
        let arguments = [
            // In place of the configuration file of this machine.
            format!("--config-file={}", path("config.json")),
            // Both engines may use the same containerd.
            format!("--containerd-namespace=empty-engine-{name}"),
            format!("--containerd-plugins-namespace=empty-engine-{name}-plugins"),
        ];
        let mut command = child::command("dockerd", &arguments);
        command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        let process = Child::start(command);
        let engine = Engine::at(host);
        let version = ["version", "--format", "{{.Server.Version}}"];
        wait::until("an empty Docker engine", STARTED_WITHIN, || {
            Ok(engine.docker(&version).ok())
        })?;
        Ok(Self {
            process,
            dir,
            engine,
        })
    }

    /// Path of the engine's socket.
    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join("docker.sock")
    }

    /// Copies an image from the engine of this machine.
    pub(crate) fn load(&self, image: &str) -> Result<()> {
        let archive = self.dir.path().join("image.tar").display().to_string();
        docker(&["save", "--output", &archive, image])?;
        self.engine.docker(&["load", "--input", &archive]).map(drop)
    }
}

impl Drop for EmptyEngine {
    fn drop(&mut self) {
        // The engine unmounts its containers when it exits, but not its own directory. Both must be unmounted before
        // the directory can be removed.
        self.process.signal(Signal::SIGTERM);
        self.process.end();
        let data = self.dir.path().join("data");
        let _ = Command::new("umount").arg(data).output();
    }
}
