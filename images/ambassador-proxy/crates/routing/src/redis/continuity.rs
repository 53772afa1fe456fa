//! Keeps `WAIT` and the scans from continuing on another server than the one that received the earlier requests.
//!
//! A direct connection never outlives its server, but a connection to the proxy does. An address does not identify a
//! server either: it may be a Kubernetes Service, and a restarted Redis hashes its keys differently.

use cache_pools::cursors::fingerprint;
use cache_protocol::resp::push_request;

use crate::client::Client;
use crate::connection::upstream::ReplyTarget;
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::sender;
use crate::pool::Pool;
use crate::state::continuity::RunId;
use crate::table::{ServerIndex, UpstreamIndex};

/// Notes the server before the first request of a client.
pub(crate) fn begin(client: &mut Client, pool: &Pool) {
    let generation = || pool.connections[ServerIndex::FIRST].generation.clone();
    client.continuity.first_generation = pool.has_one_server().then(generation);
}

/// Whether the pool has been in contact with its only server since the client's first request.
pub(super) fn is_unbroken(client: &Client, pool: &Pool) -> bool {
    client.continuity.first_generation.as_ref()
        == Some(&pool.connections[ServerIndex::FIRST].generation)
}

/// Notes a scan of one key. Returns whether the previous call for this key may have reached another server.
pub(super) fn note_key_scan(
    client: &mut Client,
    pool: &Pool,
    server: ServerIndex,
    key: &[u8],
) -> bool {
    let key = fingerprint(key);
    let generation = &pool.connections[server].generation;
    (client.continuity.key_scan)
        .replace((key, generation.clone()))
        .is_some_and(|(old_key, old_generation)| old_key == key && old_generation != *generation)
}

/// The run ID of the server on the client's shared connection. `None` if the request has to wait for it.
pub(super) fn run_id(
    client: &mut Client,
    upstreams: &mut Upstreams,
    server: ServerIndex,
) -> Result<Option<RunId>, Failure> {
    if let Some(failure) = client.continuity.failure.take() {
        return Err(failure);
    }
    let upstream = upstreams.shared_connection(sender(client, 0), server)?;
    let run_id = upstreams.connections[upstream].run_id;
    if run_id.is_none() {
        request_run_id(client, upstreams, upstream);
        client.flow.hold();
    }
    Ok(run_id)
}

pub(super) fn request_run_id(client: &Client, upstreams: &mut Upstreams, upstream: UpstreamIndex) {
    let target = ReplyTarget::RunId(client.id);
    upstreams.send_dedicated(upstream, sender(client, 0), [target], |out| {
        push_request(out, &[b"INFO", b"server"]);
    });
}

/// Notes that the run ID will not arrive.
pub(crate) fn take_failure(client: &mut Client, failure: Failure) {
    if client.flow.is_held() {
        client.continuity.failure = Some(failure);
        client.flow.release();
    }
}
