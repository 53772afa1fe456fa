//! Continues with the logs that the journal or the store knows.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::log::{Ended, State};
use super::{Now, Tail};
use crate::disk::Disk;
use crate::generation::{Cause, Generation, GenerationId, Phase};
use crate::journal::{Entry, Memory};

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
        let succeeded_ids = referenced_ids(|generation| generation.follows);
        let replaced_ids = referenced_ids(|generation| generation.replaces);
        for generation in generations {
            let id = (Arc::clone(&generation.stream), generation.id);
            if replaced_ids.contains(&id) {
                self.journal.write(&Entry::Forgotten(generation.folder()));
                continue;
            }
            let Some(slot) = self.remember(generation, now) else {
                continue;
            };
            if succeeded_ids.contains(&id)
                && let Some(log) = self.logs.get_mut(&slot)
            {
                log.state = State::Succeeded;
            }
        }
    }

    /// Adds a log whose file a scan must find. Returns `None` if the log has neither content nor a time of
    /// birth to recognise the file by.
    fn remember(&mut self, mut generation: Generation, now: Now) -> Option<usize> {
        // Bytes that were seen and not saved may be gone after a power failure.
        let synced_window = match generation.intent {
            Some(intent) => intent.tail,
            None => generation.tail,
        };
        if (1..generation.head.end).contains(&synced_window.end) {
            generation.head = synced_window;
        }
        if generation.head.end == 0 && generation.inode.born_ns == 0 {
            return None;
        }

        let last_sequence = self
            .sequences
            .entry(generation.stream.to_string())
            .or_default();
        *last_sequence = generation.sequence.max(*last_sequence);
        let inode = generation.inode;
        // An interrupted upload has been waiting since its first attempt, for example for a store that did not
        // answer.
        let due_since = generation.intent.map(|intent| {
            let waited_ms = now.wall_ms.saturating_sub(intent.at_ms);
            now.ms.saturating_sub(waited_ms)
        });
        let missing = State::Missing(Ended {
            since_ms: now.ms,
            scans: self.scans,
            cause: Cause::Gone,
        });
        let slot = self.add(generation, missing, now);
        if let Some(log) = self.logs.get_mut(&slot) {
            log.due_since = due_since;
        }

        // Without a time of birth, another file may have reused the inode number, so only the content can
        // identify the file.
        if inode.born_ns > 0 {
            self.owners.insert(inode, slot);
        }
        Some(slot)
    }

    /// Adopts the logs that a late answer of the store has revealed. Their files were treated as new until now,
    /// but nothing of them is saved yet.
    pub fn learn(&mut self, found: Memory, now: Now) {
        let mut last_sequences = found.sequences;
        for generation in found.generations.values() {
            let last_sequence = last_sequences
                .entry(generation.stream.to_string())
                .or_default();
            *last_sequence = generation.sequence.max(*last_sequence);
        }

        // Logs that this process has found are numbered after the logs in the store.
        let last_sequence_of =
            |stream: &str| last_sequences.get(stream).copied().unwrap_or_default();
        for stranger in self.strangers.values_mut() {
            let last_sequence = last_sequence_of(&stranger.found.stream);
            if let Some(sequence) = &mut stranger.sequence {
                *sequence += last_sequence;
            }
        }

        for log in self.logs.values_mut() {
            if log.generation.objects == 0 {
                log.generation.sequence += last_sequence_of(&log.generation.stream);
            }
        }
        for (stream, sequence) in &mut self.sequences {
            *sequence += last_sequence_of(stream);
        }

        for generation in found.generations.into_values() {
            let owner = self.owners.get(&generation.inode).copied();
            let is_begun = self.logs.iter().any(|(slot, log)| {
                let local = &log.generation;
                let is_same = local.id == generation.id && local.stream == generation.stream;
                local.objects > 0 && (Some(*slot) == owner || is_same)
            });
            if is_begun {
                continue;
            }
            if let Some(owner) = owner {
                self.forget(owner);
            }
            self.strangers.remove(&generation.inode);
            if let Some(slot) = self.remember(generation, now) {
                self.write(slot);
            }
        }
        self.rescan = true;
    }

    /// Begins new logs in all files, because these are saved to another store from now on.
    pub fn begin_anew(&mut self, now: Now) {
        let unsealed_slots: Vec<usize> = self
            .logs
            .iter()
            .filter(|(_, log)| log.generation.phase != Phase::Sealed)
            .map(|(slot, _)| *slot)
            .collect();

        for slot in unsealed_slots {
            self.succeed(slot, now);
            self.forget(slot);
        }
    }
}
