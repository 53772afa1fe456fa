//! Starts a group of three members on loopback, of leader-elector or of etcd. leader-elector keeps
//! its state on disk, as etcd does. Both have their default timing.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use testing::{Child, Signal, free_port};

use crate::figures::Subject;
use crate::http::{Client, request};
use crate::usage::Memory;
use crate::{Bench, Program, child, until, usage, write_file};

/// Number of members in a group.
pub(super) const MEMBERS: usize = 3;
/// Timeout of a call that does not wait for an election.
pub(super) const CALL_WITHIN: Duration = Duration::from_secs(10);
/// Time limit from the start of the members, or from a fault, until the group works.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

/// A running group.
pub(super) struct Group {
    name: &'static str,
    pub(super) is_image: bool,
    members: Vec<Member>,
    program: PathBuf,
    cores: Vec<usize>,
    /// Directory for state and logs, removed with the group.
    dir: TempDir,
}

/// A member, and its arguments for starting it again.
struct Member {
    name: String,
    child: Option<Child>,
    arguments: String,
    /// Ports for applications and for peers; for leader-elector also for probes and administrators.
    ports: [u16; 4],
}

/// A lease on an election of leader-elector.
pub(super) struct ElectionLease {
    election: String,
    /// Session and token in JSON, which is the body of a renewal or a resignation.
    body: Value,
}

// === impl Group ===

impl Group {
    /// Starts a group and waits until it works.
    pub(super) fn start(bench: &Bench, program: &Program) -> Result<Self> {
        let dir = bench.new_dir()?;
        let secret = dir.path().join("peer-secret");
        write_file(&secret, "a secret of one run of a benchmark, 32 bytes+")?;

        let mut members: Vec<Member> = (0..MEMBERS)
            .map(|index| Member {
                name: format!("m-{index}"),
                child: None,
                arguments: String::new(),
                ports: [(); 4].map(|()| free_port()),
            })
            .collect();
        // The arguments of each member name all members.
        let arguments: Vec<String> = members
            .iter()
            .map(|member| member.arguments(program.is_image, &members))
            .collect();
        for (member, arguments) in members.iter_mut().zip(arguments) {
            member.arguments = arguments;
        }

        let mut group = Self {
            name: program.name,
            is_image: program.is_image,
            members,
            program: program.path.clone(),
            cores: bench.layout.all.clone(),
            dir,
        };
        for index in 0..MEMBERS {
            group.restart(index);
        }
        group.settle()?;
        Ok(group)
    }

    /// Starts a group of each program.
    pub(super) fn start_each(bench: &Bench, programs: &[Program]) -> Result<Vec<Self>> {
        programs
            .iter()
            .map(|program| Self::start(bench, program))
            .collect()
    }

    /// Starts a member. If it is running, it is killed first.
    pub(super) fn restart(&mut self, index: usize) {
        let member = &mut self.members[index];
        member.child = None;
        let dir = self.dir.path();
        member.child = Some(child::start(
            &self.program,
            &member.arguments,
            &self.cores,
            dir,
        ));
    }

    /// Waits until the group has a leader and all members are ready.
    pub(super) fn settle(&mut self) -> Result<()> {
        for member in &mut self.members {
            if let Some(child) = &mut member.child {
                child::ensure_running(child)?;
            }
        }

        until(
            "the group to have a leader and ready members",
            SETTLED_WITHIN,
            || {
                let all_ready = (0..MEMBERS).all(|index| self.ready(index));
                Ok((all_ready && self.leader_now().is_some()).then_some(()))
            },
        )
        .with_context(|| self.log_tail())
    }

    /// Returns the index of the member that leads the group. Waits until there is a leader.
    pub(super) fn leader(&self) -> Result<usize> {
        until("a leader of the group", SETTLED_WITHIN, || {
            Ok(self.leader_now())
        })
        .with_context(|| self.log_tail())
    }

    /// Whether a member reports that it is ready.
    pub(super) fn ready(&self, index: usize) -> bool {
        let [api, _, probe, _] = self.members[index].ports;
        let response = if self.is_image {
            get(probe, "/readyz")
        } else {
            get(api, "/health")
        };
        response.is_ok_and(|(status, _)| status == 200)
    }

    /// The index of the member that leads the group; `None` while no member says that it does.
    fn leader_now(&self) -> Option<usize> {
        self.members
            .iter()
            .position(|member| member.leads(self.is_image) == Some(true))
    }

    /// The port for applications of a member.
    pub(super) fn api(&self, index: usize) -> u16 {
        self.members[index].ports[0]
    }

    pub(super) fn signal(&self, index: usize, signal: Signal) -> Result<()> {
        self.members[index]
            .child
            .as_ref()
            .with_context(|| {
                format!("cannot send {signal} to member {index}, which was not started")
            })?
            .signal(signal);
        Ok(())
    }

    pub(super) fn pids(&self) -> impl Iterator<Item = i32> {
        self.members
            .iter()
            .filter_map(|it| it.child.as_ref())
            .map(|it| it.pid().as_raw())
    }

    /// CPU time of all members so far.
    pub(super) fn cpu(&self) -> Result<Duration> {
        self.pids().map(usage::cpu).sum()
    }

    /// The memory of the member that uses most.
    pub(super) fn memory_max(&self) -> Result<Memory> {
        let mut highest = Memory::default();
        for pid in self.pids() {
            highest = highest.max(Memory::of(pid)?);
        }
        Ok(highest)
    }

    /// The ends of all members' logs, for an error message.
    pub(super) fn log_tail(&self) -> String {
        let mut lines = Vec::new();
        for member in &self.members {
            let tail = member.child.as_ref().map(child::log_tail);
            lines.push(format!(
                "the log of {} member {} ends: {}",
                self.name,
                member.name,
                tail.unwrap_or_default()
            ));
        }
        lines.join("\n")
    }
}

impl Subject for Group {
    fn name(&self) -> &'static str {
        self.name
    }
}

// === impl Member ===

impl Member {
    /// Whether the member says that it leads its group; `None` if it does not respond.
    fn leads(&self, is_image: bool) -> Option<bool> {
        let [api, _, _, admin] = self.ports;
        if is_image {
            let (_, cluster) = get(admin, "/mgmt/v1/cluster").ok()?;
            let members = cluster["members"].as_array()?;
            let own = members.iter().find(|it| it["name"] == self.name.as_str())?;
            return own["leads"].as_bool();
        }

        let (_, status) = call(api, "/v3/maintenance/status", &json!({})).ok()?;
        let leader = &status["leader"];
        Some(leader.is_string() && *leader == status["header"]["member_id"])
    }

    /// The arguments that start the member in a group of `members`.
    fn arguments(&self, is_image: bool, members: &[Self]) -> String {
        let name = &self.name;
        let [api, peers, probe, admin] = self.ports.map(|port| format!("127.0.0.1:{port}"));
        let scheme = if is_image { "" } else { "http://" };
        let all: Vec<String> = members
            .iter()
            .map(|member| format!("{}={scheme}127.0.0.1:{}", member.name, member.ports[1]))
            .collect();
        let all = all.join(",");
        if is_image {
            return format!(
                "--id {name} --peers {all} --peer-listen {peers} --http {api} --probe-addr {probe} \
                 --admin-addr {admin} --storage disk --data-dir {name} \
                 --peer-secret-file peer-secret --ttl 5s"
            );
        }
        format!(
            "--name {name} --data-dir {name} --listen-client-urls http://{api} \
             --advertise-client-urls http://{api} --listen-peer-urls http://{peers} \
             --initial-advertise-peer-urls http://{peers} --initial-cluster {all} \
             --initial-cluster-state new --logger zap --log-level error"
        )
    }
}

// === impl ElectionLease ===

impl ElectionLease {
    /// The lease as an item of `POST /v1/renew`, which also names the election.
    pub(super) fn item(&self) -> Value {
        let mut item = self.body.clone();
        item["election"] = self.election.as_str().into();
        item
    }

    pub(super) fn renew_request(&self) -> Vec<u8> {
        let path = format!("/v1/elections/{}/renew", self.election);
        request("POST", &path, &self.body.to_string())
    }

    pub(super) fn resign(&self, port: u16) -> Result<()> {
        let path = format!("/v1/elections/{}/resign", self.election);
        let (status, response) = call(port, &path, &self.body)?;
        ensure!(
            status == 200,
            "POST {path} to the member at port {port} returned status {status}: {response}"
        );
        Ok(())
    }
}

/// Sends `GET path` on a new connection.
pub(super) fn get(port: u16, path: &str) -> Result<(u16, Value)> {
    Client::connect(port, CALL_WITHIN)?.call(&request("GET", path, ""))
}

/// Sends `POST path` with a JSON body on a new connection.
pub(super) fn call(port: u16, path: &str, body: &Value) -> Result<(u16, Value)> {
    Client::connect(port, CALL_WITHIN)?.call(&request("POST", path, &body.to_string()))
}

/// Acquires an election of leader-elector, and waits up to `wait` for it.
pub(super) fn acquire(
    port: u16,
    election: &str,
    ttl: Duration,
    wait: Duration,
) -> Result<ElectionLease> {
    let mut client = Client::connect(port, CALL_WITHIN + wait)?;
    let (status, grant) = client.call(&acquire_request(election, ttl, wait))?;
    ensure!(
        status == 200,
        "the member at port {port} has not granted the election {election}: status {status}, {grant}"
    );
    let body = json!({ "session": grant["session"], "token": grant["token"] });
    Ok(ElectionLease {
        election: election.to_owned(),
        body,
    })
}

/// Builds the request that acquires an election of leader-elector.
pub(super) fn acquire_request(election: &str, ttl: Duration, wait: Duration) -> Vec<u8> {
    let [ttl, wait] = [ttl, wait].map(|it| it.as_millis() as u64);
    let body = json!({ "ttl_ms": ttl, "wait_ms": wait });
    request(
        "POST",
        &format!("/v1/elections/{election}/acquire"),
        &body.to_string(),
    )
}
