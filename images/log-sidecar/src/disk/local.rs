//! The disk of this machine.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use management::LoggedReasons;
use management::listener::is_spare;
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use tailing::disk::{
    Destination, Disk, File, FileFingerprint, Found, Inode, Neighbour, Recalled, Stat, Window,
    Writers, fingerprint_now, has_compressed_extension,
};
use tailing::generation::escaped;

use super::archive_format::Format;
use super::compare::Comparisons;
use super::compressed::{Compressed, Contents, may_be_incomplete};
use super::hole::{HOLE_BYTES_MIN, LeadingHole};
use super::offset_reader::OffsetReader;
use super::saved_holes::{SavedHoles, SavedPart};
use super::text_end::TextEnd;
use super::text_files::{TextFiles, is_named_like_log};
use super::unfinished;
use super::writers::{WatchedFile, WriterWatch};
use super::{metadata, missed, mounts, space};
use crate::config::Logs;
use crate::pattern::Entry;

/// Longest prefix that is compared in the calling thread. Longer ones are read in the background.
const READ_AT_ONCE_BYTES: u64 = 256 * 1024;
/// Maximum number of files to search for a log that rotation has moved, if no file matches a pattern.
const NEIGHBOURS_MAX: usize = 10_000;
/// Number of additional files to search for each file that matches a pattern: the file itself and its rotations.
const NEIGHBOURS_PER_FILE: usize = 10;
/// The end of the error for a device or a pipe.
pub(crate) const NO_CONTENT: &str = "it has no content that could be saved";
/// With fewer descriptors, no log can be opened and uploaded.
const DESCRIPTORS_MIN: u64 = 41;
/// Minimum number of descriptors that are reserved for connections, uploads and comparisons.
const SPARE_DESCRIPTORS_MIN: usize = 64;

/// The files of this machine that the configuration names.
#[derive(Default)]
pub(crate) struct Local {
    logs: Vec<Logs>,
    /// Unless this is empty, only the files of these streams are found.
    streams: Vec<String>,
    /// The directories that the last scan visited.
    dirs: Mutex<Vec<PathBuf>>,
    /// Files and directories that match a pattern but are excluded.
    excluded: Mutex<BTreeSet<PathBuf>>,
    /// Which files the last search has taken for text, with `skip-binary`.
    text_files: Mutex<TextFiles>,
    /// Number of files that the last scan found.
    found_count: AtomicUsize,
    /// The patterns that have matched nothing in the last search.
    unmatched: Mutex<Vec<String>>,
    /// One path on each volume that was full in the last search.
    full_volumes: Mutex<Vec<PathBuf>>,
    /// See [`Disk::open_max`].
    open_max: usize,
    contents: Arc<Contents>,
    comparisons: Arc<Comparisons>,
    /// Only the disk of the process that saves logs observes their writers.
    writer_watch: Option<Arc<WriterWatch>>,
    /// Why deleting saved logs has failed since the last successful deletion.
    removal_failures: Arc<Mutex<LoggedReasons>>,
}

/// An open file, compressed or not.
pub(crate) struct LocalFile {
    file: Arc<fs::File>,
    /// The decompressor if the file is compressed. Set once the file is long enough to show its format.
    compressed: OnceLock<Option<Box<Compressed>>>,
    /// Whether the file was opened by a name with an ending such as `.zip`.
    has_compressed_name: bool,
    text_end: Mutex<TextEnd>,
    /// Decides from where the offsets in an uncompressed file count.
    hole: Mutex<LeadingHole>,
    contents: Arc<Contents>,
    comparisons: Arc<Comparisons>,
    /// This field is dropped last, because it checks whether the file has outlived its closing.
    watched: Option<WatchedFile>,
}

// === impl Local ===

impl Local {
    /// Creates a disk for these patterns. A file that matches several patterns belongs to the first one.
    #[must_use]
    pub(crate) fn new(logs: Vec<Logs>) -> Self {
        Self {
            logs,
            open_max: open_max(),
            ..Self::default()
        }
    }

    /// Observes which programs have the files open, for [`File::writers`].
    #[must_use]
    pub(crate) fn with_writers(self) -> Self {
        Self {
            writer_watch: Some(Arc::new(WriterWatch::new())),
            ..self
        }
    }

    /// Observes writers as in a container that sees no other process.
    #[cfg(test)]
    pub(crate) fn with_hidden_writers(self) -> Self {
        Self {
            writer_watch: Some(Arc::new(WriterWatch::without_processes())),
            ..self
        }
    }

    /// Creates a disk for other patterns, which keeps what this one has observed of writers and contents.
    #[must_use]
    pub(crate) fn with_patterns(&self, logs: Vec<Logs>) -> Self {
        Self {
            writer_watch: self.writer_watch.clone(),
            contents: Arc::clone(&self.contents),
            removal_failures: Arc::clone(&self.removal_failures),
            ..Self::new(logs)
        }
    }

    /// The patterns that have matched nothing in the last search.
    pub(crate) fn unmatched(&self) -> Vec<String> {
        self.unmatched.lock().clone()
    }

    /// One path on each volume that was full in the last search.
    pub(crate) fn full_volumes(&self) -> Vec<PathBuf> {
        self.full_volumes.lock().clone()
    }

    /// Reads the kernel's events about writers. The kernel drops events if they are not read every few seconds.
    pub(crate) fn read_events(&self) {
        if let Some(watch) = &self.writer_watch {
            watch.read_events();
        }
    }

    /// Warns of logs that are mounted as single files. Rotation outside the container is invisible for those.
    pub(crate) fn warn_of_mounted_files(&self) {
        for path in mounts::mount_points() {
            if self.is_log(&path) && path.is_file() {
                tracing::warn!(
                    path = %path.display(),
                    "a log is mounted as a single file, so no line after its next rotation can be saved; mount its directory instead"
                );
            }
        }
    }

    /// Whether a pattern names this path and does not exclude it.
    fn is_log(&self, path: &Path) -> bool {
        self.logs_of(path).is_some()
    }

    /// Restricts the search to the files of these streams, if there are any.
    #[must_use]
    pub(crate) fn only(self, streams: &[String]) -> Self {
        Self {
            streams: streams.to_vec(),
            ..self
        }
    }

    /// The directories in which files may appear.
    #[must_use]
    pub(crate) fn dirs(&self) -> Vec<PathBuf> {
        self.dirs.lock().clone()
    }

    /// Files that are left out though a pattern matches them, and directories with such files.
    #[must_use]
    pub(crate) fn excluded(&self) -> Vec<PathBuf> {
        self.excluded.lock().iter().cloned().collect()
    }

    /// Files that `skip-binary` leaves out.
    pub(crate) fn binary_files(&self) -> Vec<PathBuf> {
        self.text_files.lock().others()
    }

    /// Whether `skip-binary` waits for the first bytes of a file.
    pub(crate) fn has_unjudged_files(&self) -> bool {
        self.text_files.lock().has_empty()
    }

    /// The entry of `logs` to which a file belongs.
    pub(crate) fn logs_of(&self, path: &Path) -> Option<&Logs> {
        self.logs.iter().find(|logs| logs.path.matches(path))
    }

    fn must_be_text(&self, path: &Path) -> bool {
        self.logs_of(path).is_some_and(|logs| logs.skips_binary)
    }

    /// Checks that an opened file is inside the directory of its pattern, unless `follow-links` is set. A link may
    /// lead anywhere, including files that only this process may read.
    fn stays_within(&self, path: &Path, file: &fs::File) -> io::Result<()> {
        let real_path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        let is_named = |base: &Path| path.starts_with(base);
        let is_named_by_any = self.logs.iter().any(|logs| is_named(logs.path.base()));
        let is_allowed = self.logs.iter().any(|logs| {
            let base = logs.path.base();

            if !is_named(base) {
                // Rotation may have left the log that a link led to beside the link's target.
                return !is_named_by_any && logs.follow_links;
            }
            logs.follow_links
                || fs::canonicalize(base).is_ok_and(|base| real_path.starts_with(base))
        });
        if is_allowed {
            return Ok(());
        }

        Err(io::Error::other(format!(
            "a link to {}, outside the pattern's directory; set `follow-links: true` to follow it",
            real_path.display()
        )))
    }
}

impl Disk for Local {
    type File = LocalFile;

    fn find(&self) -> (Vec<Found>, Vec<(PathBuf, String)>) {
        // The list of the last search had this length. A list that grows would take twice the memory.
        let mut found = Vec::with_capacity(self.found_count.load(Ordering::Relaxed));
        let mut dirs = Vec::new();
        let mut unread = Vec::new();
        let mut excluded = Vec::new();
        let mut unmatched = Vec::new();
        for logs in &self.logs {
            let earlier_count = found.len();
            let earlier_unread = unread.len();
            let mut shares_a_file = false;
            logs.path.walk(&mut |entry| match entry {
                Entry::File(path, _) if has_path(&found[..earlier_count], &path) => {
                    shares_a_file = true
                }
                Entry::File(path, captures) => found.push(Found {
                    // Each followed file keeps its path, so the spare capacity is given back.
                    path: path.as_path().to_owned(),
                    stat: Stat::default(),
                    stream: logs.stream(captures),
                    dir: logs.place(captures),
                }),
                Entry::Dir(path) => dirs.push(path),
                Entry::Failed(path, error) => unread.push((path, error.to_string())),
                Entry::Excluded(path) => excluded.push(path),
            });
            if found.len() == earlier_count && unread.len() == earlier_unread && !shares_a_file {
                unmatched.push(logs.path.as_str().to_owned());
            }
            join_rotated_files(logs, &mut found[earlier_count..]);
            // Paths are compared as plain bytes, which is much faster.
            found.sort_unstable_by(|a, b| a.path.as_os_str().cmp(b.path.as_os_str()));
            found.dedup_by(|a, b| a.path.as_os_str() == b.path.as_os_str());
        }
        // Another pattern may name a file that this one leaves out.
        excluded.retain(|path| !has_path(&found, path));
        if let Some(watch) = &self.writer_watch {
            watch.watch_dirs(&dirs);
        }
        *self.dirs.lock() = dirs;
        *self.unmatched.lock() = unmatched;
        *self.excluded.lock() = excluded.into_iter().collect();
        self.found_count.store(found.len(), Ordering::Relaxed);

        if !self.streams.is_empty() {
            found.retain(|file| self.streams.iter().any(|stream| *file.stream == **stream));
        }
        found.retain_mut(|file| match metadata::of_path(&file.path) {
            Ok(stat) => {
                file.stat = stat;
                true
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                unread.push((file.path.clone(), error.to_string()));
                false
            }
            // The file was deleted just now, or is a link without a target.
            Err(_) => false,
        });
        if self.logs.iter().any(|logs| logs.skips_binary) {
            let mut text_files = self.text_files.lock();
            text_files.retain(&mut found, |path| self.must_be_text(path), LocalFile::new);
        }
        if let Some(watch) = &self.writer_watch {
            for file in found.iter().filter(|file| file.stat.links > 1) {
                watch.note_linked(&file.path);
            }
        }
        let bases = self.logs.iter().map(|logs| logs.path.base());
        *self.full_volumes.lock() = space::full_volumes(bases, &found);
        (found, unread)
    }

    fn take_missed(&self) -> Vec<PathBuf> {
        let watch = self.writer_watch.as_ref();
        let departures = watch.map_or_default(|watch| watch.take_departures());
        // Nothing tells whether a vanished file with another name was a log or a temporary file.
        missed::logs(departures, |path| {
            self.is_log(path) && (is_named_like_log(path) || !self.must_be_text(path))
        })
    }

    fn is_excluded(&self, path: &Path) -> bool {
        let excluded = self.excluded.lock();
        !excluded.is_empty() && path.ancestors().any(|path| excluded.contains(path))
    }

    fn destination(&self, path: &Path) -> Option<Destination> {
        let mut entries = self
            .logs
            .iter()
            .filter(|it| it.path.captures(path).is_some());
        // An excluded file may be included again.
        let logs = entries
            .clone()
            .find(|logs| logs.path.matches(path))
            .or_else(|| entries.next())?;

        let is_found = |path: &Path| logs.path.matches(path) && path.exists();
        let captures = logs
            .path
            .captures_before_rotation(path, is_found)
            .or_else(|| logs.path.captures(path))?;
        Some(Destination {
            stream: logs.stream(&captures),
            dir: logs.place(&captures),
        })
    }

    fn is_unfinished_archive(&self, path: &Path) -> bool {
        /// Each scan repeats the comparison.
        const COMPARED_BYTES: u64 = 64 * 1024;
        unfinished::original_of(path).is_some_and(|original| self.is_log(&original))
            && unfinished::has_only_lines_of_original(path, COMPARED_BYTES)
    }

    fn destination_of_whole_name(&self, path: &Path) -> Option<Destination> {
        let logs = self.logs_of(path)?;
        let captures = logs.path.captures(path)?;
        Some(Destination {
            stream: logs.stream(&captures),
            dir: logs.place(&captures),
        })
    }

    fn subdirectory(&self, path: &Path) -> Option<String> {
        let pattern = &self.logs_of(path).filter(|it| it.path.is_deep())?.path;
        let dir = path.parent()?.strip_prefix(pattern.base()).ok()?;
        Some(escaped(dir.as_os_str().as_encoded_bytes())).filter(|dir| !dir.is_empty())
    }

    fn take_still_open(&self) -> Vec<PathBuf> {
        let watch = self.writer_watch.as_ref();
        watch.map_or_default(|watch| watch.take_still_open())
    }

    fn neighbours(&self, path: &Path) -> Vec<Neighbour> {
        let target = fs::canonicalize(path).ok();
        let mut dirs: VecDeque<PathBuf> = [Some(path), target.as_deref()]
            .into_iter()
            .flatten()
            .map(|path| path.parent().unwrap_or(Path::new(".")).to_owned())
            .collect();
        let mut visited_dirs = BTreeSet::new();
        let found_count = self.found_count.load(Ordering::Relaxed);
        let neighbours_max = NEIGHBOURS_MAX + NEIGHBOURS_PER_FILE * found_count;
        let mut neighbours = Vec::new();
        while let Some(dir) = dirs.pop_front() {
            if !visited_dirs.insert(dir.clone()) {
                continue;
            }
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            for entry in entries {
                let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
                match entry.file_type() {
                    Ok(kind) if kind.is_dir() && !is_hidden => dirs.push_back(entry.path()),
                    Ok(kind) if kind.is_file() => neighbours.push(Neighbour {
                        path: entry.path(),
                        number: entry.ino(),
                    }),
                    _ => {}
                }
                if neighbours.len() == neighbours_max {
                    return neighbours;
                }
            }
        }
        neighbours
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        metadata::of_path(path)
    }

    fn open_max(&self) -> usize {
        self.open_max
    }

    fn open(&self, path: &Path) -> io::Result<LocalFile> {
        let opened = metadata::open_without_blocking(path);
        let file = Arc::new(opened.map_err(|error| explained(path, error))?);
        if !is_spare(file.as_raw_fd()) {
            return Err(io::Error::other(
                "too many open files; raise the limit (`ulimit -n`, or `--ulimit nofile=65536` with docker run)",
            ));
        }
        if !file.metadata()?.is_file() {
            let what = fs::read_link(path)
                .map(|link| format!("a link to {}", link.display()))
                .unwrap_or_else(|_| "not a regular file".to_owned());
            return Err(io::Error::other(format!("{what}: {NO_CONTENT}")));
        }

        self.stays_within(path, &file)?;
        let watch = self.writer_watch.as_ref();
        Ok(LocalFile {
            contents: Arc::clone(&self.contents),
            comparisons: Arc::clone(&self.comparisons),
            watched: watch.map(|watch| watch.watch_file(path, &file)),
            ..LocalFile::new(path, file)
        })
    }

    fn open_with_hole(&self, path: &Path) -> Option<LocalFile> {
        self.open(path).ok()?.with_hole(path)
    }

    fn recall(&self, log: Recalled<'_>) {
        let Recalled {
            path,
            signature,
            tail,
            sent,
            seen,
        } = log;
        // The journal has no window for lines that were only seen. In the other form, they would count as lost.
        let unsaved = (seen > tail.end)
            .then(|| self.open_with_hole(path)?.window(seen).ok()?)
            .flatten();
        for tail in [Some(tail), sent, unsaved].into_iter().flatten() {
            if signature.end > 0 && tail.end > 0 {
                self.contents.holes.add(SavedPart { signature, tail });
            }
        }
    }

    fn remove(&self, path: &Path, inode: Inode) -> io::Result<bool> {
        let result = remove_file(path, inode);
        let mut failures = self.removal_failures.lock();
        match &result {
            Ok(true) => failures.clear(),
            Err(error) if failures.is_new(&format!("{}: {error}", path.display())) => {
                tracing::warn!(
                    target: "log_sidecar::tail::remove",
                    path = %path.display(),
                    %error,
                    "deleting a saved log failed; trying again"
                );
            }
            Ok(false) | Err(_) => {}
        }
        result
    }
}

/// Gives rotated files the stream of their log, if the date or number in their names has got into a placeholder.
fn join_rotated_files(logs: &Logs, files: &mut [Found]) {
    if !logs.path.has_placeholder_in_file_name() {
        return;
    }
    files.sort_unstable_by(|a, b| a.path.as_os_str().cmp(b.path.as_os_str()));
    for index in 0..files.len() {
        let is_found = |path: &Path| has_path(files, path);
        if let Some(captures) = logs
            .path
            .captures_before_rotation(&files[index].path, is_found)
        {
            files[index].stream = logs.stream(&captures);
            files[index].dir = logs.place(&captures);
        }
    }
}

/// Whether a list of files, sorted by their paths, has this path.
fn has_path(files: &[Found], path: &Path) -> bool {
    let position = files.binary_search_by_key(&path.as_os_str(), |file| file.path.as_os_str());
    position.is_ok()
}

/// Fails if the limit of open files leaves no descriptor for a log and its upload.
pub(crate) fn ensure_descriptors() -> anyhow::Result<()> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    anyhow::ensure!(
        limit >= DESCRIPTORS_MIN,
        "log-sidecar needs {DESCRIPTORS_MIN} file descriptors and may use {limit}; raise the limit of open files, such as --ulimit nofile"
    );
    Ok(())
}

/// How many logs may stay open: three quarters of the limit of this process, or fewer if that limit is tiny.
fn open_max() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let spare_descriptors = (limit / 4).max(SPARE_DESCRIPTORS_MIN);
    limit.saturating_sub(spare_descriptors).max(limit / 8)
}

/// Deletes a file, unless another file has its path by now. Returns whether it was deleted.
fn remove_file(path: &Path, inode: Inode) -> io::Result<bool> {
    let is_same_file = metadata::of_path(path)?.inode == inode;
    if is_same_file {
        fs::remove_file(path)?;
    }
    Ok(is_same_file)
}

/// Adds the file's mode and owner, and this process's user and group, to a "permission denied" error.
fn explained(path: &Path, error: io::Error) -> io::Error {
    let Ok(metadata) = fs::metadata(path) else {
        return error;
    };
    if error.kind() != io::ErrorKind::PermissionDenied {
        return error;
    }
    let mode = metadata.mode() & 0o777;
    let user = metadata.uid();
    let group = metadata.gid();
    let process_user = rustix::process::geteuid().as_raw();
    let process_group = rustix::process::getegid().as_raw();
    io::Error::other(format!(
        "permission denied: mode {mode:04o}, user {user}, group {group}; this process is user {process_user}, \
         group {process_group}"
    ))
}

// === impl LocalFile ===

impl LocalFile {
    /// Opens any file.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self::new(path, Arc::new(fs::File::open(path)?)))
    }

    /// The same file with offsets that include its leading zeros. `None` if it has no such zeros.
    pub(crate) fn with_hole(&self, path: &Path) -> Option<Self> {
        let whole = Self {
            contents: Arc::new(Contents::new(SavedHoles::all())),
            ..Self::new(path, Arc::clone(&self.file))
        };
        let mut first_bytes = [1; HOLE_BYTES_MIN as usize];
        whole.read_at(&mut first_bytes, 0).ok()?;
        first_bytes.iter().all(|byte| *byte == 0).then_some(whole)
    }

    pub(super) fn metadata(&self) -> io::Result<fs::Metadata> {
        self.file.metadata()
    }

    fn new(path: &Path, file: Arc<fs::File>) -> Self {
        Self {
            file,
            compressed: OnceLock::new(),
            has_compressed_name: has_compressed_extension(path.as_os_str().as_encoded_bytes()),
            text_end: Mutex::default(),
            hole: Mutex::default(),
            contents: Arc::default(),
            comparisons: Arc::default(),
            watched: None,
        }
    }

    fn compressed(&self) -> Option<&Compressed> {
        if let Some(compressed) = self.compressed.get() {
            return compressed.as_deref();
        }
        let mut magic = [0; 4];
        if self.file.read_at(&mut magic, 0).ok()? < magic.len() {
            return None;
        }
        self.compressed
            .get_or_init(|| Compressed::new(magic, &self.file, &self.contents).map(Box::new))
            .as_deref()
    }

    /// The format of a file that has only the first bytes of a signature so far. Java writes the signature of a zip
    /// archive one byte at a time, and its `P` must not be saved as a log.
    fn unfinished_format(&self) -> Option<Format> {
        if self.compressed.get().is_some() {
            return None;
        }
        let mut first_bytes = [0; 4];
        let length = self.file.read_at(&mut first_bytes, 0).ok()?;
        Format::beginning_with(&first_bytes[..length])
    }
}

impl File for LocalFile {
    fn stat(&self) -> io::Result<Stat> {
        let raw_stat = metadata::of_file(&self.file)?;
        if let Some(compressed) = self.compressed() {
            return compressed.stat(raw_stat);
        }
        match self.unfinished_format() {
            Some(_) if may_be_incomplete(&raw_stat) => {
                return Ok(Stat {
                    size: 0,
                    unclear: true,
                    ..raw_stat
                });
            }
            Some(format) if self.has_compressed_name => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, format.damage()));
            }
            // A log may consist of a single letter.
            _ => {}
        }

        let mut text_end = self.text_end.lock();
        let previous = *text_end;
        let end = text_end.find(&self.file, raw_stat.size, raw_stat.modified_at)?;
        let mut hole = self.hole.lock();
        if *text_end != previous || hole.is_stale(&self.contents.holes) {
            hole.update(&self.file, end, &self.contents.holes)?;
        }
        Ok(Stat {
            size: end.saturating_sub(hole.skipped()),
            has_padding: end < raw_stat.size,
            ..raw_stat
        })
    }

    fn window(&self, end: u64) -> io::Result<Option<Window>> {
        if let Some(compressed) = self.compressed()
            && let Some(cached) = compressed.window(&metadata::of_file(&self.file)?, end)
        {
            return Ok(Some(cached));
        }
        Window::read(self, end)
    }

    fn fingerprint(&self, end: u64) -> io::Result<Option<FileFingerprint>> {
        if end <= READ_AT_ONCE_BYTES {
            return fingerprint_now(self, end).map(Some);
        }
        let stat = metadata::of_file(&self.file)?;
        let open = || match self.compressed() {
            Some(compressed) => compressed.reader(),
            None => Ok(Box::new(OffsetReader(
                Arc::clone(&self.file),
                self.hole.lock().skipped(),
            )) as _),
        };
        self.comparisons.request(&stat, end, open)
    }

    fn writers(&self) -> Writers {
        match (&self.watched, self.stat()) {
            (Some(watched), Ok(stat)) => watched.writers(&self.file, &stat),
            _ => Writers::Unknown,
        }
    }

    fn is_on_full_volume(&self) -> bool {
        space::is_on_full_volume(&self.file)
    }

    fn was_closed(&self) -> bool {
        let watched = self.watched.as_ref();
        watched.is_some_and(|watched| watched.counted_writers(&self.file) == Writers::Closed)
    }

    fn check_when_closed(&self, path: &Path) -> bool {
        let watched = self.watched.as_ref();
        watched.is_some_and(|watched| watched.check_when_closed(path))
    }

    fn sync(&self) {
        // If the disk fails, the lines are safer in the store.
        let _ = self.file.sync_data();
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if let Some(compressed) = self.compressed() {
            return compressed.read_at(buffer, offset);
        }
        let offset = offset + self.hole.lock().skipped();
        let mut length = 0;
        while length < buffer.len() {
            let position = offset + length as u64;
            match self.file.read_at(&mut buffer[length..], position) {
                Ok(0) => break,
                Ok(read_bytes) => length += read_bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(length)
    }
}
