//! Handles the requests of the API.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use management::Slot;
use raft_leases::{Boottime, FencingToken};

use super::Api;
use super::batch::{RenewalResult, RenewalResults};
use super::body::{self, json, ok};
use super::call::{Call, Scope};
use super::compat::{self, Name, Names};
use super::connection_lease::{ConnectionLease, Phase};
use super::events::Source;
use super::misuse::QUERY_IS_IGNORED;
use super::problem::Problem;
use super::request::{
    AcquireBody, BODY_BYTES_MAX, CheckBody, RENEWALS_BYTES_MAX, RenewBody, Renewal, RenewalsBody,
    ResignBody, WAIT_MAX, parse,
};
use super::response::{
    Alive, Current, ElectionState, ElectionStates, Held, Leads, Ready, Resigned,
};
use super::route::parameter;
use super::watch::Watcher;
use crate::agent::{Agent, Candidacy, HeldLease, ObservedElection};
use crate::backend::{Claim, Consistency, Failure, Session};

type ApiResult = Result<Response, Problem>;

/// How long a stream waits for a lease if the client sets no limit: as long as the connection is
/// open.
const WAIT_OPEN: Duration = Duration::from_secs(365 * 24 * 3600);
const EVENT_STREAM: &str = "text/event-stream";

// === impl Api ===

impl Api {
    /// Carries out a call.
    pub(super) async fn call(&self, call: Call, parts: &Parts, body: Body) -> ApiResult {
        match call {
            Call::Renew(scope) => self.renew(scope, body).await,
            // Boxed, so that a renewal does not allocate the memory of the largest future.
            other => Box::pin(self.call_other(other, parts, body)).await,
        }
    }

    /// Carries out a call that is less frequent than a renewal.
    async fn call_other(&self, call: Call, parts: &Parts, body: Body) -> ApiResult {
        match call {
            Call::Renew(scope) => self.renew(scope, body).await,
            Call::RenewAll => self.renew_all(body).await,
            Call::Acquire(scope) if parts.uri.query().is_some() => {
                self.misuse.note_query();
                let result = self.acquire(scope, parts, body).await;
                result.map_err(|problem| problem.with_advice(QUERY_IS_IGNORED))
            }
            Call::Acquire(scope) => self.acquire(scope, parts, body).await,
            Call::Resign(scope) => self.resign(scope, body).await,
            Call::Check(election) => self.check(&election, body).await,
            Call::Read(election) => self.read(&election, parts).await,
            Call::Watch(election) => self.watch(election, parts).await,
            Call::IsLeader(election) => self.is_leader(&election).await,
            Call::Expiry => self.lease_expiry(parts).await,
            Call::ReportFailure => self.note_failure(body).await,
            Call::ReportRuns => self.note_runs(body).await,
            Call::List => self.list().await,
            Call::Name => self.name().await,
            Call::IsLeaderCompat => {
                let election = self.agent.default_election();
                let leads = self.agent.held_lease(&election).is_some();
                Ok(json(StatusCode::OK, compat::is_leader(leads)))
            }
            Call::Sse => self.sse(parts).await,
            Call::Health => self.health(),
            Call::Ready => self.ready(),
        }
    }

    async fn renew(&self, scope: Scope, body: Body) -> ApiResult {
        let bytes = body::read(body, BODY_BYTES_MAX).await?;
        let mut await_resign = None;
        let (election, session, token) = self.candidacy(scope, &bytes, |election| {
            let body: RenewBody = parse(&bytes)?;
            body.check(election)?;
            await_resign = body.await_resign;
            Ok((body.session.0, FencingToken(body.token)))
        })?;
        let claim = Claim {
            election: &election,
            session,
            token,
        };
        let result = if await_resign == Some(true) {
            self.agent.renew_awaiting_resignation(claim).await
        } else {
            self.agent.renew(claim).await
        };
        let held_lease = result.map_err(|failure| not_renewed(&self.agent, claim, &failure))?;
        if await_resign == Some(false) {
            self.agent.waive_resignation(&election, &held_lease);
        }
        Ok(lease_response(&election, &held_lease))
    }

    async fn renew_all(&self, body: Body) -> ApiResult {
        let bytes = body::read(body, RENEWALS_BYTES_MAX).await?;
        let body: RenewalsBody = parse(&bytes)?;
        body.check()?;
        // Concurrent renewals can share one entry of the Raft log.
        let claims = body.renewals.iter().map(Renewal::claim);
        let held_leases = join_all(claims.map(|claim| self.agent.renew(claim))).await;

        let now = Boottime::now();
        let mut results = Vec::with_capacity(held_leases.len());
        for (renewal, held_lease) in body.renewals.iter().zip(&held_leases) {
            let claim = renewal.claim();
            results.push(match held_lease {
                Ok(held_lease) => RenewalResult::Held(Held::new(claim.election, held_lease, now)),
                Err(failure) => RenewalResult::Problem(not_renewed(&self.agent, claim, failure)),
            });
        }
        Ok(ok(&RenewalResults { results }))
    }

    async fn acquire(&self, scope: Scope, parts: &Parts, body: Body) -> ApiResult {
        let election = self.election(scope);
        let bytes = body::read(body, BODY_BYTES_MAX).await?;
        let body: AcquireBody = parse(&bytes)?;
        let await_resign = body.await_resign;
        if await_resign == Some(true) {
            self.check_await_resign(&election, parts)?;
        }
        let ttl_min = self.agent.config().ttl_min;
        let (candidacy, wait) = body.candidacy(Arc::clone(&election), ttl_min)?;
        // An application that requests leadership was restarted, so the liveness check can pass again.
        self.agent.application_lives();
        if !wants_events(&parts.headers) {
            let held_lease = self.misuse.track_acquire(&self.agent, candidacy).await?;
            match await_resign {
                Some(true) => self.agent.await_resignation(&election, &held_lease)?,
                Some(false) => self.agent.waive_resignation(&election, &held_lease),
                None => {}
            }
            return Ok(lease_response(&election, &held_lease));
        }
        self.bind(candidacy, wait, parts).await
    }

    /// Refuses `await_resign` where the sidecar renews leases in place of the application.
    fn check_await_resign(&self, election: &Arc<str>, parts: &Parts) -> Result<(), Problem> {
        if self.config.is_automatic && self.agent.config().elections.contains(election) {
            return Err(Problem::invalid(format!(
                "this sidecar runs with --mode auto and takes the lease of {election} itself; for \
                 exec and await_resign, start it with --mode managed or use another election"
            )));
        }
        if wants_events(&parts.headers) {
            return Err(Problem::invalid(
                "await_resign needs an application that renews its lease; leave out the header \
                 Accept: text/event-stream",
            ));
        }
        Ok(())
    }

    /// Binds a lease to the connection. If the result is known at once, the response has its status.
    /// Otherwise the client gets an open stream.
    async fn bind(
        &self,
        mut candidacy: Candidacy,
        wait: Option<Duration>,
        parts: &Parts,
    ) -> ApiResult {
        let place = self.reserve_place()?;
        let election = Arc::clone(&candidacy.election);
        candidacy.wait = Duration::ZERO;
        candidacy.bound = true;
        let wait = wait.unwrap_or(WAIT_OPEN);
        let phase = match self
            .misuse
            .track_acquire(&self.agent, candidacy.clone())
            .await
        {
            Ok(held_lease) => Phase::Elected(held_lease),
            Err(failure) if failure.is_held_by_other() && !wait.is_zero() => {
                candidacy.wait = wait;
                let agent = Arc::clone(&self.agent);
                let misuse = Arc::clone(&self.misuse);
                Phase::Waiting(Box::pin(async move {
                    misuse.track_acquire(&agent, candidacy).await
                }))
            }
            Err(failure) => return Err(failure.into()),
        };
        let lease = ConnectionLease::new(&self.agent, election, phase, place);
        let source = Source::ConnectionLease(Box::new(lease));
        Ok(event_stream(source, parts))
    }

    async fn resign(&self, scope: Scope, body: Body) -> ApiResult {
        let bytes = body::read(body, BODY_BYTES_MAX).await?;
        let mut successor = None;
        let (election, session, token) = self.candidacy(scope, &bytes, |election| {
            let body: ResignBody = parse(&bytes)?;
            body.check(election)?;
            successor = body.successor.map(Arc::from);
            Ok((body.session.0, FencingToken(body.token)))
        })?;
        if bytes.is_empty() && self.misuse.is_contested(token) {
            return Err(Problem::contested());
        }
        let claim = Claim {
            election: &election,
            session,
            token,
        };
        match self.agent.resign(claim, successor).await {
            Ok(()) => Ok(ok(&Resigned { leader: false })),
            Err(Failure::Lost(leader)) => Err(Problem::not_holder(leader.as_ref())),
            Err(failure) => Err(failure.into()),
        }
    }

    async fn check(&self, election: &Arc<str>, body: Body) -> ApiResult {
        let bytes = body::read(body, BODY_BYTES_MAX).await?;
        let CheckBody { token } = parse(&bytes)?;
        match self.agent.check(election, FencingToken(token)).await? {
            (_, None) => Ok(ok(&Current { current: true })),
            (view, Some(highest)) => Err(Problem::stale(view.lease.as_ref(), highest)),
        }
    }

    async fn read(&self, election: &Arc<str>, parts: &Parts) -> ApiResult {
        let consistency = match parameter(parts.uri.query(), "consistency") {
            None | Some("local") => Consistency::Local,
            Some("linearizable") => Consistency::Linearizable,
            Some(_) => {
                return Err(Problem::bad_request(
                    "the parameter consistency must be local or linearizable",
                ));
            }
        };
        let view = self.agent.read(election, consistency).await?;
        let state = ElectionState::new(&self.agent, election, &view, consistency);
        Ok(ok(&state))
    }

    async fn watch(&self, election: Arc<str>, parts: &Parts) -> ApiResult {
        let query = parts.uri.query();
        let wait = number(parameter(query, "wait_ms"), "wait_ms")?.map(Duration::from_millis);
        if wait.is_some_and(|wait| wait > WAIT_MAX) {
            return Err(Problem::invalid(format!(
                "the parameter wait_ms must be at most {}",
                WAIT_MAX.as_millis()
            )));
        }
        // A reconnecting client names its last event in the header. The query has the version from which it
        // began.
        let header = parts.headers.get("last-event-id");
        let since = match header.map(|value| value.to_str()) {
            Some(Ok(text)) => number(Some(text), "Last-Event-ID")?,
            Some(Err(_)) => {
                return Err(Problem::bad_request(
                    "the header Last-Event-ID must be a whole number",
                ));
            }
            None => number(parameter(query, "since"), "since")?,
        };
        let place = self.reserve_place()?;
        let watcher = Watcher::new(&self.agent, Arc::clone(&election), since, place).await?;
        let Some(wait) = wait else {
            return Ok(event_stream(Source::Watch(watcher), parts));
        };
        let wait = if since.is_none() {
            Duration::ZERO
        } else {
            wait
        };
        let wait_guard = parts.extensions.get().map(Slot::mark_long_poll);
        let seen = watcher.poll(wait).await;
        drop(wait_guard);
        let state = ElectionState::new(&self.agent, &election, &seen.view, Consistency::Local);
        Ok(ok(&state))
    }

    async fn is_leader(&self, election: &Arc<str>) -> ApiResult {
        if let Some(held_lease) = self.agent.held_lease(election) {
            let leads = Leads::new(election, &held_lease, Boottime::now());
            return Ok(ok(&leads));
        }
        let seen = self.observe(election).await;
        Err(Problem::not_leader(seen.leader()))
    }

    async fn list(&self) -> ApiResult {
        let all = self.agent.backend().list().await?;
        let elections = all.iter().map(|(election, view)| {
            ElectionState::new(&self.agent, election, view, Consistency::Local)
        });
        let states = ElectionStates {
            elections: elections.collect(),
        };
        Ok(ok(&states))
    }

    async fn name(&self) -> ApiResult {
        // The original endpoint reports no errors, so the name is empty after one.
        let seen = self.observe(&self.agent.default_election()).await;
        Ok(ok(&Name::of(&seen)))
    }

    /// An election as this sidecar knows it. If the backend cannot be read, the election has no leader.
    async fn observe(&self, election: &Arc<str>) -> ObservedElection {
        let view = self.agent.read(election, Consistency::Local).await;
        ObservedElection::new(&self.agent, election, view.unwrap_or_default())
    }

    async fn sse(&self, parts: &Parts) -> ApiResult {
        let place = self.reserve_place()?;
        let seen = self.agent.watch(&self.agent.default_election()).await?;
        Ok(event_stream(Source::Names(Names::new(seen, place)), parts))
    }

    fn health(&self) -> ApiResult {
        (self.config.live)()
            .and_then(|()| self.agent.liveness())
            .map_err(|error| {
                Problem::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "not_live",
                    error.to_string(),
                )
            })?;
        Ok(ok(&Alive { live: true }))
    }

    fn ready(&self) -> ApiResult {
        let quorum = match self.agent.backend().ready() {
            Ok(()) => None,
            Err(reason) if self.config.ready_needs_quorum => {
                return Err(Failure::NoQuorum(reason.0).into());
            }
            // The sidecar still responds correctly, and the application may do other work than leading.
            Err(_) => Some(false),
        };
        let ready = Ready {
            ready: true,
            quorum,
        };
        Ok(ok(&ready))
    }

    fn election(&self, scope: Scope) -> Arc<str> {
        match scope {
            Scope::Named(election) => election,
            Scope::Plain => self.agent.default_election(),
        }
    }

    /// The candidacy that a body names. The calls without an election in their path may omit it, and
    /// mean the lease of this sidecar. `read` parses the body, and gets the name of the election.
    fn candidacy(
        &self,
        scope: Scope,
        bytes: &Bytes,
        read: impl FnOnce(&str) -> Result<(Session, FencingToken), Problem>,
    ) -> Result<(Arc<str>, Session, FencingToken), Problem> {
        let names_no_election = scope == Scope::Plain;
        let election = self.election(scope);
        if names_no_election && bytes.is_empty() {
            let (session, token) = match self.agent.held_lease(&election) {
                Some(HeldLease { lease, .. }) => (lease.session, lease.token),
                None => (self.agent.awaited_lease(&election)).ok_or_else(Problem::no_lease_here)?,
            };
            self.misuse.note_empty_body(&election, token);
            return Ok((election, session, token));
        }
        let (session, token) = read(&election)?;
        Ok((election, session, token))
    }
}

fn not_renewed(agent: &Agent, claim: Claim<'_>, failure: &Failure) -> Problem {
    if !failure.is_store_failure() {
        return failure.clone().into();
    }
    let token = agent.with_held_token(claim).token;
    let remaining = agent
        .held_lease(claim.election)
        .filter(|it| it.lease.token == token)
        .map_or(Duration::ZERO, |it| it.valid_for(Boottime::now()));
    Problem::not_renewed(failure, remaining)
}

fn lease_response(election: &str, held_lease: &HeldLease) -> Response {
    ok(&Held::new(election, held_lease, Boottime::now()))
}

fn event_stream(source: Source, parts: &Parts) -> Response {
    let busy = parts.extensions.get().map(Slot::busy);
    let headers = [
        (header::CONTENT_TYPE, EVENT_STREAM),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, source.into_body(busy)).into_response()
}

fn wants_events(headers: &HeaderMap) -> bool {
    let Some(Ok(accept)) = headers.get(header::ACCEPT).map(HeaderValue::to_str) else {
        return false;
    };
    accept
        .split(',')
        .filter_map(|kind| kind.split(';').next())
        .any(|kind| kind.trim().eq_ignore_ascii_case(EVENT_STREAM))
}

/// Parses a number that a client may have sent. `name` is its place in the request, for the error.
fn number(text: Option<&str>, name: &str) -> Result<Option<u64>, Problem> {
    let Some(text) = text else { return Ok(None) };
    // The parser of the standard library also accepts a plus sign.
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(number) if has_only_digits => Ok(Some(number)),
        _ => Err(Problem::bad_request(format!(
            "{name} must be a whole number"
        ))),
    }
}
