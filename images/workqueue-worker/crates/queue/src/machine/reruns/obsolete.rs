//! Lists the files that inputs have published, or those that only their earlier versions have published.

use std::collections::BTreeSet;

use anyhow::Result;

use super::cache::brief_results_of_submission;
use super::known::{IDS_MAX, expired_reduces};
use crate::machine::Transaction;
use crate::machine::message::{Published, PublishedFile, PublishedQuery, Reply};

/// Answers a query for published files. The client decides whether to delete the obsolete ones.
pub(crate) fn published(
    transaction: &mut Transaction<'_>,
    query: &PublishedQuery,
) -> Result<Reply> {
    let count = query.ids.len().max(query.files.len());
    if count > IDS_MAX {
        return Ok(Reply::Refused(format!(
            "expected at most {IDS_MAX} ids, not {count}"
        )));
    }
    let mut published = transaction.publications().recorded_files(query)?;
    let mut unproven = Vec::new();
    let mut runs = BTreeSet::new();
    // A stage that is no `reduce` any more may publish the same file for an input.
    let mut needed = BTreeSet::new();
    for id in &query.ids {
        let Some(root) = transaction.view().item(id)? else {
            if query.current {
                published.extend(transaction.publications().outputs_of_expired(id)?);
            }
            continue;
        };
        let family = transaction.view().family_of(id, Some(root.clone()))?;
        let current = transaction.publications().current_outputs(&family);
        needed.extend(current.iter().map(path_of));
        if query.current {
            published.extend(current);
        } else if transaction.layout.stages_to_feed(&root, &family).is_empty() {
            let files = transaction
                .publications()
                .obsolete_of_input(&root, &family, query)?;
            published.extend(files.published);
            unproven.extend(files.unproven);
        } else {
            continue;
        }
        runs.insert(root.run);
    }

    for name in runs {
        let results = brief_results_of_submission(transaction, &name)?;
        let has_succeeded = transaction.submission(&name)?.is_some_and(|run| {
            !run.open && !run.superseded && run.left + run.dead + run.cancelled == 0
        });
        if query.current {
            published.extend(transaction.publications().current_outputs(&results));
        } else if (has_succeeded || query.pending)
            && expired_reduces(transaction, &name, &results)?.is_empty()
        {
            for mut file in transaction
                .publications()
                .obsolete_of_submission(&name, &results, query)?
            {
                if needed.contains(&path_of(&file)) {
                    continue;
                }
                file.pending |= !has_succeeded;
                published.push(file);
            }
        }
    }
    Ok(Reply::Published(Published {
        published,
        unproven,
    }))
}

fn path_of(file: &PublishedFile) -> (String, String) {
    (file.directory.clone(), file.name.clone())
}
