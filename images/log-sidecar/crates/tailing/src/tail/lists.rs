//! Says which entries a log or an unidentified file has in the sorted lists, and adds them up.

use std::time::Duration;

use timestamps::MonotonicMs;

use super::indexed::{Entry, List};
use super::log::Log;
use super::lookup::View;
use super::schedule::Schedule;
use super::tickets::Ticket;
use super::unidentified::UnidentifiedFile;
use super::{Lag, Now, QUIET_AFTER};
use crate::disk::File;

/// Time between two checks of a file that does not change. A line is in the buffer before it is 5 seconds old.
const QUIET_POLL_INTERVAL: Duration = Duration::from_secs(3);

impl Schedule {
    pub(super) fn add_log_entries(&self, log: &Log<impl File>, now: Now, entries: &mut Vec<Entry>) {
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

    pub(super) fn add_file_entries(
        &self,
        unidentified: &UnidentifiedFile<impl File>,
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
}

impl<F> View<'_, F> {
    /// The fields of [`Lag`] that the lists know.
    pub(super) fn lag(&self, now: Now) -> Lag {
        let Self {
            logs, unidentified, ..
        } = self;
        let oldest = logs.earliest(List::Waiting).unwrap_or(now.monotonic);
        let waiting_new_files = unidentified.count(List::AwaitsDescriptor);
        Lag {
            files: self.owners.file_count() + waiting_new_files,
            waiting_files: logs.count(List::AwaitsDescriptor) + waiting_new_files,
            unsaved_bytes: logs.sum(List::Unsaved) + unidentified.sum(List::Unsaved),
            unfinished_bytes: logs.sum(List::Unfinished),
            overdue: now.monotonic.since(oldest + self.schedule.policy.age),
            deleted_bytes: logs.sum(List::Deleted),
            pinned_bytes: logs.sum(List::Pinned),
            held_bytes: logs.sum(List::Held),
            unrecorded_losses: logs.count(List::UnrecordedLoss) as u64,
            draining: self.schedule.draining.is_some(),
            grown_at: self.grown_at,
            ..Lag::default()
        }
    }
}

/// Returns when to check a file that last changed at `since`.
fn next_poll(since: MonotonicMs, polled_at: MonotonicMs, now: Now) -> MonotonicMs {
    if now.monotonic < since + QUIET_AFTER {
        MonotonicMs::ZERO
    } else {
        polled_at + QUIET_POLL_INTERVAL
    }
}
