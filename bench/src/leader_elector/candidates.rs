//! Runs an application beside each member of a group. One of them leads, and the others wait.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};
use testing::Child;

use super::group::{CALL_WITHIN, Group, MEMBERS, call};
use crate::http::{Client, request};
use crate::machine::{self, pause};
use crate::{Bench, child};

/// Time to live of all leases, which is the default of leader-elector.
pub(super) const TTL: Duration = Duration::from_secs(5);
/// How long one request waits for the lease, as in the clients of the manual.
const WAIT: Duration = Duration::from_secs(30);

/// An application that leads for as long as it can.
pub(super) enum Candidate {
    /// A thread that calls leader-elector. It ends at its first error, and so with the group.
    Ours {
        thread: Option<JoinHandle<Result<()>>>,
        renewed_at: Arc<Mutex<Option<Instant>>>,
    },
    /// `etcdctl lock`, which prints its key when it has the lock.
    Etcd(Child),
}

/// Starts a candidate at each member.
pub(super) fn start(bench: &Bench, group: &Group) -> Result<Vec<Candidate>> {
    (0..MEMBERS)
        .map(|index| Candidate::start(bench, group, group.api(index)))
        .collect()
}

/// Counts the candidates that lead. Fails if a candidate has stopped.
pub(super) fn leaders(candidates: &mut [Candidate]) -> Result<usize> {
    let mut count = 0;
    for candidate in candidates {
        count += usize::from(candidate.leads()?);
    }
    Ok(count)
}

impl Candidate {
    fn start(bench: &Bench, group: &Group, port: u16) -> Result<Self> {
        if group.is_image {
            let renewed_at = Arc::default();
            let shared = Arc::clone(&renewed_at);
            let thread = Some(thread::spawn(move || lead(port, &shared)));
            return Ok(Self::Ours { thread, renewed_at });
        }

        let etcdctl = machine::find("etcdctl")?;
        let ttl = TTL.as_secs();
        let arguments = format!("--endpoints 127.0.0.1:{port} lock --ttl {ttl} bench");
        let cores = &bench.layout.all;
        let child = child::start(&etcdctl, &arguments, cores, bench.dir());
        Ok(Self::Etcd(child))
    }

    fn leads(&mut self) -> Result<bool> {
        match self {
            Self::Ours { thread, renewed_at } => {
                if let Some(ended) = thread.take_if(|thread| thread.is_finished()) {
                    ended.join().ok().context("a candidate panicked")??;
                }
                Ok(renewed_at.lock().is_some_and(|at| at.elapsed() < TTL))
            }
            Self::Etcd(child) => {
                child::ensure_running(child)?;
                Ok(child.log().iter().any(|line| line.starts_with("bench/")))
            }
        }
    }
}

/// Waits for the lease, and renews it until that fails.
fn lead(port: u16, renewed_at: &Mutex<Option<Instant>>) -> Result<()> {
    let grant = await_lease(port)?;
    let lease = json!({ "session": grant["session"], "token": grant["token"] });
    loop {
        let sent_at = Instant::now();
        let (status, renewal) = call(port, "/renewLeadership", &lease)?;
        ensure!(
            status == 200,
            "the member at port {port} has not renewed the lease: status {status}, {renewal}"
        );
        *renewed_at.lock() = Some(sent_at);

        let interval = renewal["renew_after_ms"]
            .as_u64()
            .with_context(|| format!("a renewal lacks renew_after_ms: {renewal}"))?;
        pause(Duration::from_millis(interval).saturating_sub(sent_at.elapsed()));
    }
}

fn await_lease(port: u16) -> Result<Value> {
    let [ttl, wait] = [TTL, WAIT].map(|it| it.as_millis() as u64);
    let body = json!({ "ttl_ms": ttl, "wait_ms": wait });
    let request = request("POST", "/becomeLeader", &body.to_string());
    loop {
        let (status, response) = Client::connect(port, CALL_WITHIN + WAIT)?.call(&request)?;
        if status == 200 {
            return Ok(response);
        }
        ensure!(
            status == 409,
            "the member at port {port} has rejected a candidate: status {status}, {response}"
        );
    }
}
