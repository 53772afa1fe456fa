//! A sidecar in this process, an HTTP client, and functions that wait for conditions.

pub(crate) mod apiserver;
mod client;
pub(crate) mod etcd;
mod faulty;
mod group;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leader_elector::agent::{Action, Agent, AgentConfig};
use leader_elector::api::{Api, ApiConfig, CONNECTIONS_MAX};
use leader_elector::backend::single::Single;
use leader_elector::backend::{Backend, Failure, Grant};
use management::Listener;
use raft_leases::FencingToken;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::conformance::lease_request;
pub(crate) use client::{Connection, Event, Reply};
pub(crate) use faulty::{Fault, Faulty};
pub(crate) use group::{BINARY, Group, Member, status_and_json};

/// Time limit for every condition. Only a failing test reaches it.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(20);
/// All tokens of these tests are above this number.
pub(crate) const TOKEN_BASE: u64 = 1_700_000_000 << 20;

/// A sidecar, which ends when this is dropped.
pub(crate) struct Sidecar {
    pub(crate) addr: SocketAddr,
    pub(crate) agent: Arc<Agent>,
    pub(crate) api: Arc<Api>,
    pub(crate) tasks: JoinSet<()>,
}

/// A backend, which ends when this is dropped.
pub(crate) struct Store {
    pub(crate) single: Arc<Single>,
    _tasks: JoinSet<()>,
}

// === impl Store ===

impl Store {
    pub(crate) fn start() -> Self {
        let single = Single::new("solo".into(), FencingToken(TOKEN_BASE));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&single).run());
        Self {
            single,
            _tasks: tasks,
        }
    }
}

// === impl Sidecar ===

/// The configuration that most tests use.
pub(crate) fn config(id: &str) -> AgentConfig {
    AgentConfig {
        id: id.into(),
        elections: vec!["jobs".into(), "mail".into()],
        ttl: Duration::from_secs(30),
        ttl_min: Duration::from_millis(200),
        priority: 0,
        on_lost: Action::None,
        stop_margin: Duration::ZERO,
        witness: false,
        await_resign: false,
    }
}

/// Starts a sidecar and its backend.
pub(crate) async fn one() -> (Store, Sidecar) {
    one_with(ApiConfig::default()).await
}

pub(crate) async fn one_with(api: ApiConfig) -> (Store, Sidecar) {
    let store = Store::start();
    let sidecar = Sidecar::with(store.single.clone(), config("a"), api).await;
    (store, sidecar)
}

/// Starts a sidecar that can be cut off from its backend.
pub(crate) async fn one_faulty() -> (Store, Arc<Faulty>, Sidecar) {
    let store = Store::start();
    let faulty = Faulty::new(store.single.clone());
    let sidecar = Sidecar::start(faulty.clone(), "a").await;
    (store, faulty, sidecar)
}

impl Sidecar {
    pub(crate) async fn start(backend: Arc<dyn Backend>, id: &str) -> Self {
        Self::with(backend, config(id), ApiConfig::default()).await
    }

    pub(crate) async fn with(
        backend: Arc<dyn Backend>,
        config: AgentConfig,
        api: ApiConfig,
    ) -> Self {
        Self::crowded(backend, config, api, CONNECTIONS_MAX).await
    }

    /// Starts a sidecar whose API accepts this number of connections.
    pub(crate) async fn crowded(
        backend: Arc<dyn Backend>,
        config: AgentConfig,
        api: ApiConfig,
        connections_max: usize,
    ) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let listener = Listener::new("api", socket, connections_max).unwrap();
        let addr = listener.addr();
        let agent = Agent::new(backend, config);
        let api = Api::new(Arc::clone(&agent), api);
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&agent).run());
        tasks.spawn(Arc::clone(&api).serve(Arc::new(listener)));
        Self {
            addr,
            agent,
            api,
            tasks,
        }
    }

    pub(crate) async fn connect(&self) -> Connection {
        Connection::open(self.addr).await
    }

    pub(crate) async fn get(&self, path: &str) -> Reply {
        self.connect().await.call("GET", path, &[], "").await
    }

    pub(crate) async fn post(&self, path: &str, body: &str) -> Reply {
        self.connect().await.call("POST", path, &[], body).await
    }

    /// Opens a stream of events.
    pub(crate) async fn events(&self, path: &str, headers: &[(&str, &str)]) -> Connection {
        let mut connection = self.connect().await;
        connection.events("GET", path, headers, "").await;
        connection
    }

    /// Acquires a lease. Returns the response, and the body for renewals.
    pub(crate) async fn lead(&self, election: &str, body: &str) -> (Value, String) {
        let reply = self
            .post(&format!("/v1/elections/{election}/acquire"), body)
            .await;
        assert_eq!(reply.status, 200, "{}", reply.body);
        let lease = reply.json();
        let renewal = format!(
            r#"{{"session":{},"token":{}}}"#,
            lease["session"], lease["token"]
        );
        (lease, renewal)
    }

    pub(crate) async fn leads(&self, election: &str) -> bool {
        self.get(&format!("/v1/elections/{election}/is-leader"))
            .await
            .status
            == 200
    }
}

/// Lets the candidates `b` and `c` wait for `jobs`, in this order.
pub(crate) async fn two_wait(store: &Store) -> JoinSet<Result<Grant, Failure>> {
    let mut waiting = JoinSet::new();
    for (name, session) in [("b", 1), ("c", 2)] {
        let single = store.single.clone();
        let acquire = lease_request("jobs", name, session);
        waiting.spawn(async move { single.acquire(acquire, WAIT_MAX).await });
        // The candidate is in the queue after its first turn.
        tokio::task::yield_now().await;
    }
    waiting
}

/// Waits until a condition is true. Panics if that takes too long.
pub(crate) async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !holds().await {
        assert!(start.elapsed() < WAIT_MAX, "waited too long until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The finding of this name in the status of a sidecar, if it has one.
pub(crate) fn finding(sidecar: &testing::Child, name: &str) -> Option<Value> {
    let response = testing::http::get(sidecar.address("admin"), "/mgmt/v1/status");
    let status = response.unwrap().json();
    let mut findings = status["service"]["findings"].as_array().unwrap().iter();
    findings.find(|it| it["name"] == name).cloned()
}
