//! A group of sidecars as processes of the built binary, on ports that the system chose.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use testing::wait::until_some;
use testing::{Child, Signal, http};

/// The binary of this version.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_leader-elector");

/// A group with its own directory. The processes end when this is dropped.
pub(crate) struct Group {
    directory: tempfile::TempDir,
    members: Vec<Option<Member>>,
    /// Further flags of each member.
    flags: Vec<String>,
}

/// A running sidecar.
pub(crate) struct Member {
    pub(crate) child: Child,
    pub(crate) http: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) probe: SocketAddr,
}

/// The status and the JSON body of a response.
pub(crate) type JsonResponse = (u16, Value);

// === impl Group ===

impl Group {
    /// Starts a group with `count` members, and waits until it has a leader.
    pub(crate) fn start(count: usize, flags: &[&str]) -> Self {
        let mut group = Self::prepare(count, flags);
        (0..count).for_each(|number| group.launch(number));
        group.introduce();
        (0..count).for_each(|number| group.await_ready(number));
        group
    }

    /// Prepares a group without starting its members.
    pub(crate) fn prepare(count: usize, flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("secret"), "only known to this test").unwrap();
        std::fs::write(directory.path().join("peers"), "").unwrap();
        let flags = flags.iter().map(ToString::to_string);
        let flags = [format!("--expect={count}")]
            .into_iter()
            .chain(flags)
            .collect();
        Self {
            directory,
            members: (0..count).map(|_| None).collect(),
            flags,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn launch(&mut self, number: usize) {
        self.launch_binary(BINARY.as_ref(), number);
    }

    /// Starts a member with the binary of another version.
    pub(crate) fn launch_binary(&mut self, program: &Path, number: usize) {
        let flags: Vec<&str> = self.flags.iter().map(String::as_str).collect();
        let member = Member::launch_binary(program, self.directory.path(), number, &flags);
        if number >= self.members.len() {
            self.members.resize_with(number + 1, || None);
        }
        self.members[number] = Some(member);
    }

    /// Writes the addresses of all members to the file of `--peers-file`.
    pub(crate) fn introduce(&self) {
        let running = self.members.iter().enumerate();
        let line = |(number, member): (usize, &Option<Member>)| {
            member
                .as_ref()
                .map(|member| format!("app-{number}={}\n", member.peer))
        };
        let text: String = running.filter_map(line).collect();
        let part = self.path("peers.part");
        std::fs::write(&part, text).unwrap();
        std::fs::rename(part, self.path("peers")).unwrap();
    }

    /// Waits until a member can carry out requests.
    pub(crate) fn await_ready(&self, number: usize) {
        let member = self.member(number);
        let path = "/v1/elections/jobs?consistency=linearizable";
        until_some("a member of the group", || {
            (member.get(member.http, path).0 == 200).then_some(())
        });
    }

    pub(crate) fn member(&self, number: usize) -> &Member {
        self.members[number].as_ref().unwrap()
    }

    /// Returns the number of the member that is the Raft leader.
    pub(crate) fn leader(&self) -> usize {
        until_some("a leader of the group", || {
            self.members.iter().flatten().find_map(|member| {
                let (_, cluster) = member.get(member.admin, "/mgmt/v1/cluster");
                let mut members = cluster["members"].as_array()?.iter();
                let leads = members.find(|it| it["leads"] == true)?["name"]
                    .as_str()?
                    .to_owned();
                let number: usize = leads.strip_prefix("app-")?.parse().ok()?;
                self.members[number].as_ref().map(|_| number)
            })
        })
    }

    /// Ends a member without warning, as a crash does.
    pub(crate) fn kill(&mut self, number: usize) {
        self.members[number] = None;
    }

    /// Sends a member a stop request, and returns its exit code.
    pub(crate) fn stop(&mut self, number: usize) -> Option<i32> {
        let mut member = self.members[number].take().unwrap();
        member.child.signal(Signal::SIGTERM);
        member.child.end().code()
    }

    /// Waits for the end of a member by itself, and returns its exit code.
    pub(crate) fn await_end(&mut self, number: usize) -> Option<i32> {
        self.members[number].take().unwrap().child.end().code()
    }

    /// Copies the state of a member that does not run.
    pub(crate) fn copy_disk(&self, number: usize, name: &str) {
        let file = self.path(&format!("app-{number}")).join("state.redb");
        std::fs::copy(file, self.path(name)).unwrap();
    }

    pub(crate) fn put_disk_back(&self, number: usize, name: &str) {
        let file = self.path(&format!("app-{number}")).join("state.redb");
        std::fs::copy(self.path(name), file).unwrap();
    }

    pub(crate) fn wipe(&self, number: usize) {
        std::fs::remove_dir_all(self.path(&format!("app-{number}"))).unwrap();
    }
}

// === impl Member ===

impl Member {
    /// Starts a member and waits until it has logged its addresses.
    pub(crate) fn launch(directory: &Path, number: usize, flags: &[&str]) -> Self {
        Self::launch_binary(BINARY.as_ref(), directory, number, flags)
    }

    fn launch_binary(program: &Path, directory: &Path, number: usize, flags: &[&str]) -> Self {
        let mut command = Command::new(program);
        command
            .envs(testing::verdict::VARIABLES)
            .args([
                "--log-format=json",
                "--log=info",
                "--election=jobs",
                "--http=127.0.0.1:0",
            ])
            .args(["--peer-listen=127.0.0.1:0", "--probe-addr=127.0.0.1:0"])
            .arg("--admin-addr=127.0.0.1:0")
            .arg(format!("--id=app-{number}"))
            .arg(format!(
                "--data-dir={}",
                directory.join(format!("app-{number}")).display()
            ))
            .arg(format!(
                "--peers-file={}",
                directory.join("peers").display()
            ))
            .args(flags);
        if !flags
            .iter()
            .any(|flag| flag.starts_with("--peer-secret-file"))
        {
            command.arg(format!(
                "--peer-secret-file={}",
                directory.join("secret").display()
            ));
        }
        let child = Child::start(command);
        let [http, peer, admin, probe] =
            ["http", "listen", "admin", "probe"].map(|field| child.address(field));
        Self {
            child,
            http,
            peer,
            admin,
            probe,
        }
    }

    pub(crate) fn get(&self, at: SocketAddr, path: &str) -> JsonResponse {
        status_and_json(http::get(at, path))
    }

    pub(crate) fn post(&self, path: &str, body: &str) -> JsonResponse {
        status_and_json(http::post(self.http, path, body))
    }

    /// Repeats the request until the lease is granted, and returns the response.
    pub(crate) fn acquire(&self, body: &str) -> Value {
        until_some("a lease", || {
            let (status, response) = self.post("/v1/elections/jobs/acquire", body);
            (status == 200).then_some(response)
        })
    }

    pub(crate) fn renew(&self, lease: &Value) -> JsonResponse {
        let body = format!(
            r#"{{"session":{},"token":{}}}"#,
            lease["session"], lease["token"]
        );
        self.post("/v1/elections/jobs/renew", &body)
    }
}

/// Returns the status and the JSON body, or status 0 if there was no response.
pub(crate) fn status_and_json(response: io::Result<http::Response>) -> JsonResponse {
    let whole = |it: http::Response| {
        (
            it.status,
            serde_json::from_slice(&it.body).unwrap_or_default(),
        )
    };
    response.map_or_default(whole)
}
