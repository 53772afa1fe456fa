//! Finds and removes the blobs that nothing needs.

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path as Key;
use object_store::{ObjectMeta, ObjectStoreExt};
use queue::{Collected, Leftover, Leftovers};

use super::namespace::is_named_by_queue;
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

/// Blobs that no record needs.
#[derive(Default)]
struct Unneeded {
    objects: Vec<ObjectMeta>,
    /// Keys of blobs of an older binary that records still name.
    still_named: BTreeSet<String>,
}

impl Blobs {
    /// Whether [`Blobs::remember`] must be called before items are removed.
    pub(crate) fn has_to_remember(&self) -> bool {
        self.earlier()
            .is_some_and(|earlier| earlier.named.lock().is_none())
    }

    /// Stores the keys that records name. A blob of an older binary is recognised by its key when its record
    /// was removed.
    pub(crate) fn remember(&self, named: BTreeSet<String>) {
        if let Some(earlier) = self.earlier() {
            *earlier.named.lock() = Some(named);
        }
    }

    /// Removes the blobs of this queue that are not needed.
    pub(crate) async fn sweep(&self, needed: &Needed) -> Result<Collected> {
        let unneeded = self.unneeded(needed, self.owns_inherited().await?).await?;
        let mut removed = Collected::default();
        for object in &unneeded.objects {
            // Another program may have removed the object.
            if unless_missing(self.store.delete(&object.location).await)?.is_some() {
                removed.blobs += 1;
                removed.bytes += object.size;
            }
        }
        self.remember(unneeded.still_named);
        Ok(removed)
    }

    /// Lists the blobs that [`Blobs::sweep`] would remove, and other objects that may come from a queue.
    pub(crate) async fn leftovers(
        &self,
        needed: &Needed,
        inherited: Inherited,
    ) -> Result<Leftovers> {
        let owns_inherited = inherited == Inherited::Always || self.owns_inherited().await?;
        let removable = self.unneeded(needed, owns_inherited).await?.objects;
        let mut leftovers = Leftovers::default();
        for object in &removable {
            leftovers.blobs += 1;
            leftovers.bytes += object.size;
            add_to_list(&mut leftovers.removable, object);
        }
        let other_queues = self.other_queues().await?;
        leftovers.other_queues = other_queues.iter().map(Key::to_string).collect();
        if !owns_inherited {
            leftovers.inherited = self.inherited().iter().map(Key::to_string).collect();
        }
        if self.earlier().is_none() {
            return Ok(leftovers);
        }

        let queues_dir = self.shared.clone().join(QUEUES_DIR);
        let needed: BTreeSet<Key> = needed
            .keys
            .iter()
            .map(|key| below(&self.shared, key))
            .collect();
        let removable: BTreeSet<&Key> = removable.iter().map(|object| &object.location).collect();
        let mut objects = self.store.list(Some(&self.shared));
        while let Some(object) = objects.try_next().await? {
            let location = &object.location;
            let is_of_queue = location.prefix_matches(&queues_dir);
            if is_of_queue || needed.contains(location) || removable.contains(location) {
                continue;
            }
            let parts: Vec<String> = location
                .prefix_match(&self.shared)
                .into_iter()
                .flatten()
                .map(|part| part.as_ref().to_owned())
                .collect();
            if is_named_by_queue(&parts.join("/")) {
                leftovers.unclear_blobs += 1;
                add_to_list(&mut leftovers.unclear, &object);
            }
        }
        Ok(leftovers)
    }

    /// Finds the blobs that are not needed.
    async fn unneeded(&self, needed: &Needed, owns_inherited: bool) -> Result<Unneeded> {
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
        let mut unneeded = Unneeded::default();
        let mut own_objects = BTreeSet::new();
        let dirs = if owns_inherited {
            self.dirs()
        } else {
            vec![own]
        };
        let mut listed = stream::iter(dirs).flat_map(|dir| self.store.list(Some(&dir)));
        while let Some(object) = listed.try_next().await? {
            if self.earlier().is_some() {
                own_objects.insert(object.location.clone());
            }
            let is_old = SystemTime::from(object.last_modified) < needed.since;
            if !is_old
                && let Some((dir, name)) = object.location.as_ref().rsplit_once('/')
                && name.starts_with(KEEP_MARKER)
            {
                busy_prefixes.insert(dir.to_owned());
            }
            if is_old && !needed_objects.contains(&object.location) {
                unneeded.objects.push(object);
            }
        }
        unneeded
            .objects
            .retain(|it| !is_within(&it.location, &busy_prefixes));
        let Some(earlier) = self.earlier() else {
            return Ok(unneeded);
        };

        // If a record names a blob that is not in the queue's own directory, an older binary has stored it.
        let is_of_earlier = |key: &&String| {
            let mut objects = self.objects_in_dirs(key).into_iter();
            is_named_by_queue(key) && !objects.any(|object| own_objects.contains(&object))
        };
        unneeded.still_named = needed.keys.iter().filter(is_of_earlier).cloned().collect();
        let previously_named = earlier.named.lock().clone().unwrap_or_default();
        let dropped: Vec<Key> = previously_named
            .difference(&needed.keys)
            .filter(is_of_earlier)
            .map(|key| below(&self.shared, key))
            .collect();

        // Another queue in the same place may have given the same name to a blob.
        let may_remove = owns_inherited && earlier.is_same_store && !dropped.is_empty();
        if may_remove && self.other_queues().await?.is_empty() {
            for object in self.heads(dropped).await?.into_iter().flatten() {
                if SystemTime::from(object.last_modified) < earlier.until {
                    unneeded.objects.push(object);
                }
            }
        }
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

/// Adds an object to a list, unless the list is full.
fn add_to_list(list: &mut Vec<Leftover>, object: &ObjectMeta) {
    if list.len() < LISTED_MAX {
        list.push(Leftover {
            name: object.location.to_string(),
            bytes: object.size,
        });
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
