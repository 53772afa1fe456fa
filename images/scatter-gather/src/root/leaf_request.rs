//! Builds the requests to the leaves from the client's request.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use gathering::balance::EndpointId;
use gathering::fields::has_path_traversal;
use gathering::gather::{CallId, Outcome, Repetition};
use gathering::merge::builtin::Builtin;
use gathering::policy::{Policy, Quorum};
use gathering::query;
use gathering::record::ClientRequest;
use gathering::shard::ShardNumber;
use management::outcomes::Setback;

use super::ServedRoute;
use super::shard_headers::path_header;
use crate::client::Peer;
use crate::config::{MergeConfig, Protocol, Target};
use crate::leaf::Reply;
use crate::memory_budget::{RequestMemory, Reservation};
use crate::trace::{Attribute, Context, STATUS_CODE, Span, SpanId};

// These headers are the same in all calls for a request.
const REQUEST_ID: HeaderName = HeaderName::from_static("scatter-request-id");
const SHARDS: HeaderName = HeaderName::from_static("scatter-shards");
// These headers differ from call to call.
const SHARD: HeaderName = HeaderName::from_static("scatter-shard");
const ATTEMPT: HeaderName = HeaderName::from_static("scatter-attempt");
const TIMEOUT: HeaderName = HeaderName::from_static("scatter-timeout-ms");
const PATH: HeaderName = HeaderName::from_static("scatter-path");
const TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");
const HEDGED: HeaderName = HeaderName::from_static("scatter-hedged");

/// A valid request, with the client's overrides applied to the settings of the route. It has everything that is needed
/// to call the leaves.
pub(super) struct Plan<'a> {
    pub(super) served: &'a ServedRoute,
    pub(super) request: ClientRequest,
    /// Length of the body as the client has sent it.
    pub(super) body_bytes: u64,
    /// Replaces the merger of the route if the client requests a page of the result.
    pub(super) page_merger: Option<Builtin>,
    /// The client's query for the leaves. The query of a leaf's own URL comes before it.
    pub(super) query: String,
    /// Names of the parameters with which clients choose a page. Empty if the route has no `page`.
    pub(super) page_names: Vec<String>,
    /// Numbers of the shards that are called.
    pub(super) shards: Vec<ShardNumber>,
    pub(super) policy: Policy,
    /// One body for each shard, or a single body for all shards.
    pub(super) bodies: Vec<Bytes>,
    /// The header `Scatter-Path` of the client's request, which lists the roots that the request came through.
    pub(super) path: Option<String>,
    pub(super) trace: &'a Context,
    /// Counts the memory of this request.
    pub(super) memory: Arc<RequestMemory>,
    /// The memory of those `bodies` that differ from the client's body.
    pub(super) _copies: Reservation,
    pub(super) begun: Instant,
    pub(super) timeout: Duration,
}

/// A call that is being made.
pub(super) struct Attempt {
    pub(super) peer: Arc<Peer>,
    pub(super) id: CallId,
    pub(super) is_hedge: bool,
    pub(super) span: SpanId,
    /// The endpoints of this call and of the earlier calls for its shard.
    pub(super) tried: Vec<EndpointId>,
}

// === impl Plan ===

impl Plan<'_> {
    /// The built-in merger for this request, if the route has one.
    pub(super) fn builtin(&self) -> Option<&Builtin> {
        match &self.served.route.merge {
            MergeConfig::Builtin(merger) => self.page_merger.as_ref().or(Some(merger)),
            _ => None,
        }
    }

    /// Whether a shard fails if it says that its response is incomplete.
    pub(super) fn needs_all_data(&self) -> bool {
        self.policy.needs == Quorum::All
    }

    /// Whether the first responses suffice, as in a lookup of a key that one shard has.
    pub(super) fn is_lookup(&self) -> bool {
        matches!(self.policy.needs, Quorum::First(_))
            || matches!(self.builtin(), Some(Builtin::First))
    }

    /// Whether a leaf's status rejects a key from `header-files`. If the leaf also gets the client's own
    /// `Authorization`, the status may concern that header instead.
    pub(super) fn rejects_own_key(&self, status: u16) -> bool {
        let Some(fixed) = self.served.route.leaf.fixed_headers.first() else {
            return false;
        };
        let has_key_of_client = self.request.headers.contains_key(header::AUTHORIZATION)
            && !fixed.contains_key(header::AUTHORIZATION);
        matches!(status, 401 | 403) && !has_key_of_client
    }

    /// How serious a timeout of this request is. A client may have allowed less time than healthy leaves need.
    pub(super) fn timeout_setback(&self) -> Setback {
        if self.timeout < self.served.route.timeout {
            Setback::Minor
        } else {
            Setback::Failed
        }
    }

    /// The time at which the request's timeout is over.
    pub(super) fn end(&self) -> Instant {
        self.begun + self.timeout
    }

    /// The method of the requests to the leaves. The headers of the merged response depend on the bodies of the leaves,
    /// so HEAD needs them too.
    pub(super) fn method(&self) -> Method {
        match self.request.method {
            Method::HEAD => Method::GET,
            _ => self.request.method.clone(),
        }
    }

    /// Whether a call may be repeated although a leaf may have carried it out already.
    pub(super) fn repetition(&self) -> Repetition {
        const METHODS: [Method; 5] = [
            Method::GET,
            Method::HEAD,
            Method::OPTIONS,
            Method::PUT,
            Method::DELETE,
        ];
        if self.served.route.idempotent || METHODS.contains(&self.request.method) {
            Repetition::Safe
        } else {
            Repetition::Unsafe
        }
    }

    /// The headers that are the same in all calls.
    pub(super) fn shared_headers(&self) -> HeaderMap {
        let mut headers = self.request.headers.clone();
        headers.remove(header::CONTENT_LENGTH);
        if headers.contains_key(header::ACCEPT_ENCODING) {
            // The root reads the responses itself, so the encodings that the client accepts do not matter.
            headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        if let Ok(id) = HeaderValue::try_from(&self.request.id) {
            headers.insert(REQUEST_ID, id);
        }
        headers.insert(SHARDS, self.served.route.shards.into());

        // Each call clones this map and then sets these headers. With values in it, the clone has room for them
        // and does not need to grow. First calls keep the attempt 0.
        for name in [SHARD, ATTEMPT, TIMEOUT, PATH] {
            headers.insert(name, HeaderValue::from_static("0"));
        }
        if self.served.route.leaf.protocol == Protocol::Http1 {
            headers.insert(header::HOST, HeaderValue::from_static(""));
        }
        headers
    }

    /// The URI of a call: the URL of the leaf, extended by the client's path below the route and by the client's
    /// query.
    pub(super) fn uri(&self, peer: &Peer) -> anyhow::Result<Uri> {
        let target = &peer.target;
        let path_below_route = self
            .served
            .route
            .below(&self.request.path)
            .unwrap_or_default();
        let path = match target.path.as_str() {
            "" => Cow::Borrowed(self.request.path.as_str()),
            path if path_below_route.is_empty() => Cow::Borrowed(path),
            path => format!("{}/{path_below_route}", path.trim_end_matches('/')).into(),
        };

        let leaf_query = self.leaf_query(target);
        let query = if target.reserved.is_empty() {
            query::joined([&*leaf_query, &self.query])
        } else {
            let allowed = query::without(&self.query, &target.reserved);
            query::joined([&*leaf_query, &allowed])
        };
        peer.uri(&path, &query)
    }

    /// Whether a redirect on the leaf's server may be followed. If the client has chosen a part of the path, the
    /// redirect must stay below the path of the leaf's URL.
    pub(super) fn may_follow(&self, peer: &Peer, redirect: &Uri) -> bool {
        let chosen = self.served.route.below(&self.request.path);
        if chosen.unwrap_or_default().is_empty() {
            return true;
        }
        let path = redirect.path();
        let rest = path.strip_prefix(peer.target.path.trim_end_matches('/'));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            && !has_path_traversal(path)
    }

    /// The query of a leaf's own URL, without the parameters that the client's page replaces.
    fn leaf_query<'t>(&self, target: &'t Target) -> Cow<'t, str> {
        if self.page_names.is_empty() || target.query.is_empty() {
            return Cow::Borrowed(&target.query);
        }
        let is_kept = |pair: &&str| {
            let name = query::name(pair);
            !query::is_among(&name, &self.page_names) || target.reserved.contains(&name)
        };
        Cow::Owned(query::joined(target.query.split('&').filter(is_kept)))
    }

    /// The request for a call. It has the headers that differ between calls, such as the shard and the remaining
    /// timeout, in addition to `shared_headers`.
    pub(super) fn leaf_request(
        &self,
        shared_headers: &HeaderMap,
        attempt: &Attempt,
        uri: &Uri,
        time_left: Duration,
    ) -> Request<Body> {
        let call = attempt.id;
        let body = self.bodies.get(call.index).or_else(|| self.bodies.first());
        let body = body.filter(|body| !body.is_empty()).cloned();
        let mut request = Request::new(body.map_or_else(Body::empty, Body::from));
        *request.method_mut() = self.method();
        request.headers_mut().clone_from(shared_headers);
        attempt.peer.set_destination(&mut request, uri);

        let shard = self.shards[call.index];
        let headers = request.headers_mut();
        let shard_headers = &self.served.shard_headers[shard.0];
        headers.insert(SHARD, shard_headers.shard.clone());
        if call.attempt > 0 {
            headers.insert(ATTEMPT, call.attempt.into());
        }
        headers.insert(TIMEOUT, (time_left.as_millis() as u64).into());
        if let Some(parent) = self.trace.header(attempt.span) {
            headers.insert(TRACE_PARENT, parent);
        }
        if attempt.is_hedge {
            headers.insert(HEDGED, HeaderValue::from_static("?1"));
        }
        let path = match self.path.as_deref() {
            None => shard_headers.path.clone(),
            received => path_header(received, shard, self.served.route.shards),
        };
        headers.insert(PATH, path);
        for (name, value) in self
            .served
            .route
            .leaf
            .fixed_headers
            .get(shard.0)
            .into_iter()
            .flatten()
        {
            headers.insert(name, value.clone());
        }
        request
    }

    /// The trace span of a call that has just ended.
    pub(super) fn span(&self, attempt: &Attempt, took: Duration, reply: &Reply) -> Span {
        let Attempt { id, peer, span, .. } = attempt;
        let shard = self.shards[id.index];
        let mut attributes = vec![
            ("scatter.shard", Attribute::Number(shard.0 as u64)),
            ("scatter.attempt", Attribute::Number(id.attempt as u64)),
            ("server.address", Attribute::Text(peer.address.to_string())),
        ];
        if let Some(status) = reply.record.http {
            attributes.push((STATUS_CODE, Attribute::Number(status.into())));
        }
        let has_failed = !matches!(reply.outcome, Outcome::Ok { .. });
        let name = format!("shard {shard}");
        self.trace.call(*span, &name, took, attributes, has_failed)
    }
}
