//! Loads the configuration file again and gives its pools to the running workers.

mod replacement;

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::anyhow;
use management::{Loaded, Reloaded};
use serde_json::json;
use tracing::{debug, warn};

use self::replacement::Obstacle;
use crate::config::args::Args;
use crate::config::{Origin, Pools, lint};
use crate::workers::{ReloadError, ServedPool, Workers};
use crate::{addresses, discovery, health_check};

/// Maximum number of servers for which a refused reload names a remedy.
const OBSTACLES_MAX: usize = 3;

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
    let pools = Origin::of(&loaded)?.read()?.pools;
    report_findings(&pools);
    let pools = discovery::prepare(pools, &workers.pools()).await;
    // Without this, requests to servers with new host names would fail until the names are looked up.
    let _resolved_names = addresses::resolve_new_names(&pools).await;
    let mut exempt_pools = Vec::new();
    let mut obstacles = HashMap::new();
    for old in workers.pools() {
        let name = old.conf.name.clone();
        let new = pools.iter().find(|new| new.configured.name == name);
        let Some(new) = new.filter(|new| old.source.moved_share(new) > moved_max) else {
            continue;
        };
        if is_empty(&old).await {
            exempt_pools.push(name);
            continue;
        }
        let assessment = replacement::assess(&old.source, new).await;
        if assessment.other_moved_share <= moved_max {
            exempt_pools.push(name);
        } else {
            obstacles.insert(name, assessment.obstacles);
        }
    }

    let reload =
        tokio::task::spawn_blocking(move || workers.reload(pools, moved_max, &exempt_pools));
    let report = reload
        .await?
        .map_err(|error| add_remedies(error, &obstacles))?;
    Ok(Reloaded {
        report: json!(report),
        ..Reloaded::default()
    })
}

/// Says what to do about a reload that would move too many keys. `obstacles` are listed by the name of their pool.
fn add_remedies(error: ReloadError, obstacles: &HashMap<String, Vec<Obstacle>>) -> anyhow::Error {
    let ReloadError::MovesTooMuch { pool, .. } = &error else {
        return error.into();
    };
    let mut parts = vec![error.to_string()];
    let obstacles = obstacles.get(pool).into_iter().flatten();
    parts.extend(obstacles.take(OBSTACLES_MAX).map(Obstacle::to_string));
    anyhow!(
        "{}; to apply the file anyway, run `ctl reload --force` or send POST /mgmt/v1/reload?force=true",
        parts.join("; ")
    )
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
