//! Lets the simulation look into the lists.

use super::*;

impl<D: Disk> Tail<D> {
    /// Panics if the lists lack an upload that has become due, or have one that is not due.
    pub(crate) fn assert_lists_are_right(&mut self, now: Now) {
        let due_slots = self
            .known
            .logs
            .select(|_, log| self.known.schedule().urgency(log, now).is_some());
        assert_eq!(self.known.view(now).logs.all(List::Upload), due_slots);
    }

    /// A line for each log and each unidentified file that is waited for.
    pub(crate) fn describe_unsaved(&self) -> String {
        let mut lines = Vec::new();
        for log in self.known.logs.values() {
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
        for file in self.known.unidentified.values() {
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
