//! Finds the directories in which earlier pods have saved the files of a volume that outlives its pods.

use std::collections::{BTreeMap, BTreeSet};

use tracing::warn;

use crate::archive::{self, GenerationKey, Objects};
use crate::disk::Found;
use crate::store::{Failure, Reader};

/// Lists the generations of each pod below `parent` that has saved one of these files. That includes the generations
/// of files that rotation has compressed since.
pub(super) async fn list(
    store: &impl Reader,
    parent: &str,
    files: &[Found],
) -> Result<BTreeMap<GenerationKey, Objects>, Failure> {
    let mut generations = BTreeMap::new();
    let pod_dirs = match pod_dirs(store, parent, files).await {
        // The permissions of a pod may be limited to its own directory.
        Err(Failure::Refused { reason }) => {
            warn!(
                folder = parent,
                reason,
                "failed to list the objects of other pods; lines that an earlier pod has saved may be saved again"
            );
            return Ok(generations);
        }
        result => result?,
    };
    for dir in pod_dirs {
        generations.extend(archive::list(store, &dir, None).await?);
    }
    Ok(generations)
}

/// Returns the directories in `parent` that have objects of these files.
async fn pod_dirs(
    store: &impl Reader,
    parent: &str,
    files: &[Found],
) -> Result<BTreeSet<String>, Failure> {
    // Without a time of birth, an inode number does not identify the volume that the file is on.
    let file_ids: BTreeSet<(u64, u64)> = files
        .iter()
        .filter(|file| file.stat.size > 0 && file.stat.inode.born_ns > 0)
        .map(|file| (file.stat.inode.number, file.stat.inode.born_ns))
        .collect();
    if file_ids.is_empty() {
        return Ok(BTreeSet::new());
    }

    let is_of_file = |key: &str| {
        archive::parse(key).is_some_and(|((_, id, _), _)| file_ids.contains(&(id.file, id.born_ns)))
    };
    let mut dirs = BTreeSet::new();
    for object in store.list_some(parent, &is_of_file).await? {
        let name_start = if parent.is_empty() {
            0
        } else {
            parent.len() + 1
        };
        let name = object
            .key
            .get(name_start..)
            .and_then(|rest| rest.split('/').next());
        if let Some(name) = name {
            dirs.insert(object.key[..name_start + name.len()].to_owned());
        }
    }
    Ok(dirs)
}
