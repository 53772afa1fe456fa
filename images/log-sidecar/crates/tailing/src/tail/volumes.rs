//! Remembers when the volumes of the logs were full.

use std::collections::BTreeMap;

use timestamps::MonotonicMs;

use crate::disk::{File, Inode};

/// The volumes by their device numbers.
#[derive(Default)]
pub(super) struct Volumes(BTreeMap<u64, Volume>);

#[derive(Default)]
struct Volume {
    checked_at: Option<MonotonicMs>,
    /// When a check first found room again. `NEVER` while the volume is full, and zero if it has never been full.
    full_until: MonotonicMs,
}

impl Volumes {
    /// Checks the volume of a file. All files that are checked at the same time share one system call.
    pub(super) fn check(&mut self, inode: Inode, file: &impl File, now: MonotonicMs) {
        let volume = self.0.entry(inode.device).or_default();
        if volume.checked_at.replace(now) == Some(now) {
            return;
        }
        volume.full_until = if file.is_on_full_volume() {
            MonotonicMs::NEVER
        } else {
            volume.full_until.min(now)
        };
    }

    /// Whether the volume of a file was full at `time`, or at any later check.
    pub(super) fn was_full_since(&self, inode: Inode, time: MonotonicMs) -> bool {
        let volume = self.0.get(&inode.device);
        volume.is_some_and(|volume| volume.full_until > time)
    }
}
