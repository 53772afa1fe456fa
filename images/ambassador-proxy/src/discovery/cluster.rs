//! Queries the nodes of a Redis Cluster for its primaries, one after the other, until one has a sound view.

use std::time::Duration;

use routing::config::Address;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::view::View;
use super::{log_result, target};
use crate::access::ServerError;
use crate::session::Target;
use crate::source::PoolSource;
use crate::topology::Topology;

/// If a node has not responded after this time, the next one is queried too.
const NEXT_NODE_AFTER: Duration = Duration::from_millis(150);

/// Queries the known nodes, and then those in the configuration file, because all nodes may have new addresses.
///
/// If no node has a sound view, for example during a failover, the best one counts.
pub(super) async fn find(
    source: &PoolSource,
    known: Option<&Topology>,
) -> Result<Topology, ServerError> {
    let mut nodes = known.map_or_default(|known| known.nodes.clone());
    for server in &source.configured.servers {
        if !nodes.contains(&server.address) {
            nodes.push(server.address.clone());
        }
    }
    let mut nodes = nodes.into_iter();

    let mut tasks = JoinSet::new();
    let mut best: Option<View> = None;
    let mut last_error = ServerError::unusable("the pool has no nodes");
    loop {
        if let Some(address) = nodes.next() {
            tasks.spawn(query_and_log(source.clone(), address, known.cloned()));
        }
        let has_queried_all = nodes.len() == 0;
        match timeout(NEXT_NODE_AFTER, tasks.join_next()).await {
            Ok(Some(Ok(Ok(view)))) if view.is_sound(known) => return Ok(view.topology),
            Ok(Some(Ok(Ok(view)))) => {
                if best.as_ref().is_none_or(|best| view.rank() > best.rank()) {
                    best = Some(view);
                }
            }
            Ok(Some(Ok(Err(error)))) => last_error = error,
            Ok(_) => break,
            Err(_) if has_queried_all && best.is_some() => break,
            Err(_) => {}
        }
    }
    let best = best.ok_or(last_error)?;
    match known {
        Some(known) if best.is_older_than(known) => Ok(known.clone()),
        _ => Ok(best.topology),
    }
}

async fn query_and_log(
    source: PoolSource,
    address: Address,
    known: Option<Topology>,
) -> Result<View, ServerError> {
    let seeds = &source.configured.servers;
    let is_configured = seeds.iter().any(|it| it.address == address);
    let result = match query(target(&source, &address)).await {
        // In Kubernetes, the address of a terminated node may be given to any other pod.
        Ok(view) if !is_configured && view.is_of_another_cluster(known.as_ref()) => {
            Err(ServerError::unusable("the node belongs to another cluster"))
        }
        result => result,
    };
    log_result(&source, &source.discoveries[0], &address, result).await
}

async fn query(target: Target<'_>) -> Result<View, ServerError> {
    let mut session = target.open_and_log_in().await?;
    let commands: [&[&str]; 3] = [
        &["CLUSTER", "INFO"],
        &["CLUSTER", "NODES"],
        &["CLUSTER", "SLOTS"],
    ];
    let [info, nodes, slots] = session.query(commands).await?;
    View::read(target.address, &info, nodes.text(), &slots.checked()?)
}
