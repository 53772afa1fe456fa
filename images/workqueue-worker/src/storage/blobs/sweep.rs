//! Finds and removes the blobs that nothing needs.

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path as Key;
use object_store::{ObjectMeta, ObjectStoreExt};
use queue::{Collected, Leftover, Leftovers};

use super::{Blobs, below};
use crate::own_files::QUEUES_DIR;
use crate::protocol::blobs::KEEP_MARKER;
use crate::storage::unless_missing;

/// Longest list of objects in one response.
const LISTED_MAX: usize = 10_000;

/// The blobs that must stay.
pub(crate) struct Needed {
    /// The keys that records name.
    pub(crate) keys: BTreeSet<String>,
    /// Keys and directories to which workers may be uploading.
    pub(crate) prefixes: Vec<String>,
    /// Blobs from this time on stay too, and so do the directories of such markers.
    pub(crate) since: SystemTime,
}

/// Whether the blobs that an imported queue has inherited count as its own.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Inherited {
    IfAdopted,
    /// For the dry run of an adoption.
    Always,
}

impl Blobs {
    /// Whether a sweep has anything to look at. An error counts as yes, so that the sweep reports it.
    pub(crate) async fn may_have_objects(&self) -> bool {
        let mut listed = stream::iter(self.dirs()).flat_map(|dir| self.store.list(Some(&dir)));
        listed.next().await.is_some()
    }

    /// Removes the blobs of this queue that are not needed.
    pub(crate) async fn sweep(&self, needed: &Needed) -> Result<Collected> {
        let unneeded = self.unneeded(needed, self.owns_inherited().await?).await?;
        let mut removed = Collected::default();
        for object in &unneeded {
            // Another program may have removed the object.
            if unless_missing(self.store.delete(&object.location).await)?.is_some() {
                removed.blobs += 1;
                removed.bytes += object.size;
            }
        }
        Ok(removed)
    }

    /// Lists the blobs that [`Blobs::sweep`] would remove, and the directories in which it removes nothing.
    pub(crate) async fn leftovers(
        &self,
        needed: &Needed,
        inherited: Inherited,
    ) -> Result<Leftovers> {
        let owns_inherited = inherited == Inherited::Always || self.owns_inherited().await?;
        let removable = self.unneeded(needed, owns_inherited).await?;
        let listed = removable.iter().take(LISTED_MAX).map(|object| Leftover {
            name: object.location.to_string(),
            bytes: object.size,
        });
        let mut leftovers = Leftovers {
            blobs: removable.len() as u64,
            bytes: removable.iter().map(|object| object.size).sum(),
            removable: listed.collect(),
            ..Leftovers::default()
        };
        let other_queues = self.other_queues().await?;
        leftovers.other_queues = other_queues.iter().map(Key::to_string).collect();
        if !owns_inherited {
            leftovers.inherited = self.inherited().iter().map(Key::to_string).collect();
        }
        Ok(leftovers)
    }

    /// Finds the blobs that are not needed.
    async fn unneeded(&self, needed: &Needed, owns_inherited: bool) -> Result<Vec<ObjectMeta>> {
        let needed_objects: BTreeSet<Key> = needed
            .keys
            .iter()
            .flat_map(|key| self.objects_in_dirs(key))
            .collect();
        let own = self.own();
        let mut busy_prefixes: BTreeSet<String> = needed
            .prefixes
            .iter()
            .map(|it| below(&own, it).into())
            .collect();
        let mut unneeded = Vec::new();
        let dirs = if owns_inherited {
            self.dirs()
        } else {
            vec![own]
        };
        let mut listed = stream::iter(dirs).flat_map(|dir| self.store.list(Some(&dir)));
        while let Some(object) = listed.try_next().await? {
            let is_old = SystemTime::from(object.last_modified) < needed.since;
            if !is_old
                && let Some((dir, name)) = object.location.as_ref().rsplit_once('/')
                && name.starts_with(KEEP_MARKER)
            {
                busy_prefixes.insert(dir.to_owned());
            }
            if is_old && !needed_objects.contains(&object.location) {
                unneeded.push(object);
            }
        }
        unneeded.retain(|it| !is_within(&it.location, &busy_prefixes));
        Ok(unneeded)
    }

    /// The directories of other queues that have blobs below the same URL.
    async fn other_queues(&self) -> Result<Vec<Key>> {
        let queues_dir = self.shared.clone().join(QUEUES_DIR);
        let listed = self.store.list_with_delimiter(Some(&queues_dir)).await;
        let mut queues = unless_missing(listed)?.map_or(Vec::new(), |it| it.common_prefixes);
        let own_dirs = self.dirs();
        queues.retain(|dir| !own_dirs.contains(dir));
        Ok(queues)
    }
}

/// Whether an object is one of these, or is below one of them.
fn is_within(object: &Key, prefixes: &BTreeSet<String>) -> bool {
    let path = object.as_ref();
    prefixes.contains(path)
        || path
            .match_indices('/')
            .any(|(end, _)| prefixes.contains(&path[..end]))
}
