//! Assigns each log and each unidentified file to the sorted lists, and reads the totals from these lists.

use timestamps::MonotonicMs;

use super::indexed::{Entry, List};
use super::log::Log;
use super::tickets::Ticket;
use super::unidentified::UnidentifiedFile;
use super::{Lag, Now, Tail, next_poll};
use crate::disk::Disk;

impl<D: Disk> Tail<D> {
    /// Returns how far the uploads are behind the log files.
    #[must_use]
    pub fn lag(&mut self, now: Now) -> Lag {
        self.update_lists(now);
        let logs = &self.logs;
        let oldest = logs.earliest(List::Waiting).unwrap_or(now.monotonic);
        let waiting_new_files = self.unidentified_files.count(List::AwaitsDescriptor);
        Lag {
            files: self.owners.file_count() + waiting_new_files,
            ignored_files: self.ignored.len(),
            waiting_files: logs.count(List::AwaitsDescriptor) + waiting_new_files,
            unsaved_bytes: logs.sum(List::Unsaved) + self.unidentified_files.sum(List::Unsaved),
            unfinished_bytes: logs.sum(List::Unfinished),
            overdue: now.monotonic.since(oldest + self.policy.age),
            deleted_bytes: logs.sum(List::Deleted),
            pinned_bytes: logs.sum(List::Pinned),
            held_bytes: logs.sum(List::Held),
            unrecorded_losses: logs.count(List::UnrecordedLoss) as u64,
            grown_at: self.grown_at,
            is_search_incomplete: self.scans.is_incomplete(),
            draining: self.draining.is_some(),
        }
    }

    /// Brings the lists up to date. That takes time only for the logs and files that have changed.
    pub(super) fn update_lists(&mut self, now: Now) {
        let mut entries = Vec::new();
        while let Some(slot) = self.logs.next_outdated(now.monotonic) {
            entries.clear();
            if let Some(log) = self.logs.get(&slot) {
                self.grown_at = self.grown_at.max(log.grown_at);
                self.add_log_entries(log, now, &mut entries);
                log.add_keys(&mut self.name_lengths, &mut entries);
            }
            self.logs.enter(slot, &entries);
        }

        while let Some(inode) = self.unidentified_files.next_outdated(now.monotonic) {
            entries.clear();
            if let Some(unidentified) = self.unidentified_files.get(&inode) {
                self.add_file_entries(unidentified, now, &mut entries);
                unidentified.add_keys(&mut self.name_lengths, &mut entries);
            }
            self.unidentified_files.enter(inode, &entries);
        }
    }

    /// Notes that a setting has changed on which the entries of all logs and files depend.
    pub(super) fn outdate_lists(&mut self) {
        self.logs.outdate_all();
        self.unidentified_files.outdate_all();
    }

    fn add_log_entries(&self, log: &Log<D::File>, now: Now, entries: &mut Vec<Entry>) {
        let unsaved = log.unsaved();
        // An incomplete line is not overdue while its end has not been written.
        let has_lines = unsaved > 0 && !log.has_only_unfinished();
        let is_unfinished = unsaved > 0 && self.lacks_line_end(log, now);
        let nonzero = |bytes: u64| (bytes > 0).then_some(bytes);

        let polled_at = log
            .state
            .followed()
            .map_or(MonotonicMs::ZERO, |it| it.polled_at);
        let is_waiting = has_lines || log.is_unseen() || log.state.is_searched();
        let poll_file = if is_waiting || self.draining.is_some() {
            MonotonicMs::ZERO
        } else {
            next_poll(log.grown_at, polled_at, now)
        };

        let ticket = log.ticket();
        let numbers = [
            (
                List::Outdated,
                self.next_deadline(log, now).map(MonotonicMs::ticks),
            ),
            (List::Poll, ticket.is_none().then_some(poll_file.ticks())),
            (List::AwaitsDescriptor, ticket.map(Ticket::rank)),
            (List::Upload, self.urgency(log, now).map(u64::from)),
            (
                List::Waiting,
                log.due_since.filter(|_| has_lines).map(MonotonicMs::ticks),
            ),
            (
                List::Unseen,
                (log.is_unseen() && ticket.is_none()).then_some(0),
            ),
            (List::AwaitsSearch, log.upload.awaits_search.then_some(0)),
            (List::UnrecordedLoss, log.has_unrecorded_loss().then_some(0)),
            (List::Unsaved, nonzero(unsaved.max(log.is_unseen().into()))),
            (List::Unfinished, is_unfinished.then_some(unsaved)),
            (List::Buffered, nonzero(log.memory_bytes())),
            (List::Deleted, nonzero(log.deleted_bytes())),
            (List::Pinned, nonzero(log.pinned())),
            (List::Held, nonzero(log.held())),
            (List::Open, log.closing_rank()),
        ];
        let present = |(list, number): (List, Option<u64>)| Some((list, number?));
        entries.extend(numbers.into_iter().filter_map(present));
    }

    fn add_file_entries(
        &self,
        unidentified: &UnidentifiedFile<D::File>,
        now: Now,
        entries: &mut Vec<Entry>,
    ) {
        let unsaved = unidentified.unsaved();
        let poll_file = if unsaved > 0 || self.draining.is_some() {
            MonotonicMs::ZERO
        } else {
            next_poll(unidentified.since, unidentified.polled_at, now)
        };
        entries.push(match unidentified.ticket {
            Some(ticket) => (List::AwaitsDescriptor, ticket.rank()),
            None => (List::Poll, poll_file.ticks()),
        });
        if unsaved > 0 {
            entries.push((List::Unsaved, unsaved));
        }
        entries.extend(unidentified.closing_rank().map(|rank| (List::Open, rank)));
    }

    /// Panics if the lists lack an upload that has become due, or have one that is not due.
    #[cfg(test)]
    pub(crate) fn assert_lists_are_right(&mut self, now: Now) {
        self.update_lists(now);
        let due_slots = self.logs.select(|_, log| self.urgency(log, now).is_some());
        assert_eq!(self.logs.all(List::Upload), due_slots);
    }

    /// A line for each log and each unidentified file that is waited for.
    #[cfg(test)]
    pub(crate) fn describe_unsaved(&self) -> String {
        let mut lines = Vec::new();
        for log in self.logs.values() {
            let open = log.closing_rank();
            let path = log.generation.path.display();
            let dir = log.generation.dir();
            let unsaved = log.unsaved();
            if unsaved > 0 || log.is_unseen() || open.is_some() {
                lines.push(format!(
                    "{path} ({dir}): {unsaved} bytes, closing rank {open:?}"
                ));
            }
        }
        for file in self.unidentified_files.values() {
            lines.push(format!(
                "{} (unidentified): {} bytes, closing rank {:?}, copy of {:?}, {:?}",
                file.found.path.display(),
                file.unsaved(),
                file.closing_rank(),
                file.copy_of,
                file.stat
            ));
        }
        lines.join("\n")
    }
}
