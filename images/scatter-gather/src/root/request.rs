//! Checks a client's request: its headers, its path, its body, and whether its route allows it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, Request, StatusCode, header};
use gathering::fields;
use gathering::merge::builtin::Builtin;
use gathering::policy::{Policy, Quorum};
use gathering::record::ClientRequest;
use gathering::shard::ShardNumber;

use super::error_response::{ErrorCode, ErrorResponse};
use super::leaf_request::Plan;
use super::upload::{Upload, reserve};
use super::{ServedRoute, request_body, split};
use crate::config::{MergeConfig, Route};
use crate::load_budget::LoadBudget;
use crate::memory_budget::{RequestMemory, Reservation};
use crate::trace::Context;

/// Request headers that leaves always get. The merge container gets those that do not describe the body.
const PASSED_HEADERS: [HeaderName; 12] = [
    header::ACCEPT,
    header::ACCEPT_LANGUAGE,
    header::AUTHORIZATION,
    HeaderName::from_static("baggage"),
    header::CONTENT_ENCODING,
    header::CONTENT_TYPE,
    header::COOKIE,
    header::FORWARDED,
    HeaderName::from_static("tracestate"),
    header::USER_AGENT,
    HeaderName::from_static("x-forwarded-for"),
    HeaderName::from_static("x-real-ip"),
];

/// Checks a request and reads its body.
///
/// # Errors
/// The request is not valid, its route does not allow it, or its body does not fit into the memory
/// budget.
pub(super) async fn check<'a>(
    served: &'a ServedRoute,
    request: Request<Body>,
    trace: &'a Context,
    budget: &LoadBudget,
    begun: Instant,
) -> Result<Plan<'a>, ErrorResponse> {
    let route = &served.route;
    let (head, body) = request.into_parts();
    let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());

    let timeout = fields::timeout(header("scatter-timeout-ms"), header("grpc-timeout"))?
        .unwrap_or(Duration::MAX)
        .min(route.timeout);
    if fields::has_path_traversal(head.uri.path()) {
        return Err(ErrorResponse::bad_request(
            "the path of the URL contains `..`, which is not allowed",
        ));
    }
    let shards = wanted_shards(route, header("scatter-only"))?;
    let policy = wanted_policy(route, header("scatter-policy"))?;
    let path = header("scatter-path");
    fields::path(path, ShardNumber(0), 1).map_err(|error| {
        ErrorResponse::new(
            StatusCode::LOOP_DETECTED,
            ErrorCode::Loop,
            error.to_string(),
        )
    })?;

    let (memory, body) = read_body(Upload::new(route, body), budget, begun, timeout).await?;
    let mut request = ClientRequest {
        id: header("x-request-id").map_or_else(|| trace.id(), str::to_owned),
        method: head.method.clone(),
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: passed_headers(route, &head.headers),
        body,
    };
    let body_bytes = request.body.len() as u64;
    let builtin = match &route.merge {
        MergeConfig::Builtin(builtin) => Some(builtin),
        _ => None,
    };
    let has_page_in_body = builtin.is_some_and(Builtin::has_page_in_body);
    let changes_body = route.split.is_some() || has_page_in_body;
    if changes_body && request.headers.contains_key(header::CONTENT_ENCODING) {
        // Only plain JSON can be changed, and the leaves get it like that.
        request.body = request_body::decompressed(served, &request, &memory).await?;
        request.headers.remove(header::CONTENT_ENCODING);
    }

    let mut copies = Reservation::new(&memory);
    if has_page_in_body {
        reserve(&mut copies, request.body.len()).await?;
    }
    let page = match builtin {
        Some(builtin) => builtin.paged(&request.query, &request.body)?,
        None => None,
    };
    let leaf_body = page
        .as_ref()
        .and_then(|page| page.body.as_ref())
        .unwrap_or(&request.body);
    let bodies = match &route.split {
        Some(pointer) => split::bodies(pointer, leaf_body, shards.len(), &mut copies).await?,
        None => vec![leaf_body.clone()],
    };

    let (page_merger, query, page_names) = match page {
        Some(page) => (Some(page.merger), page.query, page.names),
        None => (None, request.query.clone(), Vec::new()),
    };
    request_body::check_parameters(served, &request, &memory, &page_names).await?;
    Ok(Plan {
        served,
        trace,
        begun,
        timeout,
        shards,
        policy,
        body_bytes,
        bodies,
        path: path.map(str::to_owned),
        page_merger,
        query,
        page_names,
        request,
        memory,
        _copies: copies,
    })
}

/// The shards that a client wants, by the value of its header `Scatter-Only`.
fn wanted_shards(route: &Route, only: Option<&str>) -> Result<Vec<ShardNumber>, ErrorResponse> {
    let Some(only) = only else {
        return Ok(ShardNumber::all(route.shards).collect());
    };
    let shards = fields::only(only, route.shards)?;
    let mut required = route.policy.required.iter();
    if let Some(missing) = required.find(|shard| !shards.contains(shard)) {
        return Err(ErrorResponse::bad_request(format!(
            "invalid header Scatter-Only: shard {missing} is missing, and this route requires it"
        )));
    }
    Ok(shards)
}

/// The policy for a request. A client may relax the policy of the route with the header `Scatter-Policy`, if the
/// route allows that.
fn wanted_policy(route: &Route, wanted: Option<&str>) -> Result<Policy, ErrorResponse> {
    let mut policy = route.policy.clone();
    let Some(wanted) = wanted else {
        return Ok(policy);
    };
    let min = fields::min_fraction(wanted)?;
    match route.relax {
        Some(relax) if min >= relax => {
            policy.needs = Quorum::Min(min, 1.0);
            Ok(policy)
        }
        Some(relax) => Err(ErrorResponse::bad_request(format!(
            "invalid header Scatter-Policy: this route accepts min={relax} or more"
        ))),
        None => Err(ErrorResponse::bad_request(
            "this route does not accept the header Scatter-Policy, because its configuration has no \
             `relax`",
        )),
    }
}

/// The request headers that leaves and the merge container get: some from every client, and those that the route
/// lists in `headers`.
fn passed_headers(route: &Route, client_headers: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for name in PASSED_HEADERS.iter().chain(&route.leaf.headers) {
        // A route may list a header that is passed anyway. Twice `Content-Encoding: gzip` would mean two layers.
        if headers.contains_key(name) {
            continue;
        }
        for value in client_headers.get_all(name) {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Admits a request to the memory budget, and reads its body.
async fn read_body(
    mut upload: Upload,
    budget: &LoadBudget,
    begun: Instant,
    timeout: Duration,
) -> Result<(Arc<RequestMemory>, Bytes), ErrorResponse> {
    let error = match budget.admit((begun + timeout).into()) {
        Ok(memory) => match upload.read(&memory, timeout).await {
            Ok(body) => return Ok((memory, body)),
            Err(error) => error,
        },
        Err(overloaded) => overloaded.into(),
    };
    if error.code == ErrorCode::Busy {
        upload
            .discard(timeout.saturating_sub(begun.elapsed()))
            .await;
    }
    Err(error)
}
