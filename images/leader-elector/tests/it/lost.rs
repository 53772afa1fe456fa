//! Tests of the actions for lost leadership.

use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leader_elector::agent::Action;
use leader_elector::backend::{Backend, Claim, Session};
use raft_leases::FencingToken;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::support::{Fault, Faulty, Sidecar, Store, WAIT_MAX, config, wait_until};

/// Starts a sidecar that leads, and cuts it off from its store.
async fn cut_off(action: Action, margin: Duration) -> (Store, Sidecar) {
    let store = Store::start();
    let faulty = Faulty::new(store.single.clone());
    let mut config = config("a");
    config.on_lost = action;
    config.stop_margin = margin;
    let sidecar = Sidecar::with(faulty.clone(), config, Default::default()).await;
    sidecar.lead("jobs", r#"{"ttl_ms":2000}"#).await;
    faulty.set(Fault::NoQuorum);
    (store, sidecar)
}

/// Receives a POST request and responds to it.
pub(crate) async fn posted(listener: &TcpListener) -> Value {
    let take = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        let mut length = 0;
        let mut first = String::new();
        stream.read_line(&mut first).await.unwrap();
        assert_eq!(first, "POST /lost HTTP/1.1\r\n");
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await.unwrap();
            if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length: ") {
                length = value.trim().parse().unwrap();
            }
            if line == "\r\n" {
                break;
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.unwrap();
        let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
        stream.write_all(response).await.unwrap();
        serde_json::from_slice(&body).unwrap()
    };
    timeout(WAIT_MAX, take).await.unwrap()
}

pub(crate) async fn webhook() -> (TcpListener, Action) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/lost", listener.local_addr().unwrap());
    (listener, Action::webhook(&url).unwrap())
}

#[tokio::test]
async fn a_webhook_is_notified_of_the_loss() {
    let (listener, action) = webhook().await;
    let (_store, sidecar) = cut_off(action, Duration::ZERO).await;
    let notice = posted(&listener).await;
    assert_eq!(notice["event"], "lost");
    assert_eq!(notice["election"], "jobs");
    assert_eq!(notice["holder"], "a");
    assert!(notice["token"].is_u64());
    assert_eq!(notice["valid_for_ms"], 0);
    assert!(!sidecar.leads("jobs").await);
}

/// The webhook may be the only way to stop the old leader.
#[tokio::test]
async fn a_webhook_that_fails_is_called_again() {
    let (listener, action) = webhook().await;
    let (_store, _sidecar) = cut_off(action, Duration::ZERO).await;
    let (mut first, _) = timeout(WAIT_MAX, listener.accept()).await.unwrap().unwrap();
    let mut request = [0; 4096];
    let length = first.read(&mut request).await.unwrap();
    assert!(length > 0);
    let busy = b"HTTP/1.1 503 Busy\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    first.write_all(busy).await.unwrap();
    drop(first);

    assert_eq!(posted(&listener).await["event"], "lost");
}

#[tokio::test]
async fn with_a_margin_the_webhook_is_called_before_and_after_the_deadline() {
    let (listener, action) = webhook().await;
    let (_store, _sidecar) = cut_off(action, Duration::from_millis(1600)).await;
    let before = posted(&listener).await;
    let after = posted(&listener).await;
    assert_eq!(
        (before["event"].as_str(), after["event"].as_str()),
        (Some("stopping"), Some("lost"))
    );
    assert!(before["valid_for_ms"].as_u64().unwrap() <= 1600);
}

#[tokio::test]
async fn a_resignation_does_not_run_the_action_for_a_loss() {
    let (listener, action) = webhook().await;
    let store = Store::start();
    let mut config = config("a");
    config.on_lost = action;
    let sidecar = Sidecar::with(store.single.clone(), config, Default::default()).await;
    let (_, renewal) = sidecar.lead("mail", "").await;
    assert_eq!(
        sidecar
            .post("/v1/elections/mail/resign", &renewal)
            .await
            .status,
        200
    );
    // A lease that another candidate takes away is lost later, but reported first.
    let (lease, renewal) = sidecar.lead("jobs", "").await;
    let session = u64::from_str_radix(lease["session"].as_str().unwrap(), 16).unwrap();
    let session = Session(session);
    let token = lease["token"].as_u64().unwrap();
    let claim = Claim {
        election: &"jobs".into(),
        session,
        token: FencingToken(token),
    };
    store.single.resign(claim, None).await.unwrap();
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/renew", &renewal)
            .await
            .status,
        409
    );
    assert_eq!(posted(&listener).await["election"], "jobs");
}

/// A process with a name that no other process has.
struct Process {
    child: Child,
    name: String,
    _directory: tempfile::TempDir,
}

impl Process {
    fn start(name: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let name = format!("{name}-{}", std::process::id());
        let program = directory.path().join(&name);
        std::os::unix::fs::symlink("/bin/sleep", &program).unwrap();
        let mut command = Command::new(program);
        let child = command.arg("600").stdin(Stdio::null()).spawn().unwrap();
        Self {
            child,
            name,
            _directory: directory,
        }
    }

    async fn signal(&mut self) -> Option<i32> {
        let mut status = None;
        wait_until("the process has ended", async || {
            status = self.child.try_wait().unwrap();
            status.is_some()
        })
        .await;
        status.unwrap().signal()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // These calls fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test]
async fn a_signal_ends_the_application() {
    let mut process = Process::start("le-term");
    let signal = rustix::process::Signal::TERM;
    let action = Action::Signal {
        signal,
        process: process.name.clone(),
    };
    let (_store, _sidecar) = cut_off(action, Duration::ZERO).await;
    assert_eq!(process.signal().await, Some(signal.as_raw()));
}

#[tokio::test]
async fn an_application_that_does_not_stop_in_time_is_killed_at_the_deadline() {
    let mut process = Process::start("le-kill");
    // Processes ignore this signal by default, as an application might ignore SIGTERM.
    let signal = rustix::process::Signal::CHILD;
    let action = Action::Signal {
        signal,
        process: process.name.clone(),
    };
    let (_store, _sidecar) = cut_off(action, Duration::from_millis(300)).await;
    assert_eq!(
        process.signal().await,
        Some(rustix::process::Signal::KILL.as_raw())
    );
}

#[tokio::test]
async fn liveness_fails_until_the_application_has_restarted() {
    let (_store, sidecar) = cut_off(Action::Liveness, Duration::ZERO).await;
    assert!(sidecar.agent.liveness().is_ok());
    wait_until("liveness fails", async || sidecar.agent.liveness().is_err()).await;
    let sick = sidecar.get("/healthz").await;
    assert_eq!((sick.status, sick.error().as_str()), (503, "not_live"));
    // The application was restarted, because it requests leadership. The response does not matter.
    assert_eq!(sidecar.post("/becomeLeader", "").await.status, 503);
    assert_eq!(sidecar.get("/healthz").await.status, 200);
}
