//! Reads compressed files as if they were not compressed.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::{self, Read};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use flate2::read::MultiGzDecoder;
use parking_lot::Mutex;
use tailing::disk::{Inode, Stat, WINDOW_BYTES, Window};
use tailing::object::PIECE_BYTES;
use timestamps::WallNs;

use super::archive_format::Format;
use super::hole;
use super::members::{Members, Position};
use super::offset_reader::OffsetReader;
use super::saved_holes::{Revision, SavedHoles};

/// A compressed file counts as complete when it has not changed for this long. When a program like gzip has
/// finished, it gives the file the time of the original.
const COMPLETE_AFTER: Duration = Duration::from_secs(2);
/// The size of a compressed file is kept in memory until it was not needed for this long.
const REMEMBERED: Duration = Duration::from_mins(10);

/// An open compressed file.
pub(super) struct Compressed {
    file: Arc<fs::File>,
    format: Format,
    contents: Arc<Contents>,
    /// The reader of the last call, which can continue if the next call reads what follows.
    reading: Mutex<Option<Reading>>,
    members: Mutex<Members>,
}

/// The uncompressed sizes of all compressed files. A background thread reads each file once to find
/// them out, which may take minutes.
#[derive(Default)]
pub(super) struct Contents {
    state: Mutex<State>,
    /// Decides where the content of a file with a leading hole begins.
    pub(super) holes: SavedHoles,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<Version, Entry>,
    /// Number of entries after old ones were last removed. They are removed again when that number has doubled.
    cleaned_count: usize,
    /// Files that are still to be read.
    queue: VecDeque<(Version, Arc<fs::File>, Format)>,
    has_thread: bool,
}

/// A compressed file after its last write: the file, its compressed size, and the time of the write.
type Version = (Inode, u64, WallNs);

struct Entry {
    /// `None` until the file was read.
    content: Option<Content>,
    used: Instant,
}

/// Facts about the uncompressed content.
#[derive(Clone, Copy, Default)]
struct Content {
    size: u64,
    signature: Window,
    edge: Window,
    is_damaged: bool,
    /// See [`Reading::hole`].
    hole: Option<Revision>,
}

/// A reader of compressed content, which can only go forward. It keeps the last bytes, because callers that
/// read lines go back to the beginning of a line.
struct Reading {
    reader: Box<dyn Read + Send>,
    /// Size and modification time of the compressed file when the reading began.
    written: (u64, SystemTime),
    /// If the content has a leading hole: the revision of [`SavedHoles`] that has decided about it.
    hole: Option<Revision>,
    recent: Vec<u8>,
    /// Position after the last byte of `recent`.
    end: u64,
}

/// Whether a file was written so recently that the program that compresses it may not have finished.
pub(super) fn may_be_incomplete(stat: &Stat) -> bool {
    let modified = UNIX_EPOCH + stat.modified_at.since(WallNs::ZERO);
    modified.elapsed().is_ok_and(|age| age < COMPLETE_AFTER)
}

/// Returns the size and the modification time of a file.
fn last_write(file: &fs::File) -> io::Result<(u64, SystemTime)> {
    let metadata = file.metadata()?;
    Ok((metadata.len(), metadata.modified()?))
}

// === impl Compressed ===

impl Compressed {
    /// Recognises a compressed file by its first bytes.
    pub(super) fn new(
        magic: [u8; 4],
        file: &Arc<fs::File>,
        contents: &Arc<Contents>,
    ) -> Option<Self> {
        Some(Self {
            file: Arc::clone(file),
            format: Format::of(magic)?,
            contents: Arc::clone(contents),
            reading: Mutex::default(),
            members: Mutex::default(),
        })
    }

    /// Replaces the compressed size by the uncompressed one. The result is `unclear` until the file is complete
    /// and was read, unless it is a growing gzip log.
    ///
    /// # Errors
    /// `InvalidData` for a damaged file.
    pub(super) fn stat(&self, compressed: Stat) -> io::Result<Stat> {
        let content = self.content(&compressed);
        if content.is_some_and(|content| content.is_damaged) {
            let message = self.format.damage();
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(Stat {
            size: content.map_or(0, |content| content.size),
            unclear: content.is_none(),
            is_compressed: true,
            compressed_size: compressed.size,
            // A part of a member changes the time and not the text, which must not count as written again.
            is_touched: compressed.is_touched || self.members.lock().has_partial(compressed.size),
            ..compressed
        })
    }

    /// Facts about the uncompressed content; `None` until the file was read.
    fn content(&self, compressed: &Stat) -> Option<Content> {
        let is_quiet = !may_be_incomplete(compressed);
        if self.format == Format::Gzip
            && let Some(size) = self
                .members
                .lock()
                .text_size(&self.file, compressed.size, is_quiet)
        {
            // The windows of a growing log are read on demand.
            return Some(Content {
                size,
                ..Content::default()
            });
        }
        if !is_quiet {
            return None;
        }
        let version = (compressed.inode, compressed.size, compressed.modified_at);
        self.contents.find(version, &self.file, self.format)
    }

    /// The window at `end`, if it is known without reading the file.
    pub(super) fn window(&self, compressed: &Stat, end: u64) -> Option<Window> {
        let content = self.content(compressed)?;
        [content.signature, content.edge]
            .into_iter()
            .find(|window| end > 0 && window.end == end)
    }

    /// Reads the uncompressed content from its beginning, independently of other readers.
    pub(super) fn reader(&self) -> io::Result<Box<dyn Read + Send>> {
        Ok(Reading::new(self.format, &self.file, &self.contents.holes)?.reader)
    }

    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut last_reading = self.reading.lock();
        // The file may have been overwritten, as by `gzip -c app.log > app.log.1.gz`.
        let written = last_write(&self.file)?;
        let start = self.members.lock().start_before(&self.file, offset);
        let can_continue = |reading: &Reading| {
            reading.written == written
                && reading.start() <= offset
                && start.is_none_or(|start| start.text <= reading.end)
                && !self.contents.is_stale(reading.hole)
        };
        let mut reading = match (last_reading.take().filter(can_continue), start) {
            (Some(reading), _) => reading,
            (None, Some(start)) => Reading::from_member(&self.file, start)?,
            (None, None) => Reading::new(self.format, &self.file, &self.contents.holes)?,
        };
        let length = reading.read_at(buffer, offset)?;

        // A reader at the end of the file is of no use for the next call.
        if reading.end >= offset + buffer.len() as u64 {
            *last_reading = Some(reading);
        }
        Ok(length)
    }
}

// === impl Contents ===

impl Contents {
    pub(super) fn new(holes: SavedHoles) -> Self {
        Self {
            state: Mutex::default(),
            holes,
        }
    }

    fn is_stale(&self, hole: Option<Revision>) -> bool {
        hole.is_some_and(|revision| revision != self.holes.revision())
    }

    /// Returns the facts about a file's content. If the file was not read yet, queues it and returns `None`.
    fn find(
        self: &Arc<Self>,
        version: Version,
        file: &Arc<fs::File>,
        format: Format,
    ) -> Option<Content> {
        let mut state = self.state.lock();
        if let Some(entry) = state.entries.get_mut(&version)
            && !self.is_stale(entry.content.and_then(|content| content.hole))
        {
            entry.used = Instant::now();
            return entry.content;
        }

        let is_remembered =
            |entry: &Entry| entry.content.is_none() || entry.used.elapsed() < REMEMBERED;
        if state.entries.len() > 2 * state.cleaned_count {
            state.entries.retain(|_, entry| is_remembered(entry));
            state.cleaned_count = state.entries.len();
        }
        state.entries.insert(version, Entry::new(None));
        state.queue.push_back((version, Arc::clone(file), format));
        if !state.has_thread {
            let contents = Arc::clone(self);
            let thread = thread::Builder::new().name("decompress".to_owned());
            state.has_thread = thread.spawn(move || contents.read_queued()).is_ok();
        }
        None
    }

    /// Reads all files of the queue.
    fn read_queued(&self) {
        loop {
            let mut state = self.state.lock();
            let Some((version, file, format)) = state.queue.pop_front() else {
                state.has_thread = false;
                return;
            };
            drop(state);

            let damaged = Content {
                is_damaged: true,
                ..Content::default()
            };
            let content = Content::read(format, &file, &self.holes).unwrap_or(damaged);
            let mut state = self.state.lock();
            state.entries.insert(version, Entry::new(Some(content)));
        }
    }
}

// === impl Entry ===

impl Entry {
    fn new(content: Option<Content>) -> Self {
        Self {
            content,
            used: Instant::now(),
        }
    }
}

// === impl Content ===

impl Content {
    fn read(format: Format, file: &Arc<fs::File>, holes: &SavedHoles) -> io::Result<Self> {
        let mut reading = Reading::new(format, file, holes)?;
        let mut signature = Window::default();
        while reading.advance()? > 0 {
            if signature.end < WINDOW_BYTES {
                let length = reading.recent.len().min(WINDOW_BYTES as usize);
                signature = Window::over(length as u64, &reading.recent[..length]);
            }
        }
        let edge = Window::over(reading.end, &reading.recent);
        Ok(Self {
            size: reading.end,
            signature,
            edge,
            is_damaged: false,
            hole: reading.hole,
        })
    }
}

// === impl Reading ===

impl Reading {
    /// Begins to read the log in a file, which may follow a hole.
    fn new(format: Format, file: &Arc<fs::File>, holes: &SavedHoles) -> io::Result<Self> {
        let mut reading = Self::with_zeros(format, file)?;
        reading.reader = hole::skip(reading.reader, |hole| {
            reading.hole = Some(holes.revision());
            let mut whole = Self::with_zeros(format, file)?;
            holes.includes(hole, |buffer, offset| whole.read_at(buffer, offset))
        })?;
        Ok(reading)
    }

    /// Begins to read a gzip file at one of its members.
    fn from_member(file: &Arc<fs::File>, start: Position) -> io::Result<Self> {
        let compressed = OffsetReader(Arc::clone(file), start.compressed);
        Ok(Self {
            written: last_write(file)?,
            reader: Box::new(MultiGzDecoder::new(compressed)),
            hole: None,
            recent: Vec::new(),
            end: start.text,
        })
    }

    fn with_zeros(format: Format, file: &Arc<fs::File>) -> io::Result<Self> {
        let written = last_write(file)?;
        let reader = format.reader(file)?;
        Ok(Self {
            reader,
            written,
            hole: None,
            recent: Vec::new(),
            end: 0,
        })
    }

    /// Reads at an offset that is not before [`Reading::start`].
    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let end = offset + buffer.len() as u64;
        while self.end < end && self.advance()? > 0 {}

        let from = usize::try_from(offset - self.start()).unwrap_or(usize::MAX);
        let available = self.recent.get(from..).unwrap_or_default();
        let length = available.len().min(buffer.len());
        buffer[..length].copy_from_slice(&available[..length]);
        Ok(length)
    }

    /// Position of the first byte of `recent`.
    fn start(&self) -> u64 {
        self.end - self.recent.len() as u64
    }

    /// Reads the next bytes. Returns how many; 0 at the end of the file.
    fn advance(&mut self) -> io::Result<usize> {
        const KEPT_BYTES: usize = 2 * PIECE_BYTES;
        if self.recent.len() > 2 * KEPT_BYTES {
            self.recent.drain(..self.recent.len() - KEPT_BYTES);
        }
        let old_length = self.recent.len();
        self.recent.resize(old_length + PIECE_BYTES / 4, 0);
        let result = self.reader.read(&mut self.recent[old_length..]);
        let read_bytes = result.as_ref().copied().unwrap_or_default();
        self.recent.truncate(old_length + read_bytes);
        self.end += read_bytes as u64;
        result
    }
}

#[cfg(test)]
mod tests {
    use tailing::disk::File;

    use crate::disk::local::LocalFile;

    #[test]
    fn an_overwritten_archive_is_read_anew() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let file = LocalFile::open(&path).unwrap();
        for text in ["first\n", "the second\n"] {
            std::fs::write(&path, zstd::encode_all(text.as_bytes(), 1).unwrap()).unwrap();
            let mut start = [0; 5];
            file.read_at(&mut start, 0).unwrap();
            assert_eq!(start, text.as_bytes()[..5]);
        }
    }
}
