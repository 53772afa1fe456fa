//! Writes the output of the program to a rotated file, for `--logs-dir`.
//!
//! The threads that copy the output put whole lines into a buffer, and one thread writes them. Only that thread touches
//! the volume, so a volume that hangs costs lines, but does not stop the program.

mod files;
mod line_buffer;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use management::facts::{Facts, Level, Loss};
use management::{LoggedReasons, NamedMutex, blocking};
use parking_lot::Condvar;

pub(crate) use line_buffer::LineBuffer;
use line_buffer::count_lines;
use writer::Writer;

/// Maximum number of bytes that wait for the volume. As many again can be on their way to it.
const WAITING_BYTES_MAX: usize = 2 * 1024 * 1024;
/// A burst of output waits for a write until that has taken this long. After a slower one, nothing waits.
const WRITE_TIME_MAX: Duration = Duration::from_millis(500);
/// While no file can be opened, the writer tries again this often, even without new lines.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const REMEDY: &str = "make the volume of --logs-dir writable for this user, or free or enlarge it; writing then resumes";
const LOST: Loss = Loss::trouble("log file", "lines were not written to --logs-dir", REMEDY);

/// The lines on their way to the file, and what has happened to earlier ones.
pub(crate) struct LogFile {
    dir: PathBuf,
    state: NamedMutex<State>,
    has_lines: Condvar,
    has_room: Condvar,
}

#[derive(Default)]
struct State {
    /// Whole lines.
    waiting: Vec<u8>,
    writer: Activity,
    /// Whether the previous write has taken longer than [`WRITE_TIME_MAX`].
    is_slow: bool,
    lost_lines: u64,
    /// Why lines were last lost.
    last_error: String,
    /// The file that is being written, or why there is none. `None` before the first attempt.
    file: Option<Result<PathBuf, String>>,
}

#[derive(Clone, Copy, Default)]
enum Activity {
    #[default]
    Idle,
    Writing {
        since: Instant,
    },
}

impl LogFile {
    pub(crate) fn new(dir: &Path) -> Arc<Self> {
        Arc::new(Self {
            dir: dir.to_owned(),
            state: NamedMutex::new("log file", State::default()),
            has_lines: Condvar::new(),
            has_room: Condvar::new(),
        })
    }

    /// Starts the thread that opens and writes the file.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<()> {
        let log_file = Arc::clone(self);
        blocking::spawn_thread("log-file", move || log_file.write_forever()).map(drop)
    }

    /// Notes that the output of the program does not reach this file at all.
    pub(crate) fn note_unused(&self, error: &io::Error) {
        self.state.lock().file = Some(Err(format!("{error}; then restart the container")));
    }

    /// Adds whole lines, or counts them as lost.
    pub(crate) fn push(&self, lines: &[u8]) {
        let mut state = self.state.lock();
        while state.waiting.len() + lines.len() > WAITING_BYTES_MAX {
            let deadline = match state.writer {
                Activity::Idle => Instant::now() + WRITE_TIME_MAX,
                Activity::Writing { since } => since + WRITE_TIME_MAX,
            };
            if state.is_slow || self.has_room.wait_until(&mut state, deadline).timed_out() {
                state.is_slow = true;
                state.lost_lines += count_lines(lines);
                "the volume is too slow".clone_into(&mut state.last_error);
                return;
            }
        }
        if state.waiting.is_empty() {
            self.has_lines.notify_one();
        }
        state.waiting.extend_from_slice(lines);
    }

    /// Whether lines are still on their way.
    pub(crate) fn is_busy(&self) -> bool {
        let state = self.state.lock();
        !state.waiting.is_empty() || matches!(state.writer, Activity::Writing { .. })
    }

    pub(crate) fn lost_lines(&self) -> u64 {
        self.state.lock().lost_lines
    }

    pub(crate) fn describe(&self, facts: &mut Facts) {
        let state = self.state.lock();
        match (&state.file, state.writer) {
            (_, Activity::Writing { since }) if since.elapsed() > 10 * WRITE_TIME_MAX => {
                let cause = format!("a write to {} hangs", self.dir.display());
                let remedy = "check the disk or the server behind the volume of --logs-dir";
                facts.report(Level::Trouble, "logs-dir", &cause, remedy);
            }
            (Some(Err(error)), _) => facts.report(Level::Trouble, "logs-dir", error, REMEDY),
            (Some(Ok(path)), _) => facts.note("logs-dir", &path.display().to_string()),
            (None, _) => {}
        }
        facts.count_with_error(LOST, state.lost_lines, &state.last_error);
    }

    fn write_forever(&self) {
        let mut writer = Writer::new(&self.dir);
        let mut batch = Vec::new();
        let mut logged_reasons = LoggedReasons::default();
        let mut reported_losses = 0;
        loop {
            self.take_batch(&mut batch);
            let started = Instant::now();
            let result = writer.write(&batch);

            let mut state = self.state.lock();
            state.is_slow = started.elapsed() > WRITE_TIME_MAX;
            state.file = Some(match result {
                Ok(path) => Ok(path),
                Err(failure) => {
                    state.lost_lines += failure.lost_lines;
                    state.last_error = failure.error.to_string();
                    Err(state.last_error.clone())
                }
            });
            let has_failed =
                state.lost_lines > reported_losses || matches!(state.file, Some(Err(_)));
            let reason = has_failed.then(|| state.last_error.clone());
            reported_losses = state.lost_lines;
            drop(state);

            if let Some(reason) = reason
                && logged_reasons.is_new(&reason)
            {
                crate::error(&format!(
                    "the program's output is not written to --logs-dir: {reason}; retrying"
                ));
            }
            self.state.lock().writer = Activity::Idle;
        }
    }

    /// Waits for lines, and exchanges them for the memory of the previous batch. The batch stays empty if only the file
    /// must be opened.
    fn take_batch(&self, batch: &mut Vec<u8>) {
        batch.clear();
        let mut state = self.state.lock();
        let is_empty = |state: &mut State| state.waiting.is_empty();
        match state.file {
            Some(Ok(_)) => self.has_lines.wait_while(&mut state, is_empty),
            // Starting the program closes a copy of each open file, which waits for a FUSE or NFS volume that hangs.
            // So the first attempt waits too.
            None | Some(Err(_)) => drop(self.has_lines.wait_while_for(
                &mut state,
                is_empty,
                RETRY_PAUSE,
            )),
        }
        std::mem::swap(batch, &mut state.waiting);
        state.writer = Activity::Writing {
            since: Instant::now(),
        };
        self.has_room.notify_all();
    }
}
