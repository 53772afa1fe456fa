//! The disk as the process sees it: the logs, and its journal.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Bug, World};
use crate::disk::{
    Disk, File, FileFingerprint, Found, Inode, Neighbour, Stat, Window, Writers, fingerprint_now,
};
use crate::fingerprint::Fingerprint;
use crate::journal::Medium;

pub(in crate::simulation) struct SimDisk(pub(in crate::simulation) Arc<World>);
pub(in crate::simulation) struct SimMedium(pub(in crate::simulation) Arc<World>);

/// An open file.
pub(in crate::simulation) struct SimFile {
    world: Arc<World>,
    /// Index of the file in `State::files`.
    index: usize,
}

// === impl SimDisk ===

impl Disk for SimDisk {
    type File = SimFile;

    fn find(&self) -> (Vec<Found>, Vec<(PathBuf, String)>) {
        let mut state = self.0.state();
        if state.step().is_err() {
            return Default::default();
        }
        if let Some(copying) = &mut state.copying {
            copying.is_found = true;
        }

        let mut found = Vec::new();
        for (path, index) in &state.paths {
            let is_log = path.extension().is_some_and(|extension| extension == "log");
            if !is_log && !state.matches_rotated {
                continue;
            }
            let stream: Arc<str> = path.file_name().unwrap().to_string_lossy()[..1].into();
            let parent = if state.has_date_dirs { "{date}" } else { "p" };
            found.push(Found {
                path: path.clone(),
                stat: state.files[*index].stat(),
                dir: format!("{parent}/{stream}").into(),
                stream,
            });
        }
        state.print(|| "search".to_owned());
        (found, Vec::new())
    }

    fn neighbours(&self, _: &Path) -> Vec<Neighbour> {
        let state = self.0.state();
        let neighbours = state.paths.iter().map(|(path, index)| Neighbour {
            path: path.clone(),
            number: state.files[*index].inode.number,
        });
        neighbours.collect()
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let mut state = self.0.state();
        state.step()?;
        let index = *state.paths.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(state.files[index].stat())
    }

    fn open_max(&self) -> usize {
        self.0.state().open_max
    }

    fn open(&self, path: &Path) -> io::Result<SimFile> {
        let mut state = self.0.state();
        state.step()?;
        let index = *state.paths.get(path).ok_or(io::ErrorKind::NotFound)?;
        state.files[index].open += 1;
        Ok(SimFile {
            world: Arc::clone(&self.0),
            index,
        })
    }

    fn remove(&self, path: &Path, inode: Inode) -> io::Result<bool> {
        let mut state = self.0.state();
        state.step()?;
        let index = state.paths.get(path).copied();
        let Some(index) = index.filter(|index| state.files[*index].inode == inode) else {
            return Ok(false);
        };
        state.print(|| format!("the process deletes file {index}"));
        state.paths.remove(path);
        state.files[index].links = 0;
        Ok(true)
    }
}

// === impl SimFile ===

impl Drop for SimFile {
    fn drop(&mut self) {
        // A failed assertion may still hold the lock.
        if !std::thread::panicking() {
            let mut state = self.world.0.lock();
            state.files[self.index].open -= 1;
        }
    }
}

impl File for SimFile {
    fn stat(&self) -> io::Result<Stat> {
        let mut state = self.world.state();
        state.step()?;
        let file = &state.files[self.index];
        let is_being_decompressed = state.now_ms < file.decompressed_ms;
        let stat = file.stat();
        let size = file.text.len() as u64;
        Ok(Stat {
            unclear: is_being_decompressed,
            size: if is_being_decompressed { 0 } else { size },
            has_padding: size < stat.size,
            ..stat
        })
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.world.state();
        state.step()?;
        let is_saving = state.is_saving;
        let file = &mut state.files[self.index];
        let length = file.read_at(buffer, offset);
        let has_read_end = offset + length as u64 == file.text.len() as u64;
        // A file that is only compared or uploaded does not count as seen.
        if !is_saving && has_read_end && !file.text.is_empty() {
            file.was_seen = true;
            let mut start = usize::try_from(offset).unwrap();
            if !file.read.is_empty() {
                start = start.min(file.read.start);
            }
            file.read = start..file.text.len();
        }
        Ok(length)
    }

    fn fingerprint(&self, end: u64) -> io::Result<Option<FileFingerprint>> {
        let mut state = self.world.state();
        if !state.has_compared(self.index, end) {
            return Ok(None);
        }
        if state.bug == Some(Bug::EndsAlone)
            && let Some(other) = state.file_with_same_ends(self.index, end)
        {
            let end = usize::try_from(end).unwrap();
            let text = &state.files[other].text[..end];
            let fingerprint = Fingerprint::read(text, end as u64)?;
            let modified_at = state.files[self.index].stat().modified_at;
            return Ok(Some(FileFingerprint {
                fingerprint,
                modified_at,
            }));
        }

        let was_saving = std::mem::replace(&mut state.is_saving, true);
        drop(state);
        let result = fingerprint_now(self, end);
        self.world.set_saving(was_saving);
        result.map(Some)
    }

    fn is_on_full_volume(&self) -> bool {
        self.world.state().is_volume_seen_full()
    }

    fn writers(&self) -> Writers {
        self.world.state().writers(self.index)
    }

    fn sync(&self) {
        let mut state = self.world.state();
        if state.step().is_ok() && state.bug != Some(Bug::NoSync) {
            let file = &mut state.files[self.index];
            file.synced = file.text.len();
        }
    }

    fn window(&self, end: u64) -> io::Result<Option<Window>> {
        let mut state = self.world.state();
        state.step()?;
        let window = state.files[self.index].window(end);
        Ok(match state.bug {
            Some(Bug::NoWindow) => window.map(|_| Window { end, hash: 0 }),
            _ => window,
        })
    }
}

// === impl SimMedium ===

impl Medium for SimMedium {
    fn append(&self, lines: &[u8]) -> io::Result<()> {
        let mut state = self.0.state();
        state.step()?;
        state.unsynced_journal.extend(lines);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.state();
        state.step()?;
        let lines = std::mem::take(&mut state.unsynced_journal);
        state.synced_journal.extend(lines);
        Ok(())
    }

    fn replace(&self, lines: &mut dyn Iterator<Item = Vec<u8>>) -> io::Result<()> {
        let lines = lines.flatten().collect();
        let mut state = self.0.state();
        // A crash leaves the old lines or the new ones.
        let result = state.step();
        if result.is_ok() || state.faults.one_in(2) {
            state.unsynced_journal.clear();
            state.synced_journal = lines;
        }
        result
    }
}
