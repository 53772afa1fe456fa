//! An etcd with one member, as a child process.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tempfile::TempDir;
use testing::{Child, Signal, free_address, free_port, http};

use super::wait_until;

/// A running etcd. It is killed when this is dropped.
pub(crate) struct Server {
    child: Child,
    dir: TempDir,
    address: SocketAddr,
    peer_port: u16,
    /// Further flags.
    flags: Vec<String>,
}

// === impl Server ===

impl Server {
    /// Starts an empty etcd and waits until it responds.
    pub(crate) async fn start() -> Self {
        Self::with_flags(Vec::new()).await
    }

    pub(crate) async fn with_flags(flags: Vec<String>) -> Self {
        Self::at(free_address(), flags).await
    }

    /// Starts an etcd that also serves clients with TLS at `tls_address`.
    pub(crate) async fn with_tls(tls_address: SocketAddr, cert: &Path, key: &Path) -> Self {
        let address = free_address();
        let flags = vec![
            format!("--listen-client-urls=http://{address},https://{tls_address}"),
            format!("--cert-file={}", cert.display()),
            format!("--key-file={}", key.display()),
        ];
        Self::at(address, flags).await
    }

    async fn at(address: SocketAddr, flags: Vec<String>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let peer_port = free_port();
        let child = spawn(&dir, address, peer_port, &flags);
        let server = Self {
            child,
            dir,
            address,
            peer_port,
            flags,
        };
        server.until_up().await;
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Pauses or continues etcd. The kernel still accepts connections, but no request gets a response.
    pub(crate) fn freeze(&self, on: bool) {
        if on {
            self.child.freeze()
        } else {
            self.child.signal(Signal::SIGCONT)
        }
    }

    /// Kills etcd, so that connections are refused.
    pub(crate) fn kill(&mut self) {
        self.child.kill();
    }

    /// Starts etcd again with its data.
    pub(crate) async fn revive(&mut self) {
        self.child = spawn(&self.dir, self.address, self.peer_port, &self.flags);
        self.until_up().await;
    }

    /// Copies the data directory to a backup, or back. etcd must not run.
    pub(crate) fn copy(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.dir.path().join(name));
        let _ = std::fs::remove_dir_all(&to);
        let copied = Command::new("cp")
            .arg("-r")
            .args([&from, &to])
            .status()
            .unwrap();
        assert!(copied.success());
    }

    /// Number of keys with this prefix.
    pub(crate) fn count(&self, prefix: &str) -> usize {
        let mut end = prefix.as_bytes().to_vec();
        *end.last_mut().unwrap() += 1;
        let request = json!({ "key": base64(prefix.as_bytes()), "range_end": base64(&end),
            "count_only": true });
        let response = self.request("/v3/kv/range", &request).unwrap();
        response["count"]
            .as_str()
            .map_or(0, |count| count.parse().unwrap())
    }

    /// Whether etcd accepts the token of a login.
    pub(crate) fn accepts_token(&self, token: &str) -> bool {
        let headers = [("Authorization", token)];
        let key = r#"{"key":"AA=="}"#;
        let response = http::call(self.address, "POST", "/v3/kv/range", &headers, key);
        response.unwrap().status == 200
    }

    /// Sends a request directly to etcd.
    pub(crate) fn request(&self, path: &str, body: &Value) -> Option<Value> {
        Some(
            http::post(self.address, path, &body.to_string())
                .ok()?
                .json(),
        )
    }

    async fn until_up(&self) {
        wait_until("etcd responds", async || {
            assert!(!self.child.log_ended(), "etcd ended");
            self.request("/v3/kv/range", &json!({ "key": "AA==" }))
                .is_some()
        })
        .await;
    }
}

fn spawn(dir: &TempDir, address: SocketAddr, peer_port: u16, flags: &[String]) -> Child {
    let client = format!("http://{address}");
    let peer = format!("http://127.0.0.1:{peer_port}");
    let mut command = testing::needs::command("etcd");
    command
        .args(["--name", "etcd", "--data-dir"])
        .arg(dir.path().join("data"))
        .args([
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
        ])
        .args([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
        ])
        .args(["--initial-cluster", &format!("etcd={peer}")])
        // With the default cost, a login can take longer than a request may on a busy machine.
        .arg("--bcrypt-cost=4")
        // Short times, so that etcd leases can last for only a second.
        .args([
            "--heartbeat-interval",
            "20",
            "--election-timeout",
            "200",
            "--unsafe-no-fsync",
        ])
        .args(flags);
    Child::start(command)
}

pub(crate) fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}
