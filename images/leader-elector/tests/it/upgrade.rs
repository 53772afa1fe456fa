//! Rolling upgrades from the baseline.
//!
//! These tests need the baseline's binary, so they exist only with the feature `old-binary`. `cargo xtask compat` builds
//! that binary, and runs them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_leases::Boottime;
use serde_json::{Value, json};
use testing::{Child, http, wait};

use crate::recovery::{await_one_group, recovered_group, run_old_majority};
use crate::support::etcd::Server;
use crate::support::{BINARY, Group, status_and_json};

/// Pause between two requests of a client, which leaves the CPU to the members.
const PAUSE: Duration = Duration::from_millis(10);
/// How long the leases last. A client that gets no response for this time has lost its lease.
const TTL: Duration = Duration::from_secs(4);

fn old_binary() -> PathBuf {
    testing::baseline::binary("leader-elector")
}

/// Clients that use a group while its members are replaced, and the results that they count.
struct Clients {
    /// Where the members serve their API.
    members: Mutex<[SocketAddr; 3]>,
    is_over: AtomicBool,
    /// Successful renewals of one lease, and the longest time between two of them.
    renewals: AtomicUsize,
    longest_pause: Mutex<Duration>,
    /// Whether one of the clients that take turns leads.
    is_led: AtomicBool,
    /// Tokens of the election in which clients take turns, in the order of their leases.
    tokens: Mutex<Vec<u64>>,
}

// === impl Clients ===

impl Clients {
    fn new(group: &Group) -> Self {
        Self {
            members: Mutex::new(addresses(group)),
            is_over: AtomicBool::new(false),
            renewals: AtomicUsize::new(0),
            longest_pause: Mutex::default(),
            is_led: AtomicBool::new(false),
            tokens: Mutex::default(),
        }
    }

    /// Sends a request to one member after the other until one of them decides about it. A client then gets a lease, or
    /// hears that another one has it.
    fn request(&self, first: usize, path: &str, body: &Value) -> Option<(u16, Value)> {
        for number in (first..).take(3) {
            let member = self.members.lock()[number % 3];
            let (status, response) = status_and_json(http::post(member, path, &body.to_string()));
            if matches!(status, 200 | 409) {
                return Some((status, response));
            }
        }
        #[expect(clippy::disallowed_methods, reason = "paces the requests")]
        thread::sleep(PAUSE);
        None
    }

    /// Holds one lease from the beginning to the end.
    fn hold(&self) {
        let body = json!({ "holder": "steady", "ttl_ms": TTL.as_millis() });
        let (status, lease) = wait::until_some("the lease is acquired", || {
            self.request(0, "/v1/elections/steady/acquire", &body)
        });
        assert_eq!(status, 200, "{lease}");

        let claim = claim(&lease);
        let mut last_renewal = Instant::now();
        while !self.is_over.load(Ordering::Relaxed) {
            let sent = Instant::now();
            let response = self.request(0, "/v1/elections/steady/renew", &claim);
            let Some((status, renewed)) = response else {
                continue;
            };
            assert_eq!(status, 200, "the lease was lost: {renewed}");
            assert_eq!(renewed["token"], lease["token"]);
            let mut longest_pause = self.longest_pause.lock();
            *longest_pause = longest_pause.max(sent - last_renewal);
            last_renewal = sent;
            self.renewals.fetch_add(1, Ordering::Relaxed);
            #[expect(clippy::disallowed_methods, reason = "paces the requests")]
            thread::sleep(PAUSE);
        }
    }

    /// Acquires and resigns a lease again and again, while other clients do the same.
    fn take_turns(&self, number: usize) {
        let holder = format!("client-{number}");
        let body = json!({ "holder": holder, "ttl_ms": TTL.as_millis(), "wait_ms": 500 });
        while !self.is_over.load(Ordering::Relaxed) {
            let sent = Instant::now();
            let response = self.request(number, "/v1/elections/turns/acquire", &body);
            let Some((200, lease)) = response else {
                continue;
            };
            let claim = claim(&lease);
            assert!(
                !self.is_led.swap(true, Ordering::Relaxed),
                "two clients lead"
            );
            // Some time passes in which no other client may lead.
            let renewed = self.request(number, "/v1/elections/turns/renew", &claim);
            let is_in_time = sent.elapsed() < TTL;
            self.is_led.store(false, Ordering::Relaxed);
            if is_in_time && let Some((200, lease)) = renewed {
                let token = lease["token"].as_u64().unwrap();
                let mut tokens = self.tokens.lock();
                let last = tokens.last().copied().unwrap_or(0);
                assert!(token > last, "token {token} after {last}");
                tokens.push(token);
            }
            wait::until("the lease is resigned", || {
                self.request(number, "/v1/elections/turns/resign", &claim)
                    .is_some()
            });
        }
    }

    /// Waits until all clients have had some success.
    fn wait_for_progress(&self) {
        let renewals = self.renewals.load(Ordering::Relaxed);
        let turns = self.tokens.lock().len();
        wait::until("the clients go on", || {
            let renewals_since = self.renewals.load(Ordering::Relaxed) - renewals;
            let turns_since = self.tokens.lock().len() - turns;
            renewals_since >= 20 && turns_since >= 10
        });
    }
}

fn addresses(group: &Group) -> [SocketAddr; 3] {
    [0, 1, 2].map(|number| group.member(number).http)
}

#[test]
fn a_group_is_upgraded_member_by_member() {
    let old = old_binary();
    let mut group = Group::prepare(3, &[]);
    for number in 0..3 {
        group.launch_binary(&old, number);
    }
    group.introduce();
    (0..3).for_each(|number| group.await_ready(number));

    let clients = Clients::new(&group);
    thread::scope(|scope| {
        // Ends the clients also if this thread panics.
        let _end = End(&clients.is_over);
        let mut running = vec![scope.spawn(|| clients.hold())];
        for number in 0..3 {
            let clients = &clients;
            running.push(scope.spawn(move || clients.take_turns(number)));
        }
        clients.wait_for_progress();

        for number in 0..3 {
            group.kill(number);
            group.launch(number);
            group.introduce();
            group.await_ready(number);
            *clients.members.lock() = addresses(&group);
            clients.wait_for_progress();
            assert!(running.iter().all(|client| !client.is_finished()));
        }
    });
    println!(
        "longest pause between two renewals: {:?}; renewals: {}; tokens issued: {}",
        clients.longest_pause.lock(),
        clients.renewals.load(Ordering::Relaxed),
        clients.tokens.lock().len(),
    );
}

#[test]
fn an_old_majority_rejoins_whichever_version_has_recovered() {
    let old = old_binary();
    let current = Path::new(BINARY);
    for (recovering, returning) in [(current, &*old), (&*old, current)] {
        let (mut group, lease) = recovered_group(recovering, &[]);
        run_old_majority(&mut group, returning, r#"{"ttl_ms":2000}"#);
        group.launch(0);
        group.introduce();
        await_one_group(&group, &lease);
    }
}

/// The Raft leader ends a lease, so both versions must agree on when that of a waiting candidate starts to count.
#[test]
fn a_lease_from_the_queue_lasts_until_its_deadline_whichever_version_leads_the_group() {
    let old = old_binary();
    let current = Path::new(BINARY);
    for (following, leading) in [(current, &*old), (&*old, current)] {
        let mut group = Group::prepare(3, &[]);
        for (number, program) in [following, leading, leading].into_iter().enumerate() {
            group.launch_binary(program, number);
        }
        group.introduce();
        while group.leader() == 0 {
            group.kill(0);
            group.leader();
            group.launch_binary(following, 0);
            group.introduce();
        }
        (0..3).for_each(|number| group.await_ready(number));

        let [first, second, third] = addresses(&group);
        thread::scope(|scope| {
            scope.spawn(|| check_deadline_after_waiting("at-first", first, third));
            scope.spawn(|| check_deadline_after_waiting("at-second", second, third));
        });
    }
}

/// A candidate at `member` gets the lease from the queue and never renews it. Its rival must wait for its deadline.
fn check_deadline_after_waiting(election: &str, member: SocketAddr, other_member: SocketAddr) {
    let path = format!("/v1/elections/{election}/acquire");
    let acquire = |at, holder: &str, ttl_ms: u64| {
        let body = json!({ "holder": holder, "ttl_ms": ttl_ms, "wait_ms": 2000 });
        wait::until_some(holder, || {
            let (status, lease) = status_and_json(http::post(at, &path, &body.to_string()));
            (status == 200).then_some(lease)
        })
    };

    acquire(other_member, "predecessor", 1500);
    let lease = acquire(member, "candidate", 6000);
    acquire(other_member, "rival", 6000);

    let deadline = Duration::from_nanos(lease["deadline_boottime_ns"].as_u64().unwrap());
    assert!(Boottime::now() >= Boottime(deadline), "{lease}");
}

/// Sets a flag when it is dropped.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

// === etcd ===

/// A sidecar with its leases in etcd.
struct Sidecar {
    /// Ends the process when it is dropped.
    _child: Child,
    http: SocketAddr,
}

// === impl Sidecar ===

impl Sidecar {
    fn start(program: &Path, etcd: &Server, id: &str) -> Self {
        let mut command = Command::new(program);
        command
            .args(["--backend=etcd", "--log-format=json", "--http=127.0.0.1:0"])
            .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"])
            .arg(format!("--etcd-endpoints={}", etcd.url()))
            .arg(format!("--id={id}"));
        let child = Child::start(command);
        let http = child.address("http");
        Self {
            _child: child,
            http,
        }
    }

    /// Sends a request until it is granted.
    fn request(&self, call: &str, body: &Value) -> Value {
        let path = format!("/v1/elections/jobs/{call}");
        wait::until_some(call, || {
            let (status, response) =
                status_and_json(http::post(self.http, &path, &body.to_string()));
            (status == 200).then_some(response)
        })
    }

    /// Lets several clients lead, one after the other. Returns their tokens.
    fn turns(&self) -> Vec<u64> {
        let turn = |_| {
            let lease = self.request("acquire", &json!({ "ttl_ms": 60_000 }));
            self.request("resign", &claim(&lease));
            lease["token"].as_u64().unwrap()
        };
        (0..5).map(turn).collect()
    }
}

fn claim(lease: &Value) -> Value {
    json!({ "session": lease["session"], "token": lease["token"] })
}

#[tokio::test]
async fn leases_in_etcd_survive_an_upgrade_of_all_sidecars() {
    let etcd = Server::start().await;
    let old = ["a", "b"].map(|id| Sidecar::start(&old_binary(), &etcd, id));
    let mut tokens: Vec<u64> = old.iter().flat_map(Sidecar::turns).collect();
    let lease = old[0].request("acquire", &json!({ "ttl_ms": 60_000 }));
    tokens.push(lease["token"].as_u64().unwrap());
    drop(old);

    let new = ["a", "b"].map(|id| Sidecar::start(BINARY.as_ref(), &etcd, id));
    let renewed = new[0].request("renew", &claim(&lease));
    assert_eq!(renewed["token"], lease["token"], "{renewed}");
    new[0].request("resign", &claim(&lease));
    tokens.extend(new.iter().flat_map(Sidecar::turns));
    println!("tokens: {tokens:?}");
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}
