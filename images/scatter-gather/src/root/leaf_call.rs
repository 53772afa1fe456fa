//! Calls one leaf for one shard: sends the request, follows redirects on the same server, and checks whether the
//! response can be merged.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, Method, Uri, header};
use gathering::balance::EndpointId;
use gathering::gather::{Call, CallId, Outcome};
use gathering::media::is_json_lines;
use gathering::merge::builtin::Builtin;
use reqwest::Url;
use timestamps::MonotonicUs;

use super::Root;
use super::leaf_request::{Attempt, Plan};
use crate::client::{CONNECT_TIMEOUT, ConnectLimits, Peer};
use crate::config::MergeConfig;
use crate::leaf::{self, Limits, Reply};
use crate::leaves::short_timeout;

/// Ends the error about a shard that says that its response is incomplete.
pub(super) const ACCEPT_PARTIAL: &str =
    "to accept partial results, set the route's `policy` to {min: 1}";

/// Highest number of redirects that are followed for a call.
const REDIRECTS_MAX: usize = 3;

/// Makes the calls for one request.
pub(super) struct Caller<'a> {
    pub(super) root: &'a Root,
    pub(super) plan: &'a Plan<'a>,
    /// The headers that are the same in all calls.
    pub(super) shared_headers: HeaderMap,
    pub(super) limits: Limits<'a>,
    /// No leaf is waited for after this time.
    pub(super) end: MonotonicUs,
}

/// How long a call waits for a new connection.
struct ConnectTimeout {
    begun: Instant,
    length: Duration,
    /// Whether the time is short, so that another leaf can be called afterwards.
    is_short: bool,
}

// === impl Caller ===

impl Caller<'_> {
    /// Calls a leaf and records the call as a trace span. `tried` are the endpoints of all calls for the shard so far.
    pub(super) async fn call(
        &self,
        id: CallId,
        call: Call,
        tried: Vec<EndpointId>,
    ) -> (CallId, Reply) {
        let attempt = Attempt {
            peer: self.plan.served.leaves.peer(call.endpoint),
            id,
            is_hedge: call.hedged,
            span: self.root.ids.span(),
            tried,
        };
        let is_traced = self.root.exporter.is_some() && self.plan.trace.is_sampled();
        let traced_since = is_traced.then(Instant::now);

        let mut reply = match self.plan.uri(&attempt.peer) {
            Ok(uri) => self.call_uri(&attempt, uri).await,
            Err(error) => Reply::uncallable(error.to_string()),
        };
        reply.record.endpoint = Some(attempt.peer.address);

        if let Some(begun) = traced_since {
            let took = begun.elapsed();
            self.root.export(|| self.plan.span(&attempt, took, &reply));
        }
        (id, reply)
    }

    /// Calls a leaf, follows its redirects, and checks its response.
    async fn call_uri(&self, attempt: &Attempt, mut uri: Uri) -> Reply {
        let mut redirects = 0;
        let mut reply = loop {
            let reply = self.send_or_look_up(attempt, &uri).await;
            match redirect_target(&reply, &attempt.peer, &uri, &self.plan.method()) {
                Some(next)
                    if redirects < REDIRECTS_MAX && self.plan.may_follow(&attempt.peer, &next) =>
                {
                    uri = next
                }
                _ => break reply,
            }
            redirects += 1;
        };
        self.check_complete(&mut reply);
        self.check_mergeable(&mut reply);
        reply
    }

    /// Sends a request. After a failure, gives the shard the chance to get new addresses before the failure is
    /// reported.
    async fn send_or_look_up(&self, attempt: &Attempt, uri: &Uri) -> Reply {
        let leaves = &self.plan.served.leaves;
        let shard = self.plan.shards[attempt.id.index];
        let mut is_first_try = true;
        loop {
            // Most calls find an open connection, so the timeout is chosen only when it is needed.
            let timeout = OnceLock::new();
            let choose_timeout = || self.connect_timeout(attempt, is_first_try);
            let connect_within =
                || ConnectLimits::new(timeout.get_or_init(choose_timeout).length, self.time_left());
            let reply = self.send(attempt, uri, connect_within).await;
            if !reply.outcome.is_failure() {
                return reply;
            }
            let was_too_short =
                |it: &ConnectTimeout| it.is_short && it.begun.elapsed() >= it.length;
            let has_timed_out =
                reply.outcome == Outcome::NotSent && timeout.get().is_some_and(was_too_short);

            let looking_up = leaves.look_up_after_failure(shard, &attempt.tried, self.time_left());
            // Boxed, because it is large and seldom needed.
            Box::pin(looking_up).await;
            // Without another address, the same leaf gets a second attempt with the full timeout.
            let is_repeated = has_timed_out && !leaves.has_other(shard, &attempt.tried);
            if !is_repeated {
                return reply;
            }
            is_first_try = false;
        }
    }

    fn connect_timeout(&self, attempt: &Attempt, is_first_try: bool) -> ConnectTimeout {
        let leaves = &self.plan.served.leaves;
        let shard = self.plan.shards[attempt.id.index];
        // The address of a pod that was removed often does not even refuse connections.
        let is_short = is_first_try && leaves.may_have_other(shard, &attempt.tried);
        let length = if is_short {
            short_timeout(self.time_left())
        } else if leaves.has_replicas(shard) {
            CONNECT_TIMEOUT
        } else {
            self.time_left()
        };
        ConnectTimeout {
            begun: Instant::now(),
            length,
            is_short,
        }
    }

    /// Sends the request once. This is not an `async fn`, which would store its arguments once more in each open call.
    fn send(
        &self,
        attempt: &Attempt,
        uri: &Uri,
        connect_within: impl FnOnce() -> ConnectLimits,
    ) -> impl Future<Output = Reply> {
        let plan = self.plan;
        let time_left = self.time_left();
        leaf::call(
            &attempt.peer,
            move || plan.leaf_request(&self.shared_headers, attempt, uri, time_left),
            plan.repetition(),
            connect_within,
            &self.limits,
        )
    }

    fn time_left(&self) -> Duration {
        self.end.since(self.root.now())
    }

    /// Notices a response that its leaf marks as partial. If all data is required, the call has then failed.
    fn check_complete(&self, reply: &mut Reply) {
        if !matches!(reply.outcome, Outcome::Ok { .. }) {
            return;
        }
        let record = &mut reply.record;
        let mut mark = reply.partial_mark.map(str::to_owned);
        if mark.is_none() && record.json {
            let marks = &self.plan.served.route.leaf.partial;
            mark = marks.find(&record.body).map(|pointer| pointer.to_string());
        }
        let Some(mark) = mark else {
            return;
        };

        if self.plan.needs_all_data() {
            reply.outcome = Outcome::Failed;
            record.error = Some(format!(
                "the leaf marks its response as incomplete with {mark}; {ACCEPT_PARTIAL}"
            ));
        } else {
            reply.outcome = Outcome::Ok { partial: true };
        }
    }

    /// Turns a successful response into a failed one if the merger of the route cannot use it.
    fn check_mergeable(&self, reply: &mut Reply) {
        let route = &self.plan.served.route;
        let record = &mut reply.record;
        if !matches!(reply.outcome, Outcome::Ok { .. }) {
            return;
        }
        if matches!(route.merge, MergeConfig::Builtin(Builtin::Concat(_)))
            && is_json_lines(&record.kind)
        {
            // A stream with a single line is valid JSON, but has to be joined with longer streams as text.
            record.json = false;
        }
        if let MergeConfig::Builtin(builtin) = &route.merge
            && let Err(error) = builtin.check(record)
        {
            reply.outcome = Outcome::Failed;
            record.error = Some(error.to_string());
        }
    }
}

/// The URI to which a leaf redirects a call, if it is on the same server. The root must follow such redirects
/// itself: a client that followed one would get the response of a single shard.
fn redirect_target(reply: &Reply, peer: &Peer, uri: &Uri, method: &Method) -> Option<Uri> {
    let Outcome::NonRetryable(status) = reply.outcome else {
        return None;
    };
    let keeps_method = match status {
        // After these, clients repeat a request with GET (RFC 9110, 15.4).
        301..=303 => *method == Method::GET,
        307 | 308 => true,
        _ => false,
    };
    if !keeps_method {
        return None;
    }

    let location = reply.record.headers.get(header::LOCATION)?.to_str().ok()?;
    let scheme = peer.target.scheme();
    let path = uri.path_and_query()?;
    let called = Url::parse(&format!("{scheme}://{}{path}", peer.target.host())).ok()?;
    let target = called.join(location).ok()?;
    if called.origin() != target.origin() {
        return None;
    }
    peer.uri(target.path(), target.query().unwrap_or_default())
        .ok()
}
