//! Reads long files to compare them with what was saved, on a background thread.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tailing::disk::{FileFingerprint, Inode, Stat};
use tailing::fingerprint::Fingerprint;
use timestamps::WallNs;

/// Results that were not requested for this long are discarded.
const KEPT: Duration = Duration::from_mins(10);

/// The requested comparisons and their results.
#[derive(Default)]
pub(super) struct Comparisons(Mutex<State>);

#[derive(Default)]
struct State {
    results: BTreeMap<Key, CachedResult>,
    /// Number of results after old ones were last removed. They are removed again when that number has doubled.
    cleaned_count: usize,
    waiting: VecDeque<Task>,
    /// Whether the background thread is running.
    is_running: bool,
}

/// The file, and how much of it is read.
type Key = (Inode, u64);

struct CachedResult {
    /// `None` while the file is being read.
    result: Option<io::Result<FileFingerprint>>,
    /// When the entry was created, completed or last returned.
    at: Instant,
}

/// A file that is to be read.
struct Task {
    key: Key,
    /// The file's modification time from before the read.
    modified_at: WallNs,
    /// All bytes of the file, decompressed if it is compressed.
    content: Box<dyn Read + Send>,
}

// === impl Comparisons ===

impl Comparisons {
    /// Returns the fingerprint of a file's first `end` bytes if it is ready, and otherwise starts reading in the
    /// background. `stat` is the file's current metadata, and `open` returns a reader of its content.
    pub(super) fn request(
        self: &Arc<Self>,
        stat: &Stat,
        end: u64,
        open: impl FnOnce() -> io::Result<Box<dyn Read + Send>>,
    ) -> io::Result<Option<FileFingerprint>> {
        let key = (stat.inode, end);
        let modified_at = stat.modified_at;
        let mut state = self.0.lock();
        if let Some(cached) = state.results.get_mut(&key) {
            match &cached.result {
                None => {
                    // An earlier start of the thread may have failed.
                    self.ensure_thread(&mut state);
                    return Ok(None);
                }
                Some(Ok(result)) if result.modified_at == modified_at => {
                    cached.at = Instant::now();
                    return Ok(Some(result.clone()));
                }
                // The file was written to after the read began. The result is still returned once; otherwise a
                // file that is written to all the time would never get one.
                Some(_) => {
                    let cached = state.results.remove(&key);
                    return cached.and_then(|cached| cached.result).transpose();
                }
            }
        }

        let task = Task {
            key,
            modified_at,
            content: open()?,
        };
        let is_wanted =
            |cached: &CachedResult| cached.result.is_none() || cached.at.elapsed() < KEPT;
        if state.results.len() > 2 * state.cleaned_count {
            state.results.retain(|_, cached| is_wanted(cached));
            state.cleaned_count = state.results.len();
        }
        let cached = CachedResult {
            result: None,
            at: Instant::now(),
        };
        state.results.insert(key, cached);
        state.waiting.push_back(task);
        self.ensure_thread(&mut state);
        Ok(None)
    }

    /// Starts a thread that reads until nothing is left to do, unless one is running.
    fn ensure_thread(self: &Arc<Self>, state: &mut State) {
        if !state.is_running {
            let comparisons = Arc::clone(self);
            let thread = thread::Builder::new().name("compare".to_owned());
            state.is_running = thread.spawn(move || comparisons.run()).is_ok();
        }
    }

    fn run(&self) {
        loop {
            let mut state = self.0.lock();
            let Some(task) = state.waiting.pop_front() else {
                state.is_running = false;
                return;
            };
            drop(state);

            self.read(task);
        }
    }

    fn read(&self, task: Task) {
        let (_, end) = task.key;
        let fingerprint = Fingerprint::read(task.content, end);
        let result = fingerprint.map(|fingerprint| FileFingerprint {
            fingerprint,
            modified_at: task.modified_at,
        });
        let cached = CachedResult {
            result: Some(result),
            at: Instant::now(),
        };
        self.0.lock().results.insert(task.key, cached);
    }
}
