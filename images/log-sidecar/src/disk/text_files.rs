//! Tells text files from others, such as heap dumps and sockets, for `skip-binary`.

use std::collections::HashMap;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use memchr::memmem;
use tailing::disk::{File, Found, Stat};

use super::archive_format::Format;
use super::metadata::open_without_blocking;

/// How much of the beginning of a file is judged.
const SAMPLE_BYTES: usize = 8 * 1024;
/// Text has fewer control characters than one in this many. Random bytes have one in ten.
const CHARACTERS_PER_CONTROL: usize = 50;

/// The verdicts of the last search.
#[derive(Default)]
pub(super) struct TextFiles {
    verdicts: HashMap<PathBuf, (Stat, Kind)>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Text,
    /// The file can still become either kind.
    Empty,
    Other,
}

impl TextFiles {
    /// Removes the files that are not known to be text, among those for which `is_judged` is true. `as_log` makes the
    /// reader with which an open file would be saved.
    pub(super) fn retain<F: File>(
        &mut self,
        files: &mut Vec<Found>,
        is_judged: impl Fn(&Path) -> bool,
        as_log: fn(&Path, Arc<fs::File>) -> F,
    ) {
        let earlier = std::mem::take(&mut self.verdicts);
        files.retain(|Found { path, stat, .. }| {
            if is_named_like_log(path) || !is_judged(path) {
                return true;
            }
            let known = earlier.get(path).filter(|(it, _)| it.inode == stat.inode);
            let kind = match known {
                Some((old, kind)) if old == stat => *kind,
                Some((old, Kind::Text)) if old.size < stat.size || stat.size == 0 => Kind::Text,
                // Opening the file for its upload reports the error.
                _ => judge(path, as_log).unwrap_or(Kind::Text),
            };
            self.verdicts.insert(path.clone(), (*stat, kind));
            kind == Kind::Text
        });
    }

    /// The files that are not saved, in order.
    pub(super) fn others(&self) -> Vec<PathBuf> {
        let others = self.verdicts.iter().filter(|(_, it)| it.1 == Kind::Other);
        let mut paths: Vec<PathBuf> = others.map(|(path, _)| path.clone()).collect();
        paths.sort();
        paths
    }

    /// Whether only a further search can notice the first lines of a file.
    pub(super) fn has_empty(&self) -> bool {
        self.verdicts.values().any(|(_, kind)| *kind == Kind::Empty)
    }
}

/// Such files are saved whatever they contain.
pub(super) fn is_named_like_log(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    memmem::find(name.as_encoded_bytes(), b".log").is_some()
}

fn judge<F: File>(path: &Path, as_log: fn(&Path, Arc<fs::File>) -> F) -> io::Result<Kind> {
    if !fs::metadata(path)?.is_file() {
        return Ok(Kind::Other);
    }
    let file = Arc::new(open_without_blocking(path)?);
    let mut magic = [0; 4];
    file.read_at(&mut magic, 0)?;

    let mut sample = Vec::new();
    if let Some(format) = Format::of(magic) {
        // An archive that is still being written is judged by its beginning, or again after its next change.
        let content = format.reader(&file);
        let result = content.and_then(|it| it.take(SAMPLE_BYTES as u64).read_to_end(&mut sample));
        if result.is_err() && sample.is_empty() {
            return Ok(Kind::Other);
        }
    } else {
        // This skips the zeros that `copytruncate` leaves before the text, and those of a preallocated file after it.
        let file = as_log(path, file);
        sample.resize(file.stat()?.size.min(SAMPLE_BYTES as u64) as usize, 0);
        let length = file.read_at(&mut sample, 0)?;
        sample.truncate(length);
    }
    Ok(kind_of(&sample))
}

fn kind_of(sample: &[u8]) -> Kind {
    let pairs = sample.as_chunks::<2>().0;
    let is_utf16 = |unit: fn([u8; 2]) -> u16| {
        let units = || pairs.iter().map(|pair| unit(*pair));
        // Almost any bytes are valid UTF-16, so a file without a byte order mark must be mostly ASCII.
        let is_likely = units().next() == Some(0xfeff)
            || units().filter(|unit| *unit < 0x80).count() * 2 > pairs.len();
        is_likely && has_few_controls(units())
    };
    if sample.is_empty() {
        Kind::Empty
    } else if has_few_controls(sample.iter().copied().map(u16::from))
        || is_utf16(u16::from_le_bytes)
        || is_utf16(u16::from_be_bytes)
    {
        Kind::Text
    } else {
        Kind::Other
    }
}

fn has_few_controls(characters: impl ExactSizeIterator<Item = u16>) -> bool {
    let length = characters.len();
    // Terminal output has the characters from the bell to the carriage return, and escape sequences.
    let is_control = |character: &u16| matches!(character, 0..=0x06 | 0x0e..=0x1a | 0x1c..=0x1f);
    characters.filter(is_control).count() * CHARACTERS_PER_CONTROL < length
}
