//! Reads long files to compare them with what was saved, on a thread that yields to others.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use management::lock;
use tailing::disk::{Beginning, Inode};
use tailing::prefix::Prefix;

use crate::spare;

/// Results that were not requested for this long are discarded.
const KEPT: Duration = Duration::from_mins(10);

/// After a comparison has taken this long, a thread with normal priority helps, because nothing of the file is
/// saved until the comparison ends.
const LATE: Duration = Duration::from_mins(1);

/// The requested comparisons and their results.
#[derive(Default)]
pub(super) struct Comparisons(Mutex<State>);

#[derive(Default)]
struct State {
    answers: BTreeMap<Key, Answer>,
    /// Number of answers after old ones were last removed. They are removed again when that number has doubled.
    cleaned_count: usize,
    waiting: VecDeque<Task>,
    /// Whether the thread with idle priority is running.
    is_running: bool,
    /// Whether the helper thread with normal priority is running.
    is_hurrying: bool,
}

/// The file, and how much of it is read.
type Key = (Inode, u64);

struct Answer {
    /// `None` while the file is being read.
    beginning: Option<io::Result<Beginning>>,
    /// When the entry was created, completed, last returned or last found to be late.
    at: Instant,
}

/// A file that is to be read.
pub(super) struct Task {
    pub(super) inode: Inode,
    /// The file's modification time from before the read.
    pub(super) modified_ns: u64,
    /// Number of bytes to read from the beginning of the file.
    pub(super) end: u64,
    /// All bytes of the file, unpacked if it is packed.
    pub(super) content: Box<dyn Read + Send>,
}

// === impl Comparisons ===

impl Comparisons {
    /// Returns the result if it is ready, and otherwise starts reading in the background. `modified_ns` is the
    /// file's current modification time.
    pub(super) fn ask(
        self: &Arc<Self>,
        inode: Inode,
        modified_ns: u64,
        end: u64,
        task: impl FnOnce() -> io::Result<Task>,
    ) -> io::Result<Option<Beginning>> {
        let key = (inode, end);
        let mut state = lock(&self.0);
        if let Some(answer) = state.answers.get_mut(&key) {
            match &answer.beginning {
                None if answer.at.elapsed() < LATE => return Ok(None),
                None => {
                    answer.at = Instant::now();
                    if !state.is_hurrying {
                        state.waiting.push_front(task()?);
                        state.is_hurrying = self.start(false);
                    }
                    return Ok(None);
                }
                Some(Ok(beginning)) if beginning.modified_ns == modified_ns => {
                    answer.at = Instant::now();
                    return Ok(Some(beginning.clone()));
                }
                // The file was written to after the read began. The result is still returned once; otherwise a
                // file that is written to all the time would never get one.
                Some(_) => {
                    let answer = state.answers.remove(&key);
                    return answer.and_then(|answer| answer.beginning).transpose();
                }
            }
        }

        let task = task()?;
        let is_wanted = |answer: &Answer| answer.beginning.is_none() || answer.at.elapsed() < KEPT;
        if state.answers.len() > 2 * state.cleaned_count {
            state.answers.retain(|_, answer| is_wanted(answer));
            state.cleaned_count = state.answers.len();
        }
        let answer = Answer {
            beginning: None,
            at: Instant::now(),
        };
        state.answers.insert(key, answer);
        state.waiting.push_back(task);
        if !state.is_running {
            state.is_running = self.start(true);
        }
        Ok(None)
    }

    /// Starts a thread that reads until nothing is left to do.
    fn start(self: &Arc<Self>, yields: bool) -> bool {
        let comparisons = Arc::clone(self);
        let thread = thread::Builder::new().name("compare".to_owned());
        thread.spawn(move || comparisons.run(yields)).is_ok()
    }

    fn run(&self, yields: bool) {
        if yields {
            spare::be_idle();
        }
        loop {
            let mut state = lock(&self.0);
            let Some(task) = state.waiting.pop_front() else {
                if yields {
                    state.is_running = false;
                } else {
                    state.is_hurrying = false;
                }
                return;
            };
            drop(state);

            self.read(task);
        }
    }

    fn read(&self, task: Task) {
        let key = (task.inode, task.end);
        let prefix = Prefix::read(task.content, task.end);
        let beginning = prefix.map(|prefix| Beginning {
            prefix,
            modified_ns: task.modified_ns,
        });
        let answer = Answer {
            beginning: Some(beginning),
            at: Instant::now(),
        };
        lock(&self.0).answers.insert(key, answer);
    }
}
