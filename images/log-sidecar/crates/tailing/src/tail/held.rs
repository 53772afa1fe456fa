//! Shows recovery the files that are open here. Rotation may have taken their names while the store was unavailable.

use std::sync::Arc;

use super::log::State;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, Found};

/// The open file of a log of which this process has saved nothing.
pub struct HeldFile<F> {
    pub(crate) found: Found,
    pub(crate) file: Arc<F>,
    slot: Slot,
}

impl<D: Disk> Tail<D> {
    /// The files that would be saved from their first byte, unless recovery finds them in the store.
    pub fn held_files(&mut self, now: Now) -> Vec<HeldFile<D::File>> {
        if !self.known.schedule().has_scanned {
            self.scan(now);
        }
        let held = |slot| {
            let log = self.known.logs.get(&slot)?;
            let followed = log.state.followed()?;
            let generation = &log.generation;
            let found = Found {
                path: generation.path.clone(),
                stat: followed.stat,
                stream: Arc::clone(&generation.stream),
                dir: Arc::clone(&generation.place),
            };
            Some(HeldFile {
                found,
                file: Arc::clone(followed.file()?),
                slot,
            })
        };
        self.known
            .logs
            .select(|_, log| !log.generation.is_begun() && log.end() > 0)
            .into_iter()
            .filter_map(held)
            .collect()
    }

    /// Whether a log has left its file since [`Tail::held_files`], so that a recovery of that time is outdated.
    pub fn has_moved_from(&mut self, held: Vec<HeldFile<D::File>>, now: Now) -> bool {
        let mut has_moved = false;
        for HeldFile { found, slot, .. } in held {
            self.poll_file(slot, now);
            has_moved |= self.known.logs.get(&slot).is_none_or(|log| {
                matches!(log.state, State::Replaced(_)) || log.generation.inode != found.stat.inode
            });
        }
        has_moved
    }
}
