//! Finds the directories that a search must list, so that its cost does not grow with the age of the archive.
//!
//! With `date-from: upload`, the directory of a day has only lines that were read by the end of that day. An upload
//! that an outage delays repeats the same bytes, and later lines begin a generation in a later directory.

use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use tailing::archive::REQUESTS;
use tailing::generation::GenerationId;
use tailing::key_template::KeyTemplate;
use tailing::store::Reader;

use super::keys::KeyPattern;

/// With more directories of pods or hosts, searching each of them takes more requests than listing all keys.
const SEARCHED_DIRS_MAX: usize = 512;

/// Returns directories that together have all keys below `root`, except those of days that have ended by `earliest`.
/// `prefix` is the part of `store.url` after the bucket. A directory that it does not match is always included, because
/// an earlier `store.url` may have written it.
pub(super) async fn since(
    store: &impl Reader,
    root: &str,
    prefix: &str,
    earliest: Timestamp,
) -> Vec<String> {
    let names: Vec<&str> = prefix.split('/').collect();
    let up_to = |depth: usize| names[..depth].join("/");
    let has_date = |depth: &usize| {
        let template = KeyTemplate::new(&up_to(*depth));
        ["year", "month", "day"]
            .iter()
            .all(|field| template.has(field))
    };
    let mut searched = vec![root.to_owned()];
    let Some(date_depth) = (1..=names.len()).find(has_date) else {
        return searched;
    };

    let mut listed = Vec::new();
    for depth in root.split_terminator('/').count() + 1..=date_depth {
        if searched.len() > SEARCHED_DIRS_MAX {
            break;
        }
        let template = KeyTemplate::new(&up_to(depth));
        let listings: Vec<_> = stream::iter(std::mem::take(&mut searched))
            .map(async |dir| (store.list_dirs(&dir).await, dir))
            .buffered(REQUESTS)
            .collect()
            .await;
        for (children, dir) in listings {
            // If the store is unavailable, the listing of the whole directory reports that.
            let Ok(children) = children else {
                listed.push(dir);
                continue;
            };
            for name in children {
                let child = if dir.is_empty() {
                    name.clone()
                } else {
                    format!("{dir}/{name}")
                };
                if name.parse::<GenerationId>().is_ok() || template.matches(&child).is_empty() {
                    listed.push(child);
                } else {
                    searched.push(child);
                }
            }
        }
    }

    let dates = KeyPattern::new(&up_to(date_depth));
    searched.retain(|dir| {
        dates
            .day_end(&format!("{dir}/"))
            .is_none_or(|end| end > earliest)
    });
    listed.extend(searched);
    listed
}
