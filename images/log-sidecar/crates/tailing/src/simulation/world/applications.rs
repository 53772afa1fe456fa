//! Lets applications and their tools change logs: write, rotate, copy and empty, compress, delete.
//!
//! Some things would lose lines whatever log-sidecar did, and are left out or recorded for the judge:
//! a rotated name that no pattern matches, for example, is found only if the file was seen before.

use std::path::{Path, PathBuf};

use timestamps::WallNs;

use super::{Copying, SimInode, State};
use crate::disk::{Inode, WINDOW_BYTES};

const DIR: &str = "/logs";
/// Where rotated logs are, if the application moves them.
const ROTATED_DIR: &str = "/logs/old";
/// A file that is written anew from time to time. Its first and its last kilobyte are always the same.
pub(in crate::simulation) const REPORT: &str = "/logs/r.log";
/// A copy is emptied after this time at the latest.
const COPY_MS: u64 = 8_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ReportChange {
    Touch,
    Rotate,
    Rewrite,
    Replace,
}

impl State {
    /// An application writes, or something happens to its files.
    pub(super) fn act(&mut self, rotates: bool) {
        self.begin_event();
        if self.has_report && self.rng.one_in(8) {
            let change = *self.rng.pick(&[
                ReportChange::Touch,
                ReportChange::Rotate,
                ReportChange::Rewrite,
                ReportChange::Replace,
            ]);
            self.scenario.push((self.now_ms, format!("{change:?}")));
            return self.change_report(change, rotates);
        }
        let name = *self.rng.pick(&["a.log", "b.log"]);
        let path = Path::new(DIR).join(name);
        let action = if rotates { self.rng.below(20) } else { 20 };
        self.scenario
            .push((self.now_ms, format!("{action} {name}")));
        if action < 4 {
            let name = ["rotate", "copy", "finish copy", "compress"][action];
            self.print(|| format!("{name} {}", path.display()));
        }

        match action {
            0 => self.rotate(&path),
            1 => self.copy(&path),
            2 => self.finish_copy(),
            3 => self.compress(),
            4 if self.rng.one_in(4) => self.compress_again(),
            _ if self.now_ms < self.quiet_until_ms => {}
            _ => self.write(&path),
        }
    }

    /// Creates a file, and returns its index in `files`.
    pub(super) fn create(&mut self, path: &Path, text: Vec<u8>) -> usize {
        let index = self.files.len();
        // The clock of a file system is coarse, but two files that are alive never have the same time.
        let born_ns = if self.has_no_birth_times {
            0
        } else {
            self.now_ms * 1_000_000 + index as u64
        };
        let inode = Inode {
            device: 1,
            number: self.free_number(),
            born_at: WallNs::new(born_ns),
        };
        self.print(|| format!("file {index} is {} at {}", inode.number, path.display()));
        self.record.note_text(inode, &text);
        self.files.push(SimInode::new(inode, text, self.now_ms));
        self.paths.insert(path.to_owned(), index);
        index
    }

    /// Returns the inode number for a new file. The number of a deleted and closed file is reused at once.
    fn free_number(&self) -> u64 {
        let number = self
            .files
            .iter()
            .find(|file| file.is_free())
            .map(|file| file.inode.number);
        let is_unused = |number: &u64| {
            self.files
                .iter()
                .filter(|file| file.inode.number == *number)
                .into_iter()
                .all(SimInode::is_free)
        };
        number.filter(is_unused).unwrap_or_else(|| {
            let numbers = self.files.iter().map(|file| file.inode.number);
            numbers.max().unwrap_or(10) + 1
        })
    }

    pub(super) fn write(&mut self, path: &Path) {
        let index = match self.paths.get(path) {
            Some(index) => *index,
            None => self.create(path, Vec::new()),
        };
        self.write_to(index, path);
    }

    /// Adds some lines to a file, which was opened at `path`.
    pub(super) fn write_to(&mut self, index: usize, path: &Path) {
        let copying = self.copying.filter(|copying| copying.file == index);
        if copying.is_some_and(|copying| !self.may_write_during(&copying)) {
            return;
        }
        if !self.try_append(index) {
            return;
        }

        for _ in 0..=self.rng.below(4) {
            self.line_count += 1;
            // Some lines are longer than a piece in which log-sidecar reads.
            let length = if self.rng.one_in(12) {
                700
            } else {
                self.rng.below(30)
            };
            let start = format!("{}-{}{}-", path.display(), self.host, self.line_count);
            self.print(|| format!("write {start} to file {index}"));
            let line = start + &"x".repeat(length);

            let file = &mut self.files[index];
            file.text.extend(line.as_bytes());
            file.text.push(b'\n');
            file.padding = file.padding.saturating_sub(line.len() + 1);
            if file.links == 0 {
                self.record.endangered.insert(line.clone(), self.now_ms);
            }
            self.record.note_text(file.inode, line.as_bytes());
        }

        // Mapped memory is written to without changing the time of the file.
        let is_mapped = self.files[index].padding > 0 && self.rng.one_in(2);
        if !is_mapped {
            self.files[index].modified_ms = self.now_ms;
        }
        if self.adds_padding && self.rng.one_in(4) {
            self.files[index].padding = 4 + self.rng.below(400);
            self.files[index].modified_ms = self.now_ms;
        }
    }

    /// Whether lines may be written between a copy and the emptying of its file. Only then can the process distinguish
    /// them from lines of the next log: it has compared both files, or it knows a long copy, and the first lines after
    /// that come at once.
    fn may_write_during(&self, copying: &Copying) -> bool {
        let is_long_copy = self.files[copying.copy].text.len() as u64 > 2 * WINDOW_BYTES;
        let is_at_once = self.crashes_left == 0 && self.now_ms == copying.begun_ms;
        copying.was_seen && (copying.is_compared || is_at_once && is_long_copy)
    }

    /// Writes the report anew, or changes its time only. The lines of the old report may be lost if it keeps no
    /// name.
    pub(super) fn change_report(&mut self, change: ReportChange, rotates: bool) {
        let path = Path::new(REPORT);
        let old = self.paths.get(path).copied();

        if let Some(index) = old
            && change == ReportChange::Touch
        {
            self.print(|| format!("touch file {index}"));
            let file = &mut self.files[index];
            file.modified_ms = self.now_ms.max(file.modified_ms + 1);
            file.is_touched = true;
            return;
        }

        let text = self.new_report();
        // Under a name that no pattern matches, the old report might never be found.
        if old.is_some() && change == ReportChange::Rotate && rotates && self.matches_rotated {
            self.rotate(path);
            self.create(path, text);
            return;
        }

        let Some(index) = old else {
            self.create(path, text);
            return;
        };
        self.erase(index, 0);
        if change == ReportChange::Rewrite {
            let file = &mut self.files[index];
            let modified_ms = self.now_ms.max(file.modified_ms + 1);
            self.record.note_text(file.inode, &text);
            file.replace(text, modified_ms);
            file.is_touched = false;
        } else {
            self.paths.remove(path);
            self.files[index].links = 0;
            self.create(path, text);
        }
    }

    /// The text of a report, with one to three lines between two equal banners.
    fn new_report(&mut self) -> Vec<u8> {
        let banner = "=".repeat(1023);
        let count = 1 + self.rng.below(3);
        let mut text = format!("{banner}\n");
        let mut lines = Vec::new();
        for number in 0..count {
            let line = format!("{REPORT}-{}{:08}-{number}", self.host, self.line_count);
            text.push_str(&line);
            text.push('\n');
            lines.push(line);
        }
        text.push_str(&banner);
        text.push('\n');

        self.line_count += 1;
        self.print(|| format!("report {}", lines.join(", ")));

        text.into_bytes()
    }

    /// Renames `a.log` to `a.log.1`, and all older logs.
    pub(super) fn rotate(&mut self, path: &Path) {
        let Some(index) = self.paths.get(path).copied() else {
            return;
        };
        // Under a name that no pattern matches, a file is only found if the process has it open.
        let can_be_found = self.matches_rotated || self.files[index].open > 0;
        let is_copied = self.copying.is_some_and(|copying| copying.file == index);
        if can_be_found && !is_copied {
            self.paths.remove(path);
            let rotated = self.shift_rotated(path);
            self.paths.insert(rotated, index);
        }
    }

    /// Renames all rotated logs, and returns the free name for the newest.
    fn shift_rotated(&mut self, path: &Path) -> PathBuf {
        let dir = if self.moves_to_dir { ROTATED_DIR } else { DIR };
        let name = path.file_name().unwrap().display();
        let numbered = |number: u32| PathBuf::from(format!("{dir}/{name}.{number}"));
        let free = (1..)
            .find(|number| !self.paths.contains_key(&numbered(*number)))
            .unwrap();
        for number in (1..free).rev() {
            let index = self.paths.remove(&numbered(number)).unwrap();
            self.paths.insert(numbered(number + 1), index);
        }
        numbered(1)
    }

    /// Begins what logrotate calls `copytruncate`.
    pub(super) fn copy(&mut self, path: &Path) {
        let Some(index) = self.paths.get(path).copied() else {
            return;
        };
        let file = &self.files[index];
        // Under a name that no pattern matches, a copy is only found if its original was seen before.
        let can_be_found = self.matches_rotated || file.was_seen && file.open > 0;
        if self.copying.is_some() || file.text.is_empty() || !can_be_found {
            return;
        }

        let text = file.text.clone();
        let was_seen = file.was_seen && self.emptied_ms < self.now_ms;
        let copy_path = self.shift_rotated(path);
        let copy = self.create(&copy_path, text);
        self.files[copy].original_modified_ms = Some(self.files[index].modified_ms);
        self.copying = Some(Copying {
            file: index,
            copy,
            begun_ms: self.now_ms,
            was_seen,
            is_found: false,
            is_compared: false,
        });
    }

    /// Empties the file that was copied, unless the copy takes longer to reach the disk. A copy never takes
    /// longer while the process may still crash, because a new process could not determine which file it was copied
    /// from.
    pub(super) fn continue_copy(&mut self) {
        let may_take_longer = self.crashes_left == 0 && self.matches_rotated && self.rng.one_in(2);
        match &mut self.copying {
            Some(copying) if may_take_longer && self.now_ms - copying.begun_ms < COPY_MS => {
                copying.is_compared = copying.is_found;
            }
            _ => self.finish_copy(),
        }
    }

    pub(super) fn finish_copy(&mut self) {
        if let Some(Copying { file, copy, .. }) = self.copying.take() {
            self.erase(
                file,
                self.files[copy].text.len().min(self.files[file].text.len()),
            );
            self.print(|| format!("file {file} is emptied"));
            self.files[file].replace(Vec::new(), self.now_ms);
            self.emptied_ms = self.now_ms;
        }
    }

    /// Replaces a rotated log by a compressed file with the same content.
    pub(super) fn compress(&mut self) {
        let is_rotated = |path: &Path| {
            path.extension()
                .is_some_and(|extension| extension != "log" && extension != "gz")
        };
        let is_copy = |index| self.copying.is_some_and(|copying| copying.copy == index);
        let found = self.paths.iter().find(|(path, index)| {
            // A copy is compressed when its file is empty. Under a name that no pattern matches, a compressed file is
            // only found if its original was seen before.
            let can_be_found = self.matches_rotated || self.files[**index].was_seen;
            is_rotated(path) && can_be_found && !is_copy(**index)
        });
        let Some((path, index)) = found.map(|(path, index)| (path.clone(), *index)) else {
            return;
        };
        self.paths.remove(&path);
        let compressed = PathBuf::from(format!("{}.{}.gz", path.display(), self.files.len()));
        self.replace_by_compressed(index, &compressed);
        if self.is_like_logrotate {
            let file = &self.files[index];
            let modified_ms = file.original_modified_ms.unwrap_or(file.modified_ms);
            self.files[self.paths[&compressed]].modified_ms = modified_ms;
        }
    }

    /// Decompresses a file and compresses it again. Like gzip, both steps keep the time of the last write.
    pub(super) fn compress_again(&mut self) {
        let is_compressed =
            |path: &Path| path.extension().is_some_and(|extension| extension == "gz");
        let Some((path, index)) = self
            .paths
            .iter()
            .find(|(path, _)| is_compressed(path))
            .map(|(path, index)| (path.clone(), *index))
        else {
            return;
        };
        if self.matches_rotated || self.files[index].was_seen {
            self.print(|| format!("compress {} anew", path.display()));
            self.replace_by_compressed(index, &path);
            let copy = self.paths[&path];
            self.files[copy].modified_ms = self.files[index].modified_ms;
        }
    }

    fn replace_by_compressed(&mut self, index: usize, compressed: &Path) {
        let text = self.files[index].text.clone();
        self.files[index].links = 0;
        // The number of the old file is taken until the compressed file is there.
        self.files[index].open += 1;
        let copy = self.create(compressed, text);
        self.files[copy].decompressed_ms = self.now_ms + self.rng.draw() % 4_000;
        self.files[copy].is_compressed = true;
        self.files[index].open -= 1;
    }

    /// Deletes an old file that the process has open, so that nothing is lost. A crash would lose it.
    pub(super) fn delete(&mut self) {
        self.begin_event();
        if self.rng.one_in(20) {
            self.delete_rotated();
        }
    }

    pub(super) fn delete_rotated(&mut self) {
        let is_old = |path: &Path| path.extension().is_some_and(|extension| extension != "log");
        let Some((path, index)) = self
            .paths
            .iter()
            .find(|(path, index)| is_old(path) && self.files[**index].open > 0)
            .map(|(path, index)| (path.clone(), *index))
        else {
            return;
        };
        if self.crashes_left == 0 {
            self.print(|| format!("file {index} is gone"));
            self.paths.remove(&path);
            self.files[index].links = 0;
        }
    }
}
