//! Chooses where a state waits between a hook and the state file.
//!
//! Hooks get a regular file and no pipe, because they may seek, truncate or sync it. A file in memory counts towards
//! the program's memory limit, so the file is in `--save-dir`. It moves to memory only if it would take the disk space
//! that the save or the hook needs.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use disk_space::{DiskSpace, User};
use tokio::time::timeout;

use super::kept;
use crate::scratch;

/// A disk with less free space counts as full. A large write can fail although some blocks are left.
const FREE_BYTES_MIN: u64 = 4 << 20;
/// Few disks take more than [`FREE_BYTES_MIN`] in this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(2);
const CHUNK_BYTES: usize = 64 << 10;

/// Creates the temporary files for a state.
pub(super) struct Spool<'a> {
    save_dir: Option<&'a Path>,
}

// === impl Spool ===

impl<'a> Spool<'a> {
    pub(super) fn new(save_dir: Option<&'a Path>) -> Self {
        Self { save_dir }
    }

    /// An empty file in `--save-dir`, if a state like the previous one fits there twice.
    pub(super) fn on_disk_for_save(&self) -> Option<File> {
        let dir = self.save_dir?;
        let previous_bytes = dir.join(kept::STATE).metadata().map_or(0, |it| it.len());
        let file = scratch::file_in(dir).ok()?;
        has_room(&file, previous_bytes.saturating_mul(2)).then_some(file)
    }

    pub(super) fn in_memory(&self) -> io::Result<File> {
        scratch::file(self.save_dir)
    }

    /// Moves the content of a file to memory, unless its disk has room for a copy.
    pub(super) fn make_room_for_copy(&self, file: File) -> io::Result<File> {
        if has_room(&file, file.metadata()?.len()) {
            return Ok(file);
        }
        self.move_to_memory(&file)
    }

    /// Copies a state for `--restore`. The hook may write it to the same disk, so room for another copy remains.
    pub(super) fn fill(&self, input: &mut dyn Read) -> io::Result<File> {
        let Some(mut file) = self.save_dir.and_then(|dir| scratch::file_in(dir).ok()) else {
            let mut file = self.in_memory()?;
            io::copy(input, &mut file)?;
            return Ok(file);
        };

        let mut chunk = vec![0; CHUNK_BYTES];
        let mut bytes = 0;
        loop {
            let length = input.read(&mut chunk)?;
            if length == 0 {
                return Ok(file);
            }
            let chunk = &chunk[..length];
            let new_bytes = bytes + length as u64;
            if !has_room(&file, new_bytes) || file.write_all(chunk).is_err() {
                file.set_len(bytes)?;
                let mut moved = self.move_to_memory(&file)?;
                io::copy(&mut chunk.chain(input), &mut moved)?;
                return Ok(moved);
            }
            bytes = new_bytes;
        }
    }

    /// Returns a copy in memory, and frees the disk space of `file`.
    pub(super) fn move_to_memory(&self, mut file: &File) -> io::Result<File> {
        let mut moved = self.in_memory()?;
        file.rewind()?;
        io::copy(&mut file, &mut moved)?;
        file.set_len(0)?;
        Ok(moved)
    }
}

/// Whether a file is on a disk that is full, so that a write of the hook may have failed.
pub(super) fn is_on_full_disk(file: &File) -> bool {
    !has_room(file, 0)
}

/// Runs a hook that writes to `output`, and returns whether the disk may have been full at any time.
///
/// A hook may fill the disk with a file of its own, ignore a failed write, and delete its file. The disk has room again
/// then, so the least room for the output is sampled while the hook runs.
pub(super) async fn watch_disk<T>(output: &File, hook: impl Future<Output = T>) -> (T, bool) {
    let written_bytes = || output.metadata().map_or(0, |it| it.len());
    let room_bytes = || written_bytes().saturating_add(free_bytes(output));

    let mut hook = pin!(hook);
    let mut room_bytes_min = u64::MAX;
    loop {
        let result = timeout(SAMPLE_INTERVAL, &mut hook).await;
        room_bytes_min = room_bytes_min.min(room_bytes());
        if let Ok(result) = result {
            return (result, room_bytes_min < written_bytes() + FREE_BYTES_MIN);
        }
    }
}

/// Whether the file system of a file has room for further bytes.
fn has_room(file: &File, bytes: u64) -> bool {
    free_bytes(file) >= bytes.saturating_add(FREE_BYTES_MIN)
}

fn free_bytes(file: &File) -> u64 {
    DiskSpace::of_file(file, User::Unprivileged).map_or(u64::MAX, DiskSpace::free_bytes)
}
