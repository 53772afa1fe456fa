//! Applies the decisions of `identify`: a file begins a new log, continues a known one, or stays unidentified.
//!
//! Invariant: a file is either unidentified or owned by a log, never both.

use std::path::Path;
use std::sync::Arc;

use timestamps::WallMs;
use tracing::debug;

use super::identify::{Doubt, Evidence, Identity, numbered};
use super::ignored::Ignored;
use super::incidents::Incident;
use super::indexed::List;
use super::log::{Ended, Event, Followed, State};
use super::neighbours::is_at;
use super::unidentified::UnidentifiedFile;
use super::{Now, Slot, Tail, retention};
use crate::disk::{Disk, File, Found, Inode, WINDOW_BYTES, Window};
use crate::generation::{Cause, Generation};
use crate::period::Period;

/// The names by which users of log-sidecar select the log lines about new logs, and about those found in a copy.
const LOG_TARGET: &str = "log_sidecar::tail::strangers";
const COPY_LOG_TARGET: &str = "log_sidecar::tail::scan";

impl<D: Disk> Tail<D> {
    /// Opens a file that belongs to no log and tries to identify it. `sequence` is its number in its stream, if
    /// it has one already.
    pub(super) fn add_unidentified(&mut self, found: Found, sequence: Option<u32>, now: Now) {
        let inode = found.stat.inode;
        if self.known.owners.is_owned(inode) || self.known.unidentified.contains_key(&inode) {
            return;
        }

        let unidentified = UnidentifiedFile::new(found, sequence, now);
        self.known.unidentified.insert(inode, unidentified);
        self.decide(inode, now);
    }

    /// Checks the unidentified files that may have changed.
    pub(super) fn check_unidentified(&mut self, now: Now) {
        let mut inodes = self
            .known
            .view(now)
            .unidentified
            .due(List::Poll, now.monotonic);
        // An original must be known before its copies, which were found later.
        inodes.sort_by_cached_key(|inode| self.known.unidentified.get(inode).map(|it| it.found_at));
        for inode in inodes {
            self.decide(inode, now);
        }
    }

    /// Checks an unidentified file, and assigns it to a log if enough is known about it.
    pub(super) fn decide(&mut self, inode: Inode, now: Now) {
        if !self.reopen_unidentified(inode, now) {
            return;
        }
        // The file leaves the inventory, so that it is not compared with itself.
        let Some(mut unidentified) = self.known.unidentified.remove(&inode) else {
            return;
        };
        let Some(file) = unidentified.file.clone() else {
            return;
        };
        let stat = match file.stat() {
            Ok(stat) => stat,
            Err(error) => {
                self.note_unread(&unidentified.found.path, &error);
                return;
            }
        };
        self.account_for_erased(&mut unidentified, &file, now);
        if stat.size != unidentified.stat.size {
            unidentified.since = now.monotonic;
            unidentified.is_proven_copy = false;
        }
        unidentified.stat = stat;
        unidentified.polled_at = now.monotonic;
        unidentified.confirm_wiped(&file);
        if retention::is_shredded(&unidentified) {
            return;
        }

        let decision = self.identifier(now).decide(&unidentified, &file);
        if decision.withdraws_copy {
            unidentified.copy_of = None;
        }
        if decision.waits_for_store {
            unidentified.since = now.monotonic;
        }
        if let Some(unidentified) = self.assign(unidentified, file, decision.identity, now) {
            self.known.unidentified.insert(inode, unidentified);
        }
    }

    /// Applies the identity of a file. Returns the file if it stays unidentified.
    fn assign(
        &mut self,
        mut unidentified: UnidentifiedFile<D::File>,
        file: Arc<D::File>,
        identity: Identity,
        now: Now,
    ) -> Option<UnidentifiedFile<D::File>> {
        let stat = unidentified.stat;
        match identity {
            Identity::SameLog(slot, evidence) => {
                self.take_copy(slot, &unidentified.found.path, file, evidence, now);
                return None;
            }
            Identity::New => {
                // A link such as that of `rotatelogs -L` gives the log its name and its stream.
                let link = numbered::aliases(&self.disk, &unidentified.found)
                    .find(|it| is_at(&self.disk, &it.path, it.stat.inode));
                let (found, sequence) = match link {
                    Some(link) => (link, None),
                    None => (unidentified.found, unidentified.sequence),
                };
                let searched_stat = found.stat;
                let slot = self.begin(found, file, sequence, now);
                // Files that are found after this one are compared with its first lines.
                self.poll_file(slot, now);
                self.known.await_search_if_changed(slot, &searched_stat);
                return None;
            }
            Identity::TooOld => {
                self.ignored
                    .insert(unidentified.found.stat.inode, Ignored::Compared);
                return None;
            }
            Identity::Copy {
                original,
                is_proven,
            } => {
                let log = self.known.logs.get(&original);
                if log.is_some_and(|log| retention::is_spare_copy(&stat, log)) {
                    // Another copy may replace this one, so the original log waits longer.
                    let log = self.known.logs.get_mut(&original);
                    if let Some(ended) = log.and_then(|log| log.state.ended_mut()) {
                        ended.since = now.monotonic;
                        ended.scans = self.scans.count();
                    }
                    return None;
                }
                unidentified.copy_of = Some((original, stat.size));
                unidentified.is_proven_copy = is_proven;
            }
            Identity::NotYetKnown(Doubt::UploadOf(original)) => {
                unidentified.copy_of = Some((original, stat.size));
                unidentified.is_proven_copy = true;
            }
            Identity::NotYetKnown(doubt @ (Doubt::Rotation | Doubt::Scan)) => {
                if doubt == Doubt::Scan {
                    self.scans.request();
                }
                if !stat.is_compressed {
                    let signature = file.window(stat.size.min(WINDOW_BYTES));
                    unidentified.unclaimed_signature = signature.ok().flatten();
                }
            }
            Identity::NotYetKnown(Doubt::Content | Doubt::Comparison | Doubt::Upload) => {}
        }
        Some(unidentified)
    }

    /// Begins a log for the lines that the last check saw in this file, if they were erased since. That log has lost its
    /// file, so its copy is searched for, or its loss is counted.
    fn account_for_erased(
        &mut self,
        unidentified: &mut UnidentifiedFile<D::File>,
        file: &D::File,
        now: Now,
    ) {
        let Some(signature) = unidentified.unclaimed_signature.take() else {
            return;
        };
        if signature.is_in(file).unwrap_or(true) || unidentified.wiped_bytes.is_some() {
            return;
        }

        let found = unidentified.found.clone();
        let sequence = unidentified.sequence.take();
        let sequence = sequence.unwrap_or_else(|| self.sequences.next(&found.stream));
        let generation = Generation {
            signature,
            seen: unidentified.stat.size,
            ..self.first_generation(found, sequence, now)
        };
        let state = State::Replaced(Ended {
            since: now.monotonic,
            scans: self.scans.count(),
            cause: Cause::Overwritten,
        });
        self.known.add(generation, state, now);
        self.scans.request();
    }

    /// Saves a file from its first byte, and counts it if that may repeat lines. `sequence` is the file's number in its
    /// stream, if it has one already.
    pub(super) fn begin(
        &mut self,
        found: Found,
        file: Arc<D::File>,
        sequence: Option<u32>,
        now: Now,
    ) -> Slot {
        let inode = found.stat.inode;
        let sequence = sequence.unwrap_or_else(|| self.sequences.next(&found.stream));
        let sequence = self
            .known
            .order_before_original(&self.disk, &found, sequence, now);
        if self.identifier(now).begins_like_known_log(&found, &file)
            || self.repeats.is_in(file.as_ref())
        {
            self.incidents
                .report_of(Incident::SavedAgain, inode, &found.path);
        }

        let written_at: WallMs = found.stat.modified_at.convert();
        let generation = self.first_generation(found, sequence, now);
        self.follow_new(generation, file, written_at, now)
    }

    /// Adds a log that begins with the first byte of this file, whose last write was at `written_at`.
    pub(super) fn follow_new(
        &mut self,
        generation: Generation,
        file: Arc<D::File>,
        written_at: WallMs,
        now: Now,
    ) -> Slot {
        let inode = generation.inode;
        debug!(
            target: LOG_TARGET,
            path = %generation.path.display(),
            folder = generation.dir(),
            "found a new log"
        );
        let mut followed = Followed::new(Some(file), 0, Window::nothing());
        // Lines that were written long ago are due at once.
        followed.polled_at = now.monotonic - now.wall.since(written_at).min(self.policy().age);
        let slot = self.known.add(generation, State::Followed(followed), now);
        self.known.owners.claim(inode, slot);
        slot
    }

    /// The record of a log that begins with the first byte of this file.
    pub(super) fn first_generation(&mut self, found: Found, sequence: u32, now: Now) -> Generation {
        let Period { day, hour } = Period::at(now.wall);
        let mut generation = Generation::first(found, sequence, day, hour);
        generation.id.round = self.known.view(now).next_round(&generation);
        generation
    }

    /// Continues a log in its own file, which was found again after a restart. The first poll shows whether
    /// the file still has the log's content, and opens the file if none is given.
    pub(super) fn take_own(
        &mut self,
        slot: Slot,
        path: &Path,
        file: Option<Arc<D::File>>,
        now: Now,
    ) {
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let generation = &log.generation;
        // A copy may lack lines that were saved.
        let known_end = generation
            .content
            .as_ref()
            .map(|content| content.end)
            .unwrap_or(generation.saved)
            .min(generation.saved);
        let edge = match generation.tail.end == known_end {
            true => generation.tail,
            false => Window::nothing(),
        };
        let followed = Followed::new(file, known_end, edge);
        log.apply(Event::Found(followed), now.monotonic, self.scans.count());
        self.known.rename(slot, path);
        self.poll_file(slot, now);
    }

    /// Continues a log in a copy, which has all that was saved, or all of it but the last lines.
    pub(super) fn take_copy(
        &mut self,
        slot: Slot,
        path: &Path,
        file: Arc<D::File>,
        evidence: Evidence,
        now: Now,
    ) {
        let Ok(stat) = file.stat() else { return };
        self.report_unknown_writers(slot);
        self.known.disown(slot);
        let Some(log) = self.known.logs.get_mut(&slot) else {
            return;
        };
        let known_end = stat.size.min(log.generation.saved);
        let content = log.content_at(known_end).or_else(|| {
            file.fingerprint(known_end)
                .ok()
                .flatten()
                .and_then(|it| it.fingerprint)
        });
        let edge = file
            .window(known_end)
            .ok()
            .flatten()
            .unwrap_or_else(Window::nothing);
        let generation = &log.generation;
        debug!(
            target: COPY_LOG_TARGET,
            path = %path.display(),
            folder = generation.dir(),
            from = generation.saved,
            ?evidence,
            "found a known log under a new name"
        );
        log.recent = None;
        let followed = Followed::new(Some(Arc::clone(&file)), known_end, edge);
        log.apply(Event::Found(followed), now.monotonic, self.scans.count());
        self.known.unidentified.remove(&stat.inode);
        self.known.owners.claim(stat.inode, slot);
        self.known.update(slot, |generation| {
            if known_end < generation.saved {
                generation.content = content;
                generation.tail = edge;
                if generation.signature.end > known_end {
                    generation.signature = edge;
                }
            }
            generation.inode = stat.inode;
            generation.path = path.to_owned();
            generation.modified_at = stat.modified_at;
            generation.resume_content(file.as_ref());
        });
        self.poll_file(slot, now);
    }
}
