//! Loads the configuration file again and gives its pools to the running workers.

mod replacement;

use std::path::Path;
use std::sync::Arc;

use management::{Loaded, Reloaded};
use serde_json::json;
use tracing::{debug, warn};

use crate::config::args::Args;
use crate::config::{Config, Pools, lint};
use crate::workers::{ServedPool, Workers};
use crate::{addresses, discovery, health_check};

/// Reads the configuration file, and serves its pools instead of the present ones.
///
/// # Errors
/// The file is not valid, a pool would move a larger share of its keys than `moved_max`, or the address of a new pool
/// cannot be bound. The present pools are then still served.
pub(crate) async fn reload(
    workers: Arc<Workers>,
    loaded: Loaded<Args>,
    moved_max: f64,
) -> anyhow::Result<Reloaded> {
    let path = loaded.shared.config.as_deref().unwrap_or(Path::new(""));
    let pools = Config::load(path)?.pools;
    report_findings(&pools);
    let pools = discovery::prepare(pools, &workers.pools()).await;
    // Without this, requests to servers with new host names would fail until the names are looked up.
    let _resolved_names = addresses::resolve_new_names(&pools).await;
    let mut exempt_pools = Vec::new();
    for old in workers.pools() {
        let new = pools
            .iter()
            .find(|new| new.configured.name == old.conf.name);
        if let Some(new) = new
            && old.source.moved_share(new) > moved_max
            && (is_empty(&old).await
                || replacement::other_moved_share(&old.source, new).await <= moved_max)
        {
            exempt_pools.push(old.conf.name.clone());
        }
    }
    let reload =
        tokio::task::spawn_blocking(move || workers.reload(pools, moved_max, &exempt_pools));
    let report = reload.await??;
    Ok(Reloaded {
        report: json!(report),
        ..Reloaded::default()
    })
}

/// Whether a pool has no keys to move, because none of its servers has ever replied.
async fn is_empty(pool: &ServedPool) -> bool {
    !health_check::has_replied(pool) && !health_check::replies_now(pool).await
}

/// Logs the settings that may not do what the user wants.
pub(crate) fn report_findings(pools: &Pools) {
    for lint::Finding {
        pool,
        line,
        severity,
        message: finding,
    } in pools.0.iter().flat_map(lint::lint)
    {
        match severity {
            lint::Severity::Warning => {
                warn!(pool, line, finding, "a setting may not do what you want");
            }
            lint::Severity::Note => {
                debug!(pool, line, finding, "a setting may not do what you want");
            }
        }
    }
}
