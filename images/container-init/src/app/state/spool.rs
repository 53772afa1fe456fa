//! Chooses where a state waits between a hook and the state file.
//!
//! Hooks get a regular file and no pipe, because they may seek, truncate or sync it. In memory, that file counts
//! towards the program's limit. In `--save-dir`, it takes space that the hook may need. A hook cannot be repeated, so
//! the place is chosen once, before the hook runs.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use disk_space::{DiskSpace, User};
use rustix::fs::{FallocateFlags, fallocate};
use tokio::time::timeout;

use super::kept;
use crate::scratch;

/// A disk has plenty of room if it has this much free space, and also [`PLENTY_FACTOR`] times the size of the state.
const PLENTY_BYTES: u64 = 1 << 30;
const PLENTY_FACTOR: u64 = 10;
/// Memory that must remain for the processes of a hook.
const HOOK_MEMORY_BYTES: u64 = 8 << 20;
/// A disk with less free space counts as full. A large write can fail although some blocks are left.
const FREE_BYTES_MIN: u64 = 128 << 10;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(2);

/// A file without a name for the input or the output of a hook.
pub(super) struct Spool {
    pub(super) file: File,
    place: Place,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Disk,
    Memory,
}

/// What a spool is for.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Save,
    /// A restore that ends before the program starts, or whose program is in another container.
    Restore,
    /// A restore whose program loads the state into this container's memory while the spool exists.
    RestoreIntoProgram,
}

/// The free bytes at both places.
#[derive(Clone, Copy, Debug)]
struct Room {
    disk: u64,
    memory: u64,
}

/// The disk was full while a hook wrote to it.
#[derive(Debug, thiserror::Error)]
#[error(
    "No space left in --save-dir while the hook ran, so its output may be incomplete; free twice the size of the state"
)]
pub(super) struct DiskWasFull;

// === impl Spool ===

impl Spool {
    /// An empty file for the output of a save hook.
    pub(super) fn for_save(save_dir: Option<&Path>) -> io::Result<Self> {
        let previous = save_dir.and_then(|dir| dir.join(kept::STATE).metadata().ok());
        Self::new(save_dir, Purpose::Save, previous.map_or(0, |it| it.len()))
    }

    /// An empty file for a state of this size. `is_loaded_here` says whether the hook passes the state to a program
    /// that runs in this container.
    pub(super) fn for_restore(
        save_dir: Option<&Path>,
        bytes: u64,
        is_loaded_here: bool,
    ) -> io::Result<Self> {
        let purpose = if is_loaded_here {
            Purpose::RestoreIntoProgram
        } else {
            Purpose::Restore
        };
        Self::new(save_dir, purpose, bytes)
    }

    fn new(save_dir: Option<&Path>, purpose: Purpose, state_bytes: u64) -> io::Result<Self> {
        if let Some(file) = save_dir.and_then(|dir| scratch::file_in(dir).ok()) {
            let room = Room {
                disk: free_bytes(&file),
                memory: processes::free_memory_bytes().saturating_sub(HOOK_MEMORY_BYTES),
            };
            let place = room.choose(purpose, state_bytes);
            tracing::debug!(?place, ?room, state_bytes, "chose the place of the state");
            if place == Place::Disk {
                return Ok(Self { file, place });
            }
        }
        Ok(Self {
            file: scratch::file(save_dir)?,
            place: Place::Memory,
        })
    }

    /// Runs a hook that writes to the spool.
    ///
    /// # Errors
    /// The hook has failed, or the disk was full. A hook may ignore a failed write, and then delete a file of its own,
    /// so the free space is sampled while it runs.
    pub(super) async fn fill_by(
        &self,
        hook: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        if self.place == Place::Memory {
            return hook.await;
        }
        let mut hook = pin!(hook);
        let mut free_min = u64::MAX;
        let mut output_max = u64::MAX;
        loop {
            let result = timeout(SAMPLE_INTERVAL, &mut hook).await;
            let (written, free) = (self.len(), free_bytes(&self.file));
            free_min = free_min.min(free);
            output_max = output_max.min(written.saturating_add(free));
            if let Ok(result) = result {
                result?;
                // The disk may have been full only between two samples. The output then ends where the room ended.
                if free_min.min(written.abs_diff(output_max)) < FREE_BYTES_MIN {
                    return Err(DiskWasFull.into());
                }
                return Ok(());
            }
        }
    }

    /// Writes the content to `output`, and returns its size. If the disk has no room for both, the spool gives its
    /// space back as it is read.
    pub(super) fn move_to(mut self, output: &mut dyn Write) -> io::Result<u64> {
        self.file.rewind()?;
        if self.place == Place::Memory || free_bytes(&self.file) / 2 > self.len() {
            return io::copy(&mut self.file, output);
        }
        let mut offset = 0;
        loop {
            let bytes = io::copy(&mut (&self.file).take(FREE_BYTES_MIN), output)?;
            if bytes == 0 {
                return Ok(offset);
            }
            // A file system without holes needs room for both.
            let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let _ = fallocate(&self.file, hole, offset, bytes);
            offset += bytes;
        }
    }

    fn len(&self) -> u64 {
        self.file.metadata().map_or(0, |it| it.len())
    }
}

// === impl Room ===

impl Room {
    /// For a save, `state_bytes` is the size of the previous state.
    fn choose(self, purpose: Purpose, state_bytes: u64) -> Place {
        let memory_needed = match purpose {
            // The size is unknown. Half is the most that the disk could take beside a copy that the hook makes there.
            Purpose::Save => state_bytes.max(self.disk / 2),
            Purpose::Restore => state_bytes,
            Purpose::RestoreIntoProgram => state_bytes.saturating_mul(2),
        };
        let has_plenty = self.disk >= PLENTY_BYTES.max(state_bytes.saturating_mul(PLENTY_FACTOR));
        let fits_on_disk = self.disk >= state_bytes.saturating_add(FREE_BYTES_MIN);
        if has_plenty || (memory_needed > self.memory && fits_on_disk) {
            Place::Disk
        } else {
            Place::Memory
        }
    }
}

fn free_bytes(file: &File) -> u64 {
    DiskSpace::of_file(file, User::Current).map_or(u64::MAX, DiskSpace::free_bytes)
}

#[cfg(test)]
mod tests {
    use super::Place::{Disk, Memory};
    use super::Purpose::{Restore, RestoreIntoProgram, Save};
    use super::Room;

    #[test]
    fn a_tight_disk_is_used_only_if_memory_is_tight_too() {
        for (purpose, state, disk, memory, expected) in [
            (Save, 40, 2000, 8000, Disk),
            (Save, 400, 2000, 8000, Memory),
            (Save, 0, 8, 8000, Memory),
            (Save, 40, 84, 10, Disk),
            (Save, 0, 84, 10, Disk),
            (Save, 30, 34, 20, Disk),
            (Save, 40, 30, 10, Memory),
            (Restore, 40, 2000, 8000, Disk),
            (Restore, 10, 29, 50, Memory),
            (Restore, 60, 124, 50, Disk),
            (RestoreIntoProgram, 40, 84, 50, Disk),
            (RestoreIntoProgram, 40, 30, 50, Memory),
        ] {
            let room = Room {
                disk: disk << 20,
                memory: memory << 20,
            };
            let place = room.choose(purpose, state << 20);
            assert_eq!(place, expected, "{purpose:?} of {state} MiB, {room:?}");
        }
    }
}
