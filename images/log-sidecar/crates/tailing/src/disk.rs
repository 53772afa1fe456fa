//! Defines what the core of log-sidecar needs to know of files and directories.
//!
//! Files are identified by their [`Inode`] and their content, never by their names. log-sidecar implements the
//! traits with the files of its machine. The simulation has a disk of its own.

pub mod chunks;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use timestamps::WallNs;

use self::chunks::Chunks;
use crate::digest::Digest;
use crate::fingerprint::Fingerprint;

/// Maximum number of bytes in a [`Window`].
pub const WINDOW_BYTES: u64 = 1024;

/// Number of bytes that are read at a time for a comparison. Such a buffer stays in the CPU's cache.
const COMPARISON_BUFFER_BYTES: usize = 32 * 1024;

/// Endings of the names of compressed files.
const COMPRESSED_EXTENSIONS: [&[u8]; 7] =
    [b".gz", b".zst", b".xz", b".bz2", b".zip", b".lz4", b".Z"];

/// Identifies a file on this machine. When a file is deleted, a new one may get its number at once. The time of birth
/// distinguishes the two.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize,
)]
pub struct Inode {
    /// Number of the device, which may change when the file system is mounted again.
    pub device: u64,
    /// Inode number, which is unique among the existing files of the device.
    pub number: u64,
    /// Time of birth, or 0 if the file system has none.
    #[serde(rename = "born_ns")]
    pub born_at: WallNs,
}

/// Size, times and number of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// Identifies the file.
    pub inode: Inode,
    /// Size in bytes. For a compressed file, this is the uncompressed size.
    pub size: u64,
    /// Time of the last write.
    pub modified_at: WallNs,
    /// Time of the last write, rename or change of permissions.
    pub changed_at: WallNs,
    /// Number of hard links, which is 0 for a deleted file.
    pub links: u32,
    /// Whether a compressed file is still being written, or was not read yet. Its content is unknown, and `size` is 0.
    pub unclear: bool,
    /// Whether the file is compressed.
    pub is_compressed: bool,
    /// Size of a compressed file on the disk. 0 for other files.
    pub compressed_size: u64,
    /// Whether a program has set the modification time explicitly, as `touch` and copy tools do.
    pub is_touched: bool,
    /// Whether the file ends with zeros that the application will replace by lines.
    pub has_padding: bool,
}

/// Whether other programs have a file open, so that they may write to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writers {
    /// A process has the file open for writing.
    Present,
    /// A program seems to have the file open. The program may only read, or may have closed the file unnoticed.
    Likely,
    /// Nothing was observed, as with a file that has been quiet since log-sidecar started.
    #[default]
    Unknown,
    /// Each opening that was counted has been closed. The count may be too low, because the kernel merges equal
    /// events that follow each other.
    Closed,
    /// No process has the file open for writing.
    Gone,
}

/// An open file.
pub trait File: Send + Sync {
    /// Returns the size and the times of the file.
    ///
    /// # Errors
    /// The system call fails.
    fn stat(&self) -> io::Result<Stat>;

    /// Reads bytes at an offset. Returns fewer than requested only at the end of the file.
    ///
    /// # Errors
    /// The system call fails.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Syncs the file, so that its content survives a power failure.
    fn sync(&self);

    /// Whether other programs have the file open.
    fn writers(&self) -> Writers {
        Writers::Unknown
    }

    /// Whether the file's volume has run out of space or inodes.
    fn is_on_full_volume(&self) -> bool {
        false
    }

    /// Whether the last writer was seen to close the file. This is quicker than [`File::writers`], and knows less.
    fn was_closed(&self) -> bool {
        matches!(self.writers(), Writers::Closed | Writers::Gone)
    }

    /// Requests that [`Disk::take_still_open`] returns `path` if this deleted file outlives its closing by this process.
    /// Returns `false` if that cannot be observed.
    fn check_when_closed(&self, _path: &Path) -> bool {
        false
    }

    /// Reads the window before `end`. Returns `None` if the file is shorter.
    ///
    /// # Errors
    /// The system call fails.
    fn window(&self, end: u64) -> io::Result<Option<Window>> {
        Window::read(self, end)
    }

    /// Returns the fingerprint of the first `end` bytes. Reading them may take minutes. Until that is done, the result
    /// is `None`, and the caller tries again later.
    ///
    /// # Errors
    /// The system call fails.
    fn fingerprint(&self, end: u64) -> io::Result<Option<FileFingerprint>> {
        fingerprint_now(self, end).map(Some)
    }
}

/// Reads the first `end` bytes of a file without leaving the work to another thread.
///
/// # Errors
/// The system call fails.
pub fn fingerprint_now<F: File + ?Sized>(file: &F, end: u64) -> io::Result<FileFingerprint> {
    // The time is read before the content, so lines that are written meanwhile have a later time.
    let modified_at = file.stat()?.modified_at;
    let fingerprint = Fingerprint::read(FileReader { file, at: 0 }, end)?;
    Ok(FileFingerprint {
        fingerprint,
        modified_at,
    })
}

/// Whether a file has these pieces, one after the other, beginning at `offset`.
pub(crate) fn has_bytes_at(file: &impl File, offset: u64, pieces: &[Bytes]) -> io::Result<bool> {
    let length: usize = pieces.iter().map(Bytes::len).sum();
    let mut buffer = vec![0; length.min(COMPARISON_BUFFER_BYTES)];
    let mut pieces = pieces.iter();
    let mut expected: &[u8] = &[];
    for start in (0..length).step_by(COMPARISON_BUFFER_BYTES) {
        buffer.truncate(length - start);
        if file.read_at(&mut buffer, offset + start as u64)? < buffer.len() {
            return Ok(false);
        }

        // One read may cover many small pieces, or a part of a large one.
        let mut found = &buffer[..];
        while let Some(rest) = found.strip_prefix(expected)
            && let Some(piece) = pieces.next()
        {
            found = rest;
            expected = piece;
        }
        match expected.strip_prefix(found) {
            Some(rest) => expected = rest,
            None => return Ok(false),
        }
    }
    Ok(true)
}

/// Whether a name is that of a compressed file.
#[must_use]
pub fn has_compressed_extension(name: &[u8]) -> bool {
    COMPRESSED_EXTENSIONS
        .iter()
        .any(|ending| name.ends_with(ending))
}

/// The fingerprint of the first bytes of a file, and the version of the file that was read for it.
#[derive(Clone, Debug)]
pub struct FileFingerprint {
    /// The fingerprint of the bytes; `None` if the file is shorter than requested.
    pub fingerprint: Option<Fingerprint>,
    /// Time of the last write to the file before it was read.
    pub modified_at: WallNs,
}

/// A file in the same directory as another, or near it.
#[derive(Clone, Debug)]
pub struct Neighbour {
    /// Path of the file.
    pub path: PathBuf,
    /// Inode number of the file.
    pub number: u64,
}

/// Reads a file sequentially, beginning at the offset `at`.
pub(crate) struct FileReader<'f, F: ?Sized> {
    pub(crate) file: &'f F,
    pub(crate) at: u64,
}

impl<F: File + ?Sized> Read for FileReader<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.at)?;
        self.at += length as u64;
        Ok(length)
    }
}

/// A file that the configuration names.
#[derive(Clone, Debug)]
pub struct Found {
    /// Path of the file.
    pub path: PathBuf,
    /// Number, size and times of the file.
    pub stat: Stat,
    /// Name of the stream to which the file belongs.
    pub stream: Arc<str>,
    /// Directory of the stream in the store, with names in braces such as `{date}`.
    pub dir: Arc<str>,
}

/// Where the lines of a file are saved.
#[derive(Clone, Debug)]
pub struct Destination {
    /// See [`Found::stream`].
    pub stream: Arc<str>,
    /// See [`Found::dir`].
    pub dir: Arc<str>,
}

/// Directories with logs.
pub trait Disk {
    /// An open file.
    type File: File;

    /// Finds the files that the configuration names. Also returns files and directories that cannot be read, with the
    /// reason.
    fn find(&self) -> (Vec<Found>, Vec<(PathBuf, String)>);

    /// The files that the configuration names, and that were created and removed since the last call without having
    /// been opened.
    fn take_missed(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Whether the configuration excluded a file at the last call of [`Disk::find`].
    fn is_excluded(&self, _path: &Path) -> bool {
        false
    }

    /// The stream and the directory that [`Disk::find`] would name for a file at `path`. `None` if no pattern matches.
    fn destination(&self, _path: &Path) -> Option<Destination> {
        None
    }

    /// Whether a compressed file that cannot be read begins like the log beside it from which it was being made.
    fn is_unfinished_archive(&self, _path: &Path) -> bool {
        false
    }

    /// The value of [`crate::object::Label::subdirectory`] for a log.
    fn subdirectory(&self, _path: &Path) -> Option<String> {
        None
    }

    /// Where a file at this path would be saved if it were no rotated copy of another log.
    fn destination_of_whole_name(&self, _path: &Path) -> Option<Destination> {
        None
    }

    /// The files of [`File::check_when_closed`] that another program still had open, since the last call.
    fn take_still_open(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Lists the files to which rotation may have moved `path`: those in and below its directory, and in and below
    /// the directory of its target if it is a link.
    fn neighbours(&self, path: &Path) -> Vec<Neighbour>;

    /// Returns the size and the times of a file without opening it, as [`Disk::find`] does.
    ///
    /// # Errors
    /// No file has this path.
    fn stat(&self, path: &Path) -> io::Result<Stat>;

    /// How many files may stay open. Uploads and comparisons open a few more for a moment.
    fn open_max(&self) -> usize;

    /// Opens a file to read.
    ///
    /// # Errors
    /// The file cannot be read.
    fn open(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens a file so that its offsets include the zeros at its beginning, which earlier versions saved. `None` if the
    /// file does not begin with zeros.
    fn open_with_hole(&self, _path: &Path) -> Option<Self::File> {
        None
    }

    /// Takes note of a log that an earlier process has saved. From now on, each file with the content of that log has
    /// the offsets with which it was saved.
    fn recall(&self, _log: Recalled<'_>) {}

    /// Deletes a file, unless another file has its path by now. Returns whether it was deleted.
    ///
    /// # Errors
    /// The system call fails. The disk reports the error to the user, and the caller tries again later.
    fn remove(&self, path: &Path, inode: Inode) -> io::Result<bool>;
}

/// What the journal knows about the content of a log.
#[derive(Clone, Copy, Debug)]
pub struct Recalled<'a> {
    /// The last known path.
    pub path: &'a Path,
    /// The window over the first kilobyte of the log.
    pub signature: Window,
    /// The end of the saved part.
    pub tail: Window,
    /// The end of an interrupted upload.
    pub sent: Option<Window>,
    /// The offset up to which lines were seen.
    pub seen: u64,
}

/// A short hash of the bytes before an offset. Files that differ there can be distinguished without reading them whole.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Window {
    /// Offset of the end.
    pub end: u64,
    /// First bytes of the SHA-256 of the last 1 KiB before `end`, or of fewer bytes near the beginning of the file.
    pub hash: u64,
}

/// The source from which the lines of a generation are read.
#[derive(Debug)]
pub enum Source<F> {
    /// The log file, or a copy that rotation has made.
    File(Arc<F>),
    /// Bytes that were read before the file was overwritten.
    Memory(Chunks),
    /// The content is lost, or its file was not found yet.
    Missing,
}

// === impl Inode ===

impl Inode {
    /// Whether both describe one file, although its device may have got another number.
    pub(crate) fn is_same_file(self, other: Self) -> bool {
        (self.number, self.born_at) == (other.number, other.born_at)
    }
}

// === impl Stat ===

impl Stat {
    /// The space that the file takes on the disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        match self.compressed_size {
            0 => self.size,
            bytes => bytes,
        }
    }

    /// Whether the file had the same size and the same time of the last write at both looks.
    #[must_use]
    pub(crate) fn is_as_written(&self, other: &Self) -> bool {
        (self.size, self.modified_at) == (other.size, other.modified_at)
    }

    /// Whether the file is younger than its last write: a program has copied it and kept the time.
    #[must_use]
    pub(crate) fn has_kept_time(&self) -> bool {
        self.modified_at < self.inode.born_at
    }
}

// === impl Window ===

impl Window {
    /// The empty window at the beginning of a file. All files have it.
    #[must_use]
    pub(crate) fn nothing() -> Self {
        Self::over(0, &[])
    }

    /// Makes a window that ends at `end` from the bytes before it.
    #[must_use]
    pub fn over(end: u64, bytes: &[u8]) -> Self {
        let from = bytes.len().saturating_sub(WINDOW_BYTES as usize);
        Self {
            end,
            hash: Digest::of(&bytes[from..]).short(),
        }
    }

    /// Reads the window before `end` from a file. Returns `None` if the file is shorter.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read<F: File + ?Sized>(file: &F, end: u64) -> io::Result<Option<Self>> {
        let mut bytes = [0; WINDOW_BYTES as usize];
        let from = end.saturating_sub(WINDOW_BYTES);
        let bytes = &mut bytes[..usize::try_from(end - from).unwrap_or_default()];
        let is_complete = file.read_at(bytes, from)? == bytes.len();
        Ok(is_complete.then(|| Self::over(end, bytes)))
    }

    /// Whether a file has the same bytes at this place.
    ///
    /// # Errors
    /// The file cannot be read, so the result is unknown.
    pub(crate) fn is_in(&self, file: &impl File) -> io::Result<bool> {
        Ok(file.window(self.end)? == Some(*self))
    }
}

// === impl Source ===

impl<F: File> File for Source<F> {
    fn stat(&self) -> io::Result<Stat> {
        match self {
            Self::File(file) => file.stat(),
            Self::Memory(bytes) => Ok(Stat {
                size: bytes.end,
                ..Stat::default()
            }),
            Self::Missing => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        match self {
            Self::File(file) => file.read_at(buffer, offset),
            Self::Memory(bytes) => Ok(bytes.read_at(buffer, offset)),
            Self::Missing => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn sync(&self) {
        if let Self::File(file) = self {
            file.sync();
        }
    }

    fn window(&self, end: u64) -> io::Result<Option<Window>> {
        match self {
            Self::File(file) => file.window(end),
            Self::Memory(bytes) if end.saturating_sub(WINDOW_BYTES) >= bytes.start => {
                Window::read(self, end)
            }
            // The window begins before the bytes that are in memory.
            _ => Ok(None),
        }
    }
}

impl<F: File> Source<F> {
    /// Whether the source still has the bytes of this window. Bytes in memory never change.
    pub(crate) fn still_has(&self, window: &Window) -> bool {
        match self {
            Self::File(file) => window.is_in(file.as_ref()).unwrap_or(false),
            Self::Memory(..) => true,
            Self::Missing => false,
        }
    }
}
