//! Continues with the logs that the journal or the store knows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use timestamps::WallNs;

use super::inventory::Inventory;
use super::log::{Ended, Log, State};
use super::sequences::Sequences;
use super::{Now, Slot, Tail};
use crate::disk::{Disk, File, Inode, Recalled};
use crate::generation::{Cause, Generation, GenerationId, Phase};
use crate::journal::JournalState;

/// Where the record of a log comes from at a start.
#[derive(Clone, Copy)]
enum Source {
    Journal,
    Store,
}

/// Identifies a log by its stream and its id.
type Key = (Arc<str>, GenerationId);

impl<D: Disk> Tail<D> {
    /// Resumes the logs of the journal, except those that another log has replaced.
    pub(super) fn recall(&mut self, mut generations: Vec<Generation>, now: Now) {
        generations.sort_by_key(|generation| (generation.sequence, generation.id.round));
        let referenced_ids = |reference: fn(&Generation) -> Option<GenerationId>| -> BTreeSet<_> {
            generations
                .iter()
                .filter_map(|generation| {
                    Some((Arc::clone(&generation.stream), reference(generation)?))
                })
                .collect()
        };
        let succeeded_ids = referenced_ids(|generation| generation.follows.as_deref().copied());
        let replaced_ids = referenced_ids(|generation| generation.replaces.as_deref().copied());
        let last_sequences: BTreeMap<_, _> = generations
            .iter()
            .map(|it| ((it.id.file, it.id.born_at), it.sequence))
            .collect();

        for generation in generations {
            // The next log in the file may be in the stream that is configured now.
            let new_id = self
                .destination(&generation)
                .map(|it| (it.stream, generation.id));
            let ids = [Some(key(&generation)), new_id];
            let is_in = |set: &BTreeSet<Key>| ids.iter().flatten().any(|id| set.contains(id));
            if is_in(&replaced_ids) {
                self.known.discard(&generation);
                continue;
            }
            // A later log in the same file is the record of a truncation.
            let Inode {
                number, born_at, ..
            } = generation.inode;
            let last_sequence = last_sequences.get(&(number, born_at));
            let was_emptied = born_at > WallNs::ZERO && last_sequence > Some(&generation.sequence);
            let cause = if was_emptied {
                Cause::Overwritten
            } else {
                Cause::Gone
            };
            let Some(slot) = self.remember(generation, Source::Journal, cause, now) else {
                continue;
            };
            if is_in(&succeeded_ids)
                && let Some(log) = self.known.logs.get_mut(&slot)
            {
                log.state = State::Succeeded;
            }
        }
    }

    /// Adds a log whose file a scan must find. Returns `None` if the log has neither content nor a time of
    /// birth to recognise the file by.
    fn remember(
        &mut self,
        mut generation: Generation,
        source: Source,
        cause: Cause,
        now: Now,
    ) -> Option<Slot> {
        // Bytes that were seen and not saved may be gone after a power failure.
        let synced_window = match &generation.intent {
            Some(intent) => intent.tail,
            None => generation.tail,
        };
        if (1..generation.signature.end).contains(&synced_window.end) {
            generation.signature = synced_window;
        }
        if generation.signature.end == 0 && generation.inode.born_at == WallNs::ZERO {
            return None;
        }
        self.disk.recall(Recalled {
            path: &generation.path,
            signature: generation.signature,
            tail: generation.tail,
            sent: generation.intent.as_ref().map(|intent| intent.tail),
            seen: generation.seen,
        });

        self.sequences
            .note_used(&generation.stream, generation.sequence);
        let inode = generation.inode;
        // An interrupted upload has been waiting since its first attempt, for example for a store that did not respond.
        let due_since = generation.intent.as_ref().map(|intent| {
            let waited = now.wall.since(intent.read_at);
            now.monotonic - waited
        });
        let missing = State::Missing(Ended {
            since: now.monotonic,
            scans: self.scans.count(),
            cause,
        });
        let destination = self.destination(&generation);
        self.repeats.add_saved(&generation);
        let slot = match source {
            Source::Journal => self.known.resume(generation, missing, now),
            Source::Store => self.known.add(generation, missing, now),
        };
        if let Some(log) = self.known.logs.get_mut(&slot) {
            log.due_since = due_since;
        }
        if let Some(destination) = destination {
            self.redirect(slot, destination);
        }

        // Without a time of birth, another file may have reused the inode number, so only the content can
        // identify the file.
        if inode.born_at > WallNs::ZERO {
            self.known.owners.claim(inode, slot);
        }
        Some(slot)
    }

    /// Adopts the logs that were recovered from the store. Their files were treated as new until now, but nothing of
    /// them is saved yet.
    pub fn learn(&mut self, found: JournalState, now: Now) {
        self.number_after(&found);
        self.reconsider_ignored();

        // A log that has a successor in the journal has ended, even if the store has nothing of that successor yet.
        let mut begun_ids = BTreeSet::new();
        for Log { generation, .. } in self.known.logs.values() {
            if generation.is_begun() {
                begun_ids.insert(key(generation));
                let predecessor = generation.follows.as_deref();
                begun_ids.extend(predecessor.map(|id| (Arc::clone(&generation.stream), *id)));
            }
        }
        let mut adopted = Vec::new();
        for generation in found.generations.into_values() {
            let has_begun_owner = self
                .known
                .owners
                .of(generation.inode)
                .and_then(|slot| self.known.logs.get(&slot))
                .is_some_and(|log| log.generation.is_begun());
            if !has_begun_owner && !begun_ids.contains(&key(&generation)) {
                let file = self.take_file(generation.inode);
                adopted.push((generation, file));
            }
        }

        // The logs that stay must not have the id of an adopted one, as the emptied original of a copy would.
        let mut last_rounds = found.last_rounds;
        for (generation, _) in &adopted {
            let last_round = last_rounds.entry(first_key(generation)).or_default();
            *last_round = generation.id.round.max(*last_round);
        }
        self.known.move_rounds_behind(&last_rounds);

        // The open files come first, so that they count when descriptors are needed for the others.
        adopted.sort_by_key(|(_, file)| matches!(file, Some((_, None))));
        for (generation, file) in adopted {
            let inode = generation.inode;
            let Some(slot) = self.remember(generation, Source::Store, Cause::Gone, now) else {
                continue;
            };
            // The file stays open, because it may have been deleted since it was compared.
            if let Some((path, file)) = file {
                self.known.owners.claim(inode, slot);
                self.take_own(slot, &path, file, now);
            }
        }
        self.scans.request();
    }

    /// Numbers the logs that this process has found after the logs in the store.
    fn number_after(&mut self, found: &JournalState) {
        let mut stored = Sequences::new(found.sequences.clone());
        for generation in found.generations.values() {
            stored.note_used(&generation.stream, generation.sequence);
        }

        let recalled = &self.recalled_sequences;
        let shift = |stream: &str| stored.lead_over(recalled, stream);
        for (_, unidentified) in self.known.unidentified.iter_mut() {
            if let Some(sequence) = &mut unidentified.sequence {
                *sequence += shift(&unidentified.found.stream);
            }
        }
        for (_, log) in self.known.logs.iter_mut() {
            let generation = &mut log.generation;
            if generation.sequence > recalled.last(&generation.stream) {
                generation.shift_sequence(shift(&generation.stream));
            }
        }
        self.sequences.skip_stored(&stored, recalled);
    }

    /// Forgets the log or the unidentified file with this inode. Returns its path, and its file if that is open.
    fn take_file(&mut self, inode: Inode) -> Option<(PathBuf, Option<Arc<D::File>>)> {
        if let Some(unidentified) = self.known.unidentified.remove(&inode) {
            return Some((unidentified.found.path, unidentified.file));
        }
        let slot = self.known.owners.of(inode)?;
        let log = self.known.logs.get(&slot)?;
        let file = log
            .state
            .followed()
            .map(|it| (log.generation.path.clone(), it.file().cloned()));
        self.forget(slot);
        file
    }

    /// Begins new logs in all files, because these are saved to another store from now on.
    pub fn begin_anew(&mut self, now: Now) {
        let is_unsealed = |_: &Slot, log: &Log<_>| log.generation.phase != Phase::Sealed;
        let unsealed_slots = self.known.logs.select(is_unsealed);
        for slot in unsealed_slots {
            self.succeed(slot, now);
            self.forget(slot);
        }
    }
}

impl<F: File> Inventory<F> {
    /// Gives the logs of which nothing is saved round numbers above the last ones that the store has for their files.
    fn move_rounds_behind(&mut self, last_rounds: &BTreeMap<Key, u32>) {
        let mut moved = Vec::new();
        for (slot, Log { generation, .. }) in self.logs.iter() {
            if let Some(last_round) = last_rounds.get(&first_key(generation))
                && !generation.is_begun()
            {
                self.discard(generation);
                moved.push((*slot, last_round.saturating_add(generation.id.round + 1)));
            }
        }
        for (slot, round) in moved {
            self.update(slot, |generation| {
                generation.id.round = round;
                // The replaced log is forgotten, and its id may be that of an adopted one.
                generation.replaces = None;
            });
        }
    }
}

fn key(generation: &Generation) -> Key {
    (Arc::clone(&generation.stream), generation.id)
}

/// The key of the first log that began in the same file.
fn first_key(generation: &Generation) -> Key {
    let id = GenerationId {
        round: 0,
        ..generation.id
    };
    (Arc::clone(&generation.stream), id)
}
