//! A ring buffer with the latest lines of the log, limited in bytes.
//!
//! Each reader has its own cursor, and writers never wait for it. A reader that is too slow misses the oldest lines,
//! and learns how many.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Condvar;
use tokio::sync::Notify;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;

use super::LOGIN_LINK_EVENT;
use super::redact::redact_line;
use crate::NamedMutex;

/// Bytes that are counted for each line in addition to its text.
const LINE_OVERHEAD: usize = 64;

/// The latest log lines. Every thread that logs writes here. The admin interface and the log thread read the lines.
#[derive(Debug)]
pub struct Ring {
    bytes_max: usize,
    inner: NamedMutex<Inner>,
    /// Wakes asynchronous readers when a line was added.
    pub written: Notify,
    /// Wakes the log thread when a line was added.
    arrived: Condvar,
    /// Numbers of logged events by level, from error to trace.
    events: [AtomicU64; 5],
    /// Number of lines that clients of `/mgmt/v1/logs` have missed because they read too slowly. The handlers of
    /// these requests add to it.
    pub dropped: AtomicU64,
}

#[derive(Debug, Default)]
struct Inner {
    lines: VecDeque<Line>,
    bytes: usize,
    /// The number of the oldest line in the ring. Lines are numbered from 0.
    first: u64,
}

#[derive(Debug)]
struct Line {
    level: Level,
    target: Box<str>,
    text: Arc<str>,
}

/// What a reader gets next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// The text of a line, without its line end.
    Line(Arc<str>),
    /// This many lines have left the ring before the reader got them.
    Dropped(u64),
    /// The reader has got all lines so far.
    Idle,
}

/// The position of a reader in the ring, and its filter.
#[derive(Debug)]
pub struct Cursor {
    next: u64,
    filter: Option<Targets>,
}

// === impl Ring ===

impl Ring {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            inner: NamedMutex::new("log", Inner::default()),
            written: Notify::new(),
            arrived: Condvar::new(),
            events: Default::default(),
            dropped: AtomicU64::new(0),
        }
    }

    /// The numbers of events so far, each with the name of its level.
    pub fn events(&self) -> [(&'static str, u64); 5] {
        let names = ["error", "warn", "info", "debug", "trace"];
        std::array::from_fn(|index| (names[index], self.events[index].load(Ordering::Relaxed)))
    }

    /// Returns a cursor that begins with the last `tail` lines that match the filter.
    pub fn tail(&self, tail: usize, filter: Option<Targets>) -> Cursor {
        let inner = self.inner.lock();
        let mut next = inner.end();
        let mut left = tail;
        for line in inner.lines.iter().rev() {
            if left == 0 {
                break;
            }
            next -= 1;
            left -= usize::from(line.matches(filter.as_ref()));
        }
        Cursor { next, filter }
    }

    /// Returns the next line that matches the filter of the cursor, and moves the cursor behind it.
    pub fn next(&self, cursor: &mut Cursor) -> Next {
        let inner = self.inner.lock();
        if cursor.next < inner.first {
            let lost = inner.first - cursor.next;
            cursor.next = inner.first;
            return Next::Dropped(lost);
        }
        let start = usize::try_from(cursor.next - inner.first).unwrap_or(usize::MAX);
        for line in inner.lines.range(start.min(inner.lines.len())..) {
            cursor.next += 1;
            if line.matches(cursor.filter.as_ref()) {
                return Next::Line(Arc::clone(&line.text));
            }
        }
        Next::Idle
    }

    /// Blocks until the ring has a line that the cursor has not passed.
    pub(super) fn wait(&self, cursor: &Cursor) {
        let idle = |inner: &mut Inner| cursor.next >= inner.end();
        self.arrived.wait_while(&mut self.inner.lock(), idle);
    }

    /// The number of the oldest line in the ring.
    pub(super) fn first(&self) -> u64 {
        self.inner.lock().first
    }

    /// The number that the next new line will get.
    pub(super) fn end(&self) -> u64 {
        self.inner.lock().end()
    }

    fn push(&self, level: Level, target: Box<str>, line: &[u8]) {
        let index = match level {
            Level::ERROR => 0,
            Level::WARN => 1,
            Level::INFO => 2,
            Level::DEBUG => 3,
            Level::TRACE => 4,
        };
        self.events[index].fetch_add(1, Ordering::Relaxed);
        self.add(level, target, line);
    }

    /// Adds a line that is not counted as an event of this process.
    pub fn add(&self, level: Level, target: Box<str>, line: &[u8]) {
        let text = String::from_utf8_lossy(line.trim_ascii_end());
        // One line must not push out all others.
        let text: Arc<str> = if text.len() > self.bytes_max / 4 {
            Arc::from(format!(r#"{{"oversize_bytes":{}}}"#, text.len()))
        } else {
            Arc::from(text.as_ref())
        };
        let mut inner = self.inner.lock();
        inner.bytes += text.len() + LINE_OVERHEAD;
        inner.lines.push_back(Line {
            level,
            target,
            text,
        });
        while inner.bytes > self.bytes_max {
            let Some(line) = inner.lines.pop_front() else {
                break;
            };
            inner.bytes -= line.text.len() + LINE_OVERHEAD;
            inner.first += 1;
        }
        drop(inner);
        self.arrived.notify_one();
        self.written.notify_waiters();
    }
}

impl Inner {
    fn end(&self) -> u64 {
        self.first + self.lines.len() as u64
    }
}

impl Cursor {
    /// The number of the line that comes next.
    pub(super) fn position(&self) -> u64 {
        self.next
    }
}

impl Line {
    fn matches(&self, filter: Option<&Targets>) -> bool {
        filter.is_none_or(|filter| filter.would_enable(&self.target, &self.level))
    }
}

/// Writes one event into the ring.
#[derive(Debug)]
pub(crate) struct RingWriter<'a> {
    ring: &'a Ring,
    level: Level,
    target: Box<str>,
    is_login_link: bool,
}

// === impl RingWriter ===

impl Write for RingWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let target = std::mem::take(&mut self.target);
        let text = String::from_utf8_lossy(line);
        let shown = if self.is_login_link {
            text
        } else {
            redact_line(&text)
        };
        self.ring.push(self.level, target, shown.as_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Lets a formatting layer of `tracing` write into a ring.
pub(crate) struct RingSink(pub(crate) Arc<Ring>);

// === impl RingSink ===

impl<'a> MakeWriter<'a> for RingSink {
    type Writer = RingWriter<'a>;

    fn make_writer(&'a self) -> RingWriter<'a> {
        RingWriter {
            ring: &self.0,
            level: Level::INFO,
            target: Box::default(),
            is_login_link: false,
        }
    }

    fn make_writer_for(&'a self, meta: &Metadata<'_>) -> RingWriter<'a> {
        RingWriter {
            ring: &self.0,
            level: *meta.level(),
            target: meta.target().into(),
            is_login_link: meta.name() == LOGIN_LINK_EVENT,
        }
    }
}
