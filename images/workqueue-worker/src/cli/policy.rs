//! How `make` differs from `submit` in its files and messages.

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Policy {
    /// A client of a queue that has other users, and workers on any machine.
    Client,
    /// `make`, which is the only user of its queue, and runs the commands itself.
    Make,
}

impl Policy {
    /// Whether the worker sees the same files as this command, so that inputs need no upload.
    pub(super) fn shares_files_with_worker(self) -> bool {
        self == Self::Make
    }

    /// Whether ids cover content and relative paths, so that the project may be moved.
    pub(super) fn has_portable_ids(self) -> bool {
        self == Self::Make
    }

    /// Whether messages speak of submissions, and of the commands that manage them.
    pub(super) fn shows_submissions(self) -> bool {
        self == Self::Client
    }
}
