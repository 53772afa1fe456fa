//! Tests of transfers: the old leader is notified first, the successor waits for its deadline, and a refused transfer
//! changes nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leader_elector::agent::{Action, AgentConfig};
use leader_elector::backend::{Backend, Failure, Grant};
use leader_elector::campaign::{self, CampaignConfig};
use management::Handle;
use raft_leases::Boottime;
use serde_json::Value;

use crate::admin::{call, management_of};
use crate::conformance::{BackgroundRequest, lease_request, waits};
use crate::lost::{posted, webhook};
use crate::support::{Fault, Faulty, Reply, Sidecar, Store, config, wait_until};

const ACQUIRE: &str = "/v1/elections/jobs/acquire";
const RENEW: &str = "/v1/elections/jobs/renew";
const RESIGN: &str = "/v1/elections/jobs/resign";
/// A lease whose deadline a test waits for.
const SHORT_LEASE: &str = r#"{"ttl_ms":2000}"#;
/// A lease that cannot expire during a test.
const LONG_LEASE: &str = r#"{"ttl_ms":600000}"#;

/// The sidecar `a`, whose application leads, and its management interface.
struct Holder {
    backend: Arc<dyn Backend>,
    faulty: Arc<Faulty>,
    sidecar: Sidecar,
    management: Handle,
    _store: Store,
}

impl Holder {
    async fn start(config: AgentConfig) -> Self {
        let store = Store::start();
        let faulty = Faulty::new(store.single.clone());
        let sidecar = Sidecar::with(faulty.clone(), config, Default::default()).await;
        Self {
            backend: store.single.clone(),
            faulty,
            management: management_of(&sidecar),
            sidecar,
            _store: store,
        }
    }

    /// Lets `b` and then `c` wait. Without a transfer, `b` leads next.
    async fn two_wait(&self) -> [BackgroundRequest<Result<Grant, Failure>>; 2] {
        [self.one_waits("b", 1).await, self.one_waits("c", 2).await]
    }

    async fn one_waits(
        &self,
        name: &str,
        session: u64,
    ) -> BackgroundRequest<Result<Grant, Failure>> {
        let candidate = waits(&self.backend, lease_request("jobs", name, session));
        wait_until("the candidate waits", async || self.is_waiting(name).await).await;
        candidate
    }

    async fn is_waiting(&self, name: &str) -> bool {
        let election = "jobs".into();
        let name = name.into();
        self.backend.is_waiting(&election, &name).await.unwrap()
    }

    async fn transfer(&self, to: &str) -> Reply {
        let body = format!(r#"{{"to":"{to}"}}"#);
        call(&self.management, "POST", "/elections/jobs/transfer", &body).await
    }

    async fn until_not_leader(&self) {
        wait_until("the sidecar says that it does not lead", async || {
            !self.sidecar.leads("jobs").await
        })
        .await;
    }
}

fn with_action(on_lost: Action, stop_margin: Duration) -> AgentConfig {
    AgentConfig {
        on_lost,
        stop_margin,
        ..config("a")
    }
}

fn deadline(lease: &Value) -> Boottime {
    let nanos = lease["deadline_boottime_ns"].as_u64().unwrap();
    Boottime(Duration::from_nanos(nanos))
}

#[track_caller]
fn assert_leader(reply: &Reply, holder: &str) {
    assert_eq!(reply.status, 200, "{}", reply.body);
    assert_eq!(reply.json()["leader"]["holder"], holder);
}

#[track_caller]
fn assert_problem(reply: &Reply, status: u16, text: &str) {
    assert_eq!(reply.status, status, "{}", reply.body);
    assert!(reply.body.contains(text), "{}", reply.body);
}

// === the old leader stops first ===

#[tokio::test]
async fn the_successor_leads_after_the_deadline_of_the_old_leader() {
    let holder = Holder::start(config("a")).await;
    let (lease, _) = holder.sidecar.lead("jobs", SHORT_LEASE).await;
    let [_b, c] = holder.two_wait().await;

    assert_leader(&holder.transfer("c").await, "c");
    assert!(c.end().await.unwrap().since >= deadline(&lease));
    assert!(!holder.sidecar.leads("jobs").await);

    let reply = holder.transfer("b").await;
    assert_problem(&reply, 409, "send the request to the sidecar of c");
}

#[tokio::test]
async fn in_automatic_mode_the_action_runs_once_and_the_old_leader_waits_again() {
    let (listener, action) = webhook().await;
    let mut holder = Holder::start(AgentConfig {
        elections: vec!["jobs".into()],
        ttl: Duration::from_secs(2),
        ..with_action(action, Duration::from_millis(100))
    })
    .await;
    let campaign = CampaignConfig {
        probes: Vec::new(),
        interval: Duration::from_secs(1),
        failures: 1,
    };
    let agent = Arc::clone(&holder.sidecar.agent);
    holder.sidecar.tasks.spawn(campaign::run(agent, campaign));
    wait_until("a leads", async || holder.sidecar.leads("jobs").await).await;
    let _candidates = holder.two_wait().await;

    assert_leader(&holder.transfer("c").await, "c");
    let mut events = [posted(&listener).await, posted(&listener).await];
    events.sort_by_key(|notice| notice["event"].to_string());
    assert_eq!(events.map(|it| it["event"].clone()), ["lost", "stopping"]);
    // A third call of the webhook would stay in flight, because it gets no response.
    wait_until("a waits, and no action is in progress", async || {
        holder.is_waiting("a").await && holder.sidecar.agent.in_flight() == 0
    })
    .await;
}

#[tokio::test]
async fn a_transfer_fails_the_liveness_check_if_that_is_the_action() {
    let holder = Holder::start(with_action(Action::Liveness, Duration::ZERO)).await;
    holder.sidecar.lead("jobs", LONG_LEASE).await;
    let _candidates = holder.two_wait().await;
    assert_eq!(holder.transfer("c").await.status, 202);
    wait_until("liveness fails", async || {
        holder.sidecar.get("/healthz").await.status == 503
    })
    .await;
}

#[tokio::test]
async fn an_application_that_leads_by_a_connection_is_notified() {
    let holder = Holder::start(config("a")).await;
    let mut events = holder.sidecar.connect().await;
    let accept = [("Accept", "text/event-stream")];
    events.events("POST", ACQUIRE, &accept, LONG_LEASE).await;
    assert_eq!(events.event().await.unwrap().name, "elected");
    let _candidates = holder.two_wait().await;

    assert_eq!(holder.transfer("c").await.status, 202);
    assert_eq!(events.event().await.unwrap().name, "lost");
    assert!(holder.is_waiting("c").await, "the deadline has not passed");
}

#[tokio::test]
async fn during_the_margin_the_application_leads_and_gets_no_later_deadline() {
    let (listener, action) = webhook().await;
    let holder = Holder::start(with_action(action, Duration::from_secs(100))).await;
    let (lease, claim) = holder.sidecar.lead("jobs", LONG_LEASE).await;
    let [_b, c] = holder.two_wait().await;

    assert_eq!(holder.transfer("c").await.status, 202);
    assert_eq!(posted(&listener).await["event"], "stopping");
    let renewal = holder.sidecar.post(RENEW, &claim).await;
    assert_problem(&renewal, 503, "not_renewed");
    let again = format!(r#"{{"session":{}}}"#, lease["session"]);
    assert_eq!(holder.sidecar.post(ACQUIRE, &again).await.status, 503);
    let leads = holder.sidecar.get("/v1/elections/jobs/is-leader").await;
    assert_eq!(deadline(&leads.json()), deadline(&lease));

    assert_eq!(holder.sidecar.post(RESIGN, &claim).await.status, 200);
    c.end().await.unwrap();
}

#[tokio::test]
async fn no_request_brings_the_lease_back_and_a_resignation_ends_the_wait() {
    let holder = Holder::start(config("a")).await;
    let request = r#"{"ttl_ms":600000,"request_id":"r"}"#;
    let (lease, claim) = holder.sidecar.lead("jobs", request).await;
    let [_b, c] = holder.two_wait().await;

    let reply = holder.transfer("c").await;
    assert_eq!(reply.status, 202, "{}", reply.body);
    assert!(reply.json()["remaining_ms"].as_u64() <= lease["valid_for_ms"].as_u64());
    holder.until_not_leader().await;
    let any_token = format!(r#"{{"session":{},"token":0}}"#, lease["session"]);
    let same_session = format!(r#"{{"session":{}}}"#, lease["session"]);
    for (path, body) in [
        (RENEW, &*claim),
        (RENEW, &any_token),
        (ACQUIRE, &same_session),
        (ACQUIRE, request),
    ] {
        assert_problem(&holder.sidecar.post(path, body).await, 409, "lost");
    }
    assert_eq!(holder.transfer("c").await.status, 202);
    assert_problem(&holder.transfer("b").await, 409, "handed over to c");
    assert!(holder.is_waiting("c").await, "the deadline has not passed");

    assert_eq!(holder.sidecar.post(RESIGN, &any_token).await.status, 200);
    c.end().await.unwrap();
    wait_until("the transfer has ended", async || {
        holder.sidecar.agent.in_flight() == 0
    })
    .await;
}

#[tokio::test]
async fn a_pause_does_not_cut_a_transfer_short() {
    let holder = Holder::start(with_action(Action::Liveness, Duration::from_millis(300))).await;
    let (lease, _) = holder.sidecar.lead("jobs", SHORT_LEASE).await;
    let [_b, c] = holder.two_wait().await;

    let agent = &holder.sidecar.agent;
    agent.transfer(&"jobs".into(), &"c".into()).await.unwrap();
    agent.pause();
    assert!(c.end().await.unwrap().since >= deadline(&lease));
}

// === transfers that are not carried out ===

#[tokio::test]
async fn a_refused_transfer_changes_nothing() {
    let holder = Holder::start(with_action(Action::Liveness, Duration::ZERO)).await;
    assert_problem(&holder.transfer("b").await, 409, "has no leader");
    let (_, claim) = holder.sidecar.lead("jobs", LONG_LEASE).await;
    assert_problem(&holder.transfer("b").await, 409, "no candidate");

    let [_b, c] = holder.two_wait().await;
    drop(c);
    wait_until("c has left", async || !holder.is_waiting("c").await).await;
    for name in ["ghost", "c"] {
        assert_problem(&holder.transfer(name).await, 409, "no candidate");
    }
    assert_leader(&holder.transfer("a").await, "a");

    let other_sidecar = Sidecar::start(Arc::clone(&holder.backend), "b").await;
    let other_management = management_of(&other_sidecar);
    let path = "/elections/jobs/transfer";
    let reply = call(&other_management, "POST", path, r#"{"to":"b"}"#).await;
    assert_problem(&reply, 409, "send the request to the sidecar of a");

    holder.faulty.set(Fault::NoQuorum);
    assert_problem(&holder.transfer("b").await, 503, "not carried out");
    holder.faulty.set(Fault::None);

    assert_eq!(holder.sidecar.post(RENEW, &claim).await.status, 200);
    assert!(holder.sidecar.agent.liveness().is_ok());
    let counters = holder.sidecar.agent.counters();
    assert_eq!(counters.resigned.load(Ordering::Relaxed), 0);
    assert!(holder.is_waiting("b").await);
}

#[tokio::test]
async fn a_lease_that_a_pause_releases_cannot_be_transferred() {
    let holder = Holder::start(with_action(Action::Liveness, Duration::from_secs(100))).await;
    holder.sidecar.lead("jobs", LONG_LEASE).await;
    let _candidates = holder.two_wait().await;
    let agent = &holder.sidecar.agent;
    agent.pause();
    wait_until("the margin has begun", async || agent.liveness().is_err()).await;
    assert_problem(&holder.transfer("c").await, 409, "already releasing");
}

#[tokio::test]
async fn a_successor_that_leaves_during_the_transfer_is_reported() {
    let holder = Holder::start(config("a")).await;
    holder.sidecar.lead("jobs", SHORT_LEASE).await;
    let [b, c] = holder.two_wait().await;

    let successor_leaves = async {
        holder.until_not_leader().await;
        drop(c);
    };
    let (reply, ()) = tokio::join!(holder.transfer("c"), successor_leaves);
    assert_problem(&reply, 502, "c does not lead");
    b.end().await.unwrap();
}

#[tokio::test]
async fn an_outage_during_the_transfer_is_not_reported_as_a_refusal() {
    let holder = Holder::start(config("a")).await;
    holder.sidecar.lead("jobs", SHORT_LEASE).await;
    let _candidates = holder.two_wait().await;

    let outage_begins = async {
        holder.until_not_leader().await;
        holder.faulty.set(Fault::NoQuorum);
    };
    let (reply, ()) = tokio::join!(holder.transfer("c"), outage_begins);
    assert_problem(&reply, 504, "was told to stop");
}
