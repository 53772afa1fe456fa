//! A log volume that is full from time to time. An append then fails, and changes only the file's modification time.

use std::collections::BTreeSet;

use super::{Bug, CHECKS_TO_NOTICE, State, World};

/// The number of checks in which the process notices a failed append, compares the file, and records the result.
const CHECKS_TO_RECORD: usize = 2 * CHECKS_TO_NOTICE;

#[derive(Default)]
pub(super) struct Volume {
    is_small: bool,
    is_full: bool,
    /// When the volume was last filled or freed.
    changed_ms: u64,
    /// The indexes of the files whose last append has failed.
    failed_files: BTreeSet<usize>,
}

impl World {
    pub(in crate::simulation) fn use_small_volume(&self) {
        self.state().volume.is_small = true;
    }
}

impl State {
    /// A volume stays full for several checks, because the process cannot know what happens between two of them.
    pub(super) fn fill_or_free_volume(&mut self) {
        if !self.volume.is_small {
            return;
        }
        self.begin_event();
        let may_change = !self.volume.is_full || self.checks_of_volume() >= CHECKS_TO_NOTICE;
        if may_change && self.rng.one_in(20) {
            self.volume.is_full = !self.volume.is_full;
            self.volume.changed_ms = self.now_ms;
            self.print(|| format!("the volume is full: {}", self.volume.is_full));
        }
    }

    /// How often the running process has checked its files since the volume was filled or freed.
    fn checks_of_volume(&self) -> usize {
        let checks_ms = self.checks_ms.iter();
        checks_ms.filter(|it| **it > self.volume.changed_ms).count()
    }

    pub(super) fn is_volume_seen_full(&self) -> bool {
        self.volume.is_full && self.bug != Some(Bug::NeverFull)
    }

    /// Begins an append, and returns whether the volume has room for it.
    pub(super) fn try_append(&mut self, index: usize) -> bool {
        if !self.volume.is_full {
            self.volume.failed_files.remove(&index);
            return true;
        }
        self.print(|| format!("an append to file {index} fails"));
        self.files[index].modified_ms = self.now_ms;
        self.volume.failed_files.insert(index);
        false
    }

    /// After a crash, allows a counted copy if the journal cannot know that the volume was freed.
    pub(super) fn excuse_unrecorded_failed_appends(&mut self, is_power_failure: bool) {
        let is_recorded = !is_power_failure && self.checks_of_volume() >= CHECKS_TO_RECORD;
        if self.volume.is_full || is_recorded {
            return;
        }
        for index in &self.volume.failed_files {
            let text = String::from_utf8_lossy(&self.files[*index].text);
            self.record
                .ambiguous
                .extend(text.lines().map(str::to_owned));
        }
    }
}
