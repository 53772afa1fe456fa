//! Calls one leaf for one shard: sends the request, follows redirects on the same server, and checks whether the
//! answer can be merged.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, Method, Uri, header};
use reqwest::Url;
use serde_json::value::RawValue;

use super::Root;
use super::leaf_request::{CallId, Plan};
use crate::client::{CONNECTED_WITHIN, Peer};
use crate::config::MergeConfig;
use crate::gather::{Answer, Call};
use crate::json::{Pointer, is_something};
use crate::leaf::{self, Limits, Reply};
use crate::media::is_json_lines;
use crate::merge::builtin::Builtin;

/// Highest number of redirects that are followed for a call.
const REDIRECTS_MAX: usize = 3;

/// Makes the calls for one request.
pub(super) struct Caller<'a> {
    pub(super) root: &'a Root,
    pub(super) plan: &'a Plan<'a>,
    /// The headers that are the same in all calls.
    pub(super) shared_headers: HeaderMap,
    pub(super) limits: Limits<'a>,
    pub(super) is_idempotent: bool,
    /// No leaf is waited for after this time, in microseconds since the start of the process.
    pub(super) end_us: u64,
}

/// A call that has ended, with an answer or with an error.
pub(super) struct FinishedCall {
    pub(super) id: CallId,
    pub(super) peer: Arc<Peer>,
    pub(super) reply: Reply,
}

// === impl Caller ===

impl Caller<'_> {
    /// Calls a leaf and records the call as a trace span.
    pub(super) async fn call(&self, id: CallId, call: Call) -> FinishedCall {
        let peer = self.plan.site.leaves.peer(call.endpoint);
        let span = self.root.ids.draw();
        let begun = Instant::now();

        let reply = match self.plan.uri(&peer) {
            Ok(uri) => self.call_uri(&peer, uri, id, call.hedged, span).await,
            Err(error) => Reply::uncallable(error),
        };

        if self.plan.trace.is_sampled() {
            let took = begun.elapsed();
            self.root
                .export(|| self.plan.span(span, id, took, &peer, &reply));
        }
        FinishedCall { id, peer, reply }
    }

    /// Calls a leaf, follows its redirects, and checks its answer.
    async fn call_uri(
        &self,
        peer: &Peer,
        mut uri: Uri,
        id: CallId,
        is_hedge: bool,
        span: u64,
    ) -> Reply {
        let mut redirects = 0;
        let mut reply = loop {
            let reply = self.send(peer, &uri, id, is_hedge, span).await;
            match redirect_target(&reply, peer, &uri, &self.plan.method) {
                Some(next) if redirects < REDIRECTS_MAX => uri = next,
                _ => break reply,
            }
            redirects += 1;
        };
        self.check_mergeable(&mut reply);
        reply
    }

    async fn send(&self, peer: &Peer, uri: &Uri, id: CallId, is_hedge: bool, span: u64) -> Reply {
        let plan = self.plan;
        let time_left_us = self.end_us.saturating_sub(self.root.now_us());
        let make_request = || {
            let mut request = plan.leaf_request(&self.shared_headers, id.place);
            peer.aim(&mut request, uri);
            plan.add_call_headers(&mut request, id, is_hedge, time_left_us, span);
            request
        };

        // If the shard has no other replica to try, this leaf may use all the time that is left.
        let has_other_replica = plan.site.leaves.has_replicas(plan.shards[id.place]);
        let connect_within = match has_other_replica {
            true => CONNECTED_WITHIN,
            false => Duration::from_micros(time_left_us),
        };
        leaf::ask(
            peer,
            make_request,
            self.is_idempotent,
            connect_within,
            &self.limits,
        )
        .await
    }

    /// Turns a successful answer into a failed one if the merger of the route cannot use it. Also notices answers
    /// whose JSON says that something is missing.
    fn check_mergeable(&self, reply: &mut Reply) {
        let route = &self.plan.site.route;
        let Answer::Ok { partial } = &mut reply.answer else {
            return;
        };
        if reply.json && says_partial(&route.leaf.partial, &reply.body) {
            *partial = true;
        }
        if matches!(route.merge, MergeConfig::Builtin(Builtin::Concat))
            && is_json_lines(&reply.kind)
        {
            // A stream with a single line is valid JSON, but has to be joined with longer streams as text.
            reply.json = false;
        }
        if let MergeConfig::Builtin(builtin) = &route.merge
            && let Err(error) = builtin.check(&reply.body, reply.json)
        {
            reply.answer = Answer::Failed;
            reply.error = Some(error);
        }
    }
}

/// Whether an answer has a value such as `true` at one of the places that the route lists in `partial`.
fn says_partial(places: &[Pointer], body: &[u8]) -> bool {
    if places.is_empty() {
        return false;
    }
    let Ok(document) = serde_json::from_slice::<&RawValue>(body) else {
        return false;
    };
    let mut values = places.iter().filter_map(|place| place.of(document));
    values.any(is_something)
}

/// The URI to which a leaf redirects a call, if it is on the same server. The root must follow such redirects
/// itself: a client that followed one would get the answer of a single shard.
fn redirect_target(reply: &Reply, peer: &Peer, uri: &Uri, method: &Method) -> Option<Uri> {
    let Answer::Final(status) = reply.answer else {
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

    let location = reply.headers.get(header::LOCATION)?.to_str().ok()?;
    let scheme = if peer.target.tls { "https" } else { "http" };
    let path = uri.path_and_query()?;
    let called = Url::parse(&format!("{scheme}://{}{path}", peer.target.host())).ok()?;
    let target = called.join(location).ok()?;
    if called.origin() != target.origin() {
        return None;
    }
    peer.uri(target.path(), target.query().unwrap_or_default())
        .ok()
}
