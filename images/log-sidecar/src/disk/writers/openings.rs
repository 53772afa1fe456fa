//! Counts with inotify how often a file is opened and closed.
//!
//! Each log has a watch of its own, which follows the file when it is renamed or deleted. The time before that watch
//! is covered by the watch of the directory, which reports files by their names. Writes are not watched, because a busy
//! application would fill the kernel's queue with them.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use tailing::disk::{Writers, has_compressed_extension};

/// Maximum number of files with a watch. All processes of a user share the kernel's limit, which may be as low as
/// 8,192.
const WATCHES_MAX: usize = 4096;
/// Maximum number of new files that are remembered by their names.
const NAMES_MAX: usize = 20_000;
/// Maximum number of events that are read in one call. The kernel's queue holds half as many by default.
const EVENTS_MAX: usize = 32_768;

const FILE_EVENTS: WatchFlags = WatchFlags::OPEN.union(WatchFlags::CLOSE);
/// Without `EXCL_UNLINK`, the events of a deleted file would count for the next file of its name.
const DIR_EVENTS: WatchFlags = FILE_EVENTS
    .union(WatchFlags::CREATE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::EXCL_UNLINK);

/// The inotify instance, and the counts derived from its events.
pub(super) struct OpenCounter {
    events: OwnedFd,
    /// The watches of directories.
    dirs: BTreeMap<PathBuf, i32>,
    counts: Counts,
    /// The last paths of deleted files that are about to be closed, by their watches.
    closing: BTreeMap<i32, PathBuf>,
    /// The files of `closing` that have outlived their closing.
    still_open: Vec<PathBuf>,
}

/// A file that was renamed or deleted before this process had opened it.
pub(in crate::disk) struct Departure {
    pub(in crate::disk) from: PathBuf,
    /// The new path, unless the file was deleted or has left the watched directories.
    pub(in crate::disk) to: Option<PathBuf>,
}

/// The watch of a directory, and the name of a file in it.
type Name = (i32, OsString);

#[derive(Default)]
struct Counts {
    /// Files that were created in a watched directory, by the directory's watch and their current names.
    created: BTreeMap<Name, Count>,
    /// The old and the new name of each file that was renamed or deleted before this process had opened it.
    departures: Vec<(Name, Option<Name>)>,
    /// A file between the two events of a rename, with the cookie that connects these events.
    renamed: Option<(u32, Count)>,
    /// Files that this process has open, by their watches.
    files: BTreeMap<i32, Count>,
}

/// The openings of one file.
#[derive(Clone, Copy, Default)]
struct Count {
    /// Counted openings that were not closed yet, including those of this process.
    open: u32,
    /// Number of openings by which this process follows the file.
    own: u32,
    /// Whether writers may have opened the file before the counting began. Their number is never known.
    is_incomplete: bool,
    /// Whether any process has opened the file by this name. Only a link is created without that.
    was_opened: bool,
    /// Whether this process has ever opened the file, or has found it with several names.
    was_followed: bool,
    /// Whether any writer has closed the file.
    was_closed: bool,
    /// The size at the first query after the last writer closed the file. A later change proves another writer.
    closed_size: Option<u64>,
}

// === impl OpenCounter ===

impl OpenCounter {
    /// Returns `None` if the kernel refuses inotify.
    pub(super) fn new() -> Option<Self> {
        Some(Self {
            events: inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok()?,
            dirs: BTreeMap::new(),
            counts: Counts::default(),
            closing: BTreeMap::new(),
            still_open: Vec::new(),
        })
    }

    pub(super) fn watch_dirs(&mut self, dirs: &[PathBuf]) {
        self.dirs.clear();
        for dir in dirs {
            if let Ok(number) = inotify::add_watch(&self.events, dir, DIR_EVENTS) {
                self.dirs.insert(dir.clone(), number);
            }
        }
    }

    /// Watches a file that this process has just opened at `path`. Returns the number of the watch.
    pub(super) fn watch_file(&mut self, path: &Path, file: &fs::File) -> Option<i32> {
        let open_file = format!("/proc/self/fd/{}", file.as_raw_fd());
        let has_room = self.counts.files.len() < WATCHES_MAX;
        let watch = has_room.then(|| inotify::add_watch(&self.events, open_file, FILE_EVENTS));
        let earlier_departures = self.counts.departures.len();
        self.read_events();
        let count_by_name = self
            .name(path)
            .and_then(|name| self.counts.follow(name, earlier_departures));
        let number = watch?.ok()?;

        let earlier_count = count_by_name.unwrap_or(Count {
            is_incomplete: true,
            closed_size: size(file),
            ..Count::default()
        });
        let count = self.counts.files.entry(number).or_insert(earlier_count);
        count.own += 1;
        count.open = count.open.max(count.own);
        Some(number)
    }

    pub(super) fn note_linked(&mut self, path: &Path) {
        self.read_events();
        if let Some(count) = self
            .name(path)
            .and_then(|name| self.counts.created.get_mut(&name))
        {
            count.was_followed = true;
        }
    }

    fn name(&self, path: &Path) -> Option<Name> {
        let dir = *self.dirs.get(path.parent()?)?;
        Some((dir, path.file_name()?.to_owned()))
    }

    pub(super) fn take_departures(&mut self) -> Vec<Departure> {
        self.read_events();
        let departures = std::mem::take(&mut self.counts.departures);
        if departures.is_empty() {
            return Vec::new();
        }

        let dirs: BTreeMap<_, _> = self.dirs.iter().map(|(path, wd)| (*wd, path)).collect();
        let path = |(dir, name): Name| Some(dirs.get(&dir)?.join(name));
        let departure = |(from, to): (Name, Option<Name>)| {
            Some(Departure {
                from: path(from)?,
                to: to.and_then(path),
            })
        };
        departures.into_iter().filter_map(departure).collect()
    }

    /// Undoes one call of [`OpenCounter::watch_file`].
    pub(super) fn release(&mut self, number: i32) {
        let Some(count) = self.counts.files.get_mut(&number) else {
            return;
        };
        count.own -= 1;
        if count.own == 0 {
            self.counts.files.remove(&number);
            // The kernel removes the watch of a deleted file when the last process of any container closes it.
            let still_exists = inotify::remove_watch(&self.events, number).is_ok();
            let path = self.closing.remove(&number);
            self.still_open.extend(path.filter(|_| still_exists));
        }
    }

    /// Lets [`OpenCounter::release`] note whether another program still has this deleted file open.
    pub(super) fn check_when_released(&mut self, number: i32, path: &Path) {
        self.closing.insert(number, path.to_owned());
    }

    pub(super) fn take_still_open(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.still_open)
    }

    pub(super) fn writers(&mut self, number: i32, file: &fs::File) -> Writers {
        self.read_events();
        match (self.counts.files.get_mut(&number), size(file)) {
            (Some(count), Some(size)) => count.writers(size),
            _ => Writers::Unknown,
        }
    }

    pub(super) fn read_events(&mut self) {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = Reader::new(&self.events, &mut buffer);
        let mut event_count = 0;
        while let Ok(event) = reader.next() {
            self.counts.add(&event);
            event_count += 1;
            if event_count >= EVENTS_MAX && reader.is_buffer_empty() {
                return;
            }
        }
    }
}

fn size(file: &fs::File) -> Option<u64> {
    file.metadata().ok().map(|metadata| metadata.len())
}

// === impl Counts ===

impl Counts {
    fn add(&mut self, event: &inotify::Event<'_>) {
        let flags = event.events();
        if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
            return self.begin_again();
        }
        if flags.contains(ReadFlags::ISDIR) {
            return;
        }
        let Some(name) = event.file_name() else {
            if let Some(count) = self.files.get_mut(&event.wd()) {
                count.add(flags);
            }
            return;
        };

        let key = (event.wd(), OsStr::from_bytes(name.to_bytes()).to_owned());
        if flags.contains(ReadFlags::CREATE) && self.created.len() < NAMES_MAX {
            self.created.insert(key, Count::default());
        } else if flags.contains(ReadFlags::MOVED_FROM) {
            self.renamed = self.remove(key).map(|count| (event.cookie(), count));
        } else if flags.contains(ReadFlags::MOVED_TO) {
            let renamed = self
                .renamed
                .take_if(|(cookie, _)| *cookie == event.cookie());
            if renamed.is_some_and(|(_, count)| count.may_be_missed())
                && let Some((_, to)) = self.departures.last_mut()
            {
                to.get_or_insert_with(|| key.clone());
            }
            self.remove(key.clone());
            self.created.extend(renamed.map(|(_, count)| (key, count)));
        } else if flags.contains(ReadFlags::DELETE) && self.is_compressed(&key) {
            self.created.remove(&key);
        } else if flags.contains(ReadFlags::DELETE) {
            self.remove(key);
        } else if let Some(count) = self.created.get_mut(&key) {
            count.add(flags);
        }
    }

    /// Records that a new file has lost this name.
    fn remove(&mut self, name: Name) -> Option<Count> {
        let count = self.created.remove(&name)?;
        if count.may_be_missed() && self.departures.len() < NAMES_MAX {
            self.departures.push((name, None));
        }
        Some(count)
    }

    /// Whether a new archive beside a file has its name and an extension such as `.gz`.
    fn is_compressed(&self, name: &Name) -> bool {
        self.created
            .range(name..)
            .map(|(other, _)| other)
            .take_while(|other| {
                other.0 == name.0 && other.1.as_bytes().starts_with(name.1.as_bytes())
            })
            .skip(1)
            .any(|other| {
                has_compressed_extension(other.1.as_bytes())
                    && Path::new(&other.1).file_stem() == Some(&name.1)
            })
    }

    /// Notes that this process has opened a file, which may have been renamed in the departures from `first` on.
    fn follow(&mut self, mut name: Name, mut first: usize) -> Option<Count> {
        while let Some(index) = self.departures[first..].iter().position(|it| it.0 == name) {
            first += index;
            name = self.departures.remove(first).1?;
        }
        let count = self.created.get_mut(&name)?;
        count.was_followed = true;
        Some(*count)
    }

    /// Forgets all counts, because the kernel has dropped events.
    fn begin_again(&mut self) {
        self.created.clear();
        self.renamed = None;
        for count in self.files.values_mut() {
            count.open = count.own;
            count.is_incomplete = true;
        }
    }
}

// === impl Count ===

impl Count {
    /// Whether the loss of this name may take lines that this process has not seen.
    fn may_be_missed(self) -> bool {
        self.was_opened && !self.was_followed
    }

    fn add(&mut self, flags: ReadFlags) {
        if flags.contains(ReadFlags::OPEN) {
            self.was_opened = true;
            self.open = self.open.saturating_add(1);
        }
        if flags.contains(ReadFlags::CLOSE_WRITE) {
            self.was_closed = true;
            self.closed_size = None;
        }
        let is_closed = flags.intersects(ReadFlags::CLOSE_WRITE | ReadFlags::CLOSE_NOWRITE);
        if is_closed && self.open > self.own {
            self.open -= 1;
        }
    }

    fn writers(&mut self, size: u64) -> Writers {
        let has_changed = *self.closed_size.get_or_insert(size) != size;
        if self.open > self.own || has_changed {
            Writers::Likely
        } else if self.was_closed && !self.is_incomplete {
            Writers::Closed
        } else {
            Writers::Unknown
        }
    }
}

#[cfg(test)]
mod tests;
