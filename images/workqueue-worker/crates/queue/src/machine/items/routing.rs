//! Notes the files that reach no stage while the outputs of one item are passed on.

use crate::id::StageName;

/// The notes about the item that is being passed on.
#[derive(Default)]
pub(crate) struct RoutingNotes {
    unrouted: Vec<StageName>,
    has_dropped_file: bool,
}

impl RoutingNotes {
    /// Forgets the notes about the previous item.
    pub(crate) fn begin(&mut self) {
        *self = Self::default();
    }

    /// Notes that the `split` stage with this name had no route for a file.
    pub(crate) fn note_unrouted(&mut self, stage: StageName) {
        self.unrouted.push(stage);
    }

    /// The name of the stage for each file without a route.
    pub(crate) fn take_unrouted(&mut self) -> Vec<StageName> {
        std::mem::take(&mut self.unrouted)
    }

    /// Notes that a file was dropped, because a result of another shape has its place.
    pub(crate) fn note_dropped_file(&mut self) {
        self.has_dropped_file = true;
    }

    pub(crate) fn has_dropped_file(&self) -> bool {
        self.has_dropped_file
    }
}
