//! Writes the output of the program to a rotated file, for `--logs-dir`.
//!
//! The threads that copy the output put whole lines into a buffer, and one thread passes them to a [`helper`] process.
//! Only the helper touches the volume, so a volume that hangs costs lines, but stops neither the program nor a hook.

mod files;
mod helper;
mod line_buffer;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use management::facts::{Facts, Level, Loss};
use management::{LoggedReasons, NamedMutex, blocking};
use parking_lot::Condvar;

use helper::Helper;
pub(crate) use helper::{helper_main, is_helper};
pub(crate) use line_buffer::LineBuffer;
use line_buffer::count_lines;
use writer::{Report, Writer};

/// Maximum number of bytes that wait for the volume. As many again can be on their way to it.
const WAITING_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Further room for the lines of this process.
const OWN_BYTES_MAX: usize = 64 * 1024;
/// A burst of output waits for a write until that has taken this long. After a slower one, nothing waits.
const WRITE_TIME_MAX: Duration = Duration::from_millis(500);
/// While no file can be opened, or the files of a burst are left, the writer runs this often even without new lines.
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
    file: FileState,
    /// Whether no further lines are expected.
    is_closed: bool,
}

#[derive(Default)]
enum FileState {
    #[default]
    NotTried,
    Open {
        path: String,
    },
    Failed {
        reason: String,
    },
}

#[derive(Clone, Copy, Default)]
enum Activity {
    #[default]
    Idle,
    Writing {
        since: Instant,
    },
    /// The log is closed.
    Finished,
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
        let helper = Helper::start(&self.dir);
        blocking::spawn_thread("log-file", move || log_file.write_until_closed(helper)).map(drop)
    }

    /// Notes that the output of the program does not reach this file at all.
    pub(crate) fn note_unused(&self, error: &io::Error) {
        let mut state = self.state.lock();
        state.file = FileState::Failed {
            reason: format!("{error}; then restart the container"),
        };
        state.writer = Activity::Finished;
    }

    /// Adds whole lines, or counts them as lost.
    pub(crate) fn push(&self, lines: &[u8]) {
        let mut state = self.state.lock();
        while state.waiting.len() + lines.len() > WAITING_BYTES_MAX {
            let deadline = match state.writer {
                Activity::Idle => Instant::now() + WRITE_TIME_MAX,
                Activity::Finished => Instant::now(),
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

    /// Adds a line of this process without waiting. The program cannot use up the room for such lines.
    pub(crate) fn push_own(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.waiting.len() + line.len() > WAITING_BYTES_MAX + OWN_BYTES_MAX {
            state.lost_lines += count_lines(line);
            return;
        }
        state.waiting.extend_from_slice(line);
        self.has_lines.notify_one();
    }

    /// Closes the log once the waiting lines are written.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.has_lines.notify_one();
    }

    /// Whether the log is still open.
    pub(crate) fn is_busy(&self) -> bool {
        !matches!(self.state.lock().writer, Activity::Finished)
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
            (FileState::Failed { reason }, _) => {
                facts.report(Level::Trouble, "logs-dir", reason, REMEDY)
            }
            (FileState::Open { path }, _) => facts.note("logs-dir", path),
            (FileState::NotTried, _) => {}
        }
        facts.count_with_error(LOST, state.lost_lines, &state.last_error);
    }

    fn write_until_closed(&self, mut helper: Option<Helper>) {
        let mut own_writer = Writer::new(&self.dir);
        let mut batch = Vec::new();
        let mut logged_reasons = LoggedReasons::default();
        let mut reported_losses = 0;
        let mut has_chores = true;
        while self.take_batch(&mut batch, has_chores) {
            let started = Instant::now();
            let report = helper.as_mut().and_then(|it| it.write(&batch).ok());
            let Report {
                file,
                lost_lines,
                has_files_of_burst,
            } = report.unwrap_or_else(|| {
                // The helper is missing, or was killed.
                helper = None;
                own_writer.write(&batch)
            });
            has_chores = has_files_of_burst || file.is_err();

            let mut state = self.state.lock();
            state.is_slow = started.elapsed() > WRITE_TIME_MAX;
            state.lost_lines += lost_lines;
            if let Err(error) = &file {
                state.last_error.clone_from(error);
            }
            let has_failed = state.lost_lines > reported_losses || file.is_err();
            let reason = has_failed.then(|| state.last_error.clone());
            reported_losses = state.lost_lines;
            state.file = match file {
                Ok(path) => FileState::Open { path },
                Err(reason) => FileState::Failed { reason },
            };
            state.writer = Activity::Idle;
            drop(state);

            if let Some(reason) = reason
                && logged_reasons.is_new(&reason)
            {
                crate::error(&format!(
                    "the program's output is not written to --logs-dir: {reason}; retrying"
                ));
            }
        }
        drop((helper, own_writer));
        self.state.lock().writer = Activity::Finished;
    }

    /// Waits for lines, and exchanges them for the memory of the previous batch. With `has_chores`, the batch may stay
    /// empty. Returns false if the log is to be closed.
    fn take_batch(&self, batch: &mut Vec<u8>, has_chores: bool) -> bool {
        batch.clear();
        let mut state = self.state.lock();
        let is_idle = |state: &mut State| state.waiting.is_empty() && !state.is_closed;
        if has_chores {
            self.has_lines
                .wait_while_for(&mut state, is_idle, RETRY_PAUSE);
        } else {
            self.has_lines.wait_while(&mut state, is_idle);
        }
        std::mem::swap(batch, &mut state.waiting);
        state.writer = Activity::Writing {
            since: Instant::now(),
        };
        self.has_room.notify_all();
        !(batch.is_empty() && state.is_closed)
    }
}
