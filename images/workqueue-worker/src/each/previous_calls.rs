//! Examines the items that earlier calls of `run --each` have left in the queue.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use queue::name::{decoded, hash};
use queue::{IDS_MAX, Item, ItemId, State, ask};
use timestamps::WallMs;

use super::{Each, Planned};
use crate::inputs::fingerprint::Fingerprint;
use crate::rerun::cancel_others;
use crate::rerun::obsolete::{Examined, Obsolete};
use crate::rerun::requests::{for_each, select, small_pages};
use crate::server::broker::Broker;
use crate::side_files;

/// Cancels the unfinished items of inputs that are gone, have changed, or were for another command.
pub(crate) async fn forget_others(planned: &[Planned], broker: &Broker) -> Result<()> {
    let wanted: HashSet<&ItemId> = planned.iter().map(|it| &it.id).collect();
    cancel_others(broker, |item| wanted.contains(&item.id)).await
}

/// Gives new ids to the files that have the name, size and time of a known file, but other content.
pub(crate) fn compare_with_known(
    each: &Each,
    planned: &mut [Planned],
    broker: &Broker,
) -> Result<()> {
    if each.rows.is_some() {
        return Ok(());
    }
    let mut unsettled: Vec<_> = planned.iter_mut().filter(|it| !it.is_settled).collect();
    for files in unsettled.chunks_mut(IDS_MAX) {
        let ids = files.iter().map(|file| file.id.clone()).collect();
        let known: BTreeMap<ItemId, String> = broker
            .ask_blocking(ask::Known(ids))?
            .submitted
            .into_iter()
            .map(|it| (it.id, it.fingerprint))
            .collect();
        for file in files {
            if let Some(fingerprint) = known.get(&file.id).and_then(|it| Fingerprint::parse(it)) {
                each.distinguish(file, fingerprint);
            }
        }
    }
    Ok(())
}

/// Since when all calls have had this command line. Users run several commands into one directory, and the outputs of
/// another command are not obsolete.
///
/// This is the queue's time, like that in the records of outputs. The queue stores it, so it never goes back.
pub(crate) fn command_since(each: &Each, state: &Path, broker: &Broker) -> Result<WallMs> {
    let path = state.join(side_files::COMMAND_SINCE);
    let prefix = format!("{:016x} ", hash(&each.command_in_ids));
    let text = fs::read_to_string(&path).unwrap_or_default();
    if let Some(Ok(since_ms)) = text.strip_prefix(&prefix).map(str::parse) {
        return Ok(WallMs::new(since_ms));
    }
    let now = broker.opened_at();
    fs::write(&path, format!("{prefix}{}", now.ticks()))
        .with_context(|| format!("writing {} failed", path.display()))?;
    Ok(now)
}

/// The number of cancelled items that belong to other inputs or versions. This call may overwrite their outputs.
pub(crate) async fn count_cancelled_others(planned: &[Planned], broker: &Broker) -> Result<u64> {
    // A file that is still being written gets another id.
    let wanted: HashSet<&ItemId> = planned
        .iter()
        .filter(|it| it.at_rest)
        .map(|it| &it.id)
        .collect();
    let mut count = 0;
    let visit = |item: Item| {
        count += u64::from(!wanted.contains(&item.id));
        Ok(())
    };
    for_each(broker, small_pages(State::Cancelled), visit).await?;
    Ok(count)
}

/// Whether the previous call was killed: it has left leases, which may have expired since the queue was opened.
pub(crate) async fn was_killed(each: &Each, broker: &Broker, opened_at: WallMs) -> Result<bool> {
    let has_just_died = |item: &Item| each.keeps_crashing(item) && item.changed_at >= opened_at;
    let leased = select(broker, small_pages(State::Leased), |_| true).await?;
    let dead = select(broker, small_pages(State::Dead), has_just_died).await?;
    Ok(!leased.is_empty() || !dead.is_empty())
}

/// Names the items that were dead-lettered because the process was killed while they ran.
pub(crate) async fn name_crashing_items(each: &Each, broker: &Broker) -> Result<()> {
    let name = |item: Item| {
        if each.keeps_crashing(&item) && !each.has_run(&item) {
            each.display.message(&format!(
                "{} failed: the run was killed {} times during this item, perhaps at the memory limit; \
                 raise the limit or lower --jobs, and repeat the call",
                String::from_utf8_lossy(&decoded(item.input_name())),
                item.crashes
            ));
        }
        Ok(())
    };
    for_each(broker, small_pages(State::Dead), name).await
}

/// The obsolete outputs that this command line has written since it is in use.
pub(crate) async fn obsolete_outputs(
    each: &Each,
    planned: &[Planned],
    broker: &Broker,
    since: WallMs,
    examined: Examined,
) -> Result<Obsolete> {
    let ids_of = |is_settled: bool| {
        let files = planned.iter().filter(|it| it.is_settled == is_settled);
        Vec::from_iter(files.map(|it| &it.id))
    };
    let mut obsolete = Obsolete::find(broker, &ids_of(false), &each.output, examined).await?;
    obsolete.spare_outputs_of(broker, &ids_of(true)).await?;
    obsolete.retain(|file| file.at >= since);
    if each.has_numbered_names {
        obsolete.retain_same_versions();
    }
    // IN may lie in OUT.
    obsolete.spare(
        planned
            .iter()
            .map(|it| each.path(it))
            .chain([each.input.clone()]),
    );
    if examined == Examined::All {
        let pending: BTreeSet<ItemId> = obsolete
            .files()
            .filter(|it| it.pending)
            .map(|it| it.input.clone())
            .collect();
        let due = planned.iter().filter(|it| pending.contains(&it.id));
        obsolete.spare(due.flat_map(|it| each.named_outputs(&each.item(it)).paths));
    }
    Ok(obsolete)
}
