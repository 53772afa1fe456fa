//! Copies the output of the program to the output of the container. With `--logs tee` it also keeps the last lines,
//! and with `--logs-dir` it passes all lines to the [`LogFile`].
//!
//! One thread for each stream copies bytes and keeps a bounded number of them. Another thread makes log lines of
//! those a few times a second. If the program writes faster than that, lines are missing in `ctl logs`, but never in
//! the output of the container.

mod pseudo_terminal;
mod redirect;
mod streams;

use std::collections::VecDeque;
use std::fs::File;
use std::io::ErrorKind::{Interrupted, WouldBlock};
use std::io::{self, Read, Write};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use management::facts::{Facts, Loss};
use management::{Handle, NamedMutex};
use nix::fcntl::{self, SpliceFFlags};
use parking_lot::Condvar;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::log_file::{LineBuffer, LogFile};
pub(crate) use redirect::Redirect;
use streams::{DestinationKind, Route};
pub(crate) use streams::{Streams, TerminalInput};

const STREAMS: [&str; 2] = ["stdout", "stderr"];
/// Bytes that are read at once, which is all that a pipe holds.
const CHUNK_BYTES: usize = 64 * 1024;
/// A pipe takes up to this many bytes at once, without bytes of another writer between them.
const ATOMIC_BYTES: usize = 4096;
/// Maximum number of bytes that wait to become log lines. Older ones are dropped.
const WAITING_BYTES_MAX: usize = 256 * 1024;
/// Estimated memory of a chunk in addition to its content, in bytes.
const CHUNK_OVERHEAD: usize = 64;
/// A longer line is split.
const LINE_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of bytes of a stack dump.
const CAPTURE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Pause after log lines were made, which bounds the CPU time for that.
const PUBLISH_PAUSE: Duration = Duration::from_millis(50);

/// The pipes of the program's output.
pub(crate) struct Tee {
    state: NamedMutex<State>,
    changed: Condvar,
    copies: Copies,
}

/// Where the output goes beside the output of the container.
pub(crate) struct Copies {
    /// Whether the last lines are kept for `ctl logs` and for stack dumps.
    pub(crate) keeps_lines: bool,
    pub(crate) log_file: Option<Arc<LogFile>>,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Chunk>,
    waiting_bytes: usize,
    /// How often output could not be passed on, and why the last time.
    failed_writes: u64,
    write_error: String,
    /// Bytes of each stream that were dropped from `waiting` since the last lines were made.
    dropped: [u64; 2],
    /// Everything that the program has printed since [`Tee::begin_capture`].
    capture: Option<Vec<u8>>,
    /// The routes of the streams. A route is closed when its thread has copied it to its end.
    routes: Vec<Weak<Route>>,
}

struct Chunk {
    stream: usize,
    time: SystemTime,
    bytes: Vec<u8>,
}

impl Tee {
    /// Starts the threads that copy, and returns the streams for the program.
    pub(crate) fn start(input: TerminalInput, copies: Copies) -> io::Result<(Arc<Self>, Streams)> {
        let tee = Arc::new(Self {
            state: NamedMutex::new("output", State::default()),
            changed: Condvar::new(),
            copies,
        });
        let (streams, routes) = Streams::open(input)?;
        for (stream, route) in routes.into_iter().enumerate() {
            tee.start_stream(stream, Arc::new(route))?;
        }
        Ok((tee, streams))
    }

    fn start_stream(self: &Arc<Self>, stream: usize, route: Arc<Route>) -> io::Result<()> {
        self.state.lock().routes.push(Arc::downgrade(&route));

        let tee = Arc::clone(self);
        let thread = std::thread::Builder::new().name(STREAMS[stream].to_owned());
        thread.spawn(move || tee.copy(stream, &route)).map(drop)
    }

    /// Starts the thread that adds the program's lines to the log of the management interface.
    pub(crate) fn publish_to(self: &Arc<Self>, handle: Handle) -> io::Result<()> {
        if !self.copies.keeps_lines {
            return Ok(());
        }
        let tee = Arc::clone(self);
        let thread = std::thread::Builder::new().name("output-lines".to_owned());
        thread.spawn(move || tee.publish(&handle)).map(drop)
    }

    /// Whether a stream has not been copied to its end.
    pub(crate) fn is_open(&self) -> bool {
        let state = self.state.lock();
        state.routes.iter().any(|route| route.strong_count() > 0)
    }

    /// Whether a stream is still being copied although all its writers have closed it.
    pub(crate) fn has_last_output(&self) -> bool {
        let state = self.state.lock();
        state.routes.iter().filter_map(Weak::upgrade).any(|route| {
            let mut sources = [PollFd::new(&route.source, PollFlags::empty())];
            let poll_succeeded = poll(&mut sources, Some(&Timespec::default())).is_ok();
            poll_succeeded && sources[0].revents().contains(PollFlags::HUP)
        })
    }

    /// Begins to collect all output. Returns false if a capture is running already.
    pub(crate) fn begin_capture(&self) -> bool {
        let mut state = self.state.lock();
        let is_free = state.capture.is_none();
        state.capture.get_or_insert_default();
        is_free
    }

    pub(crate) fn captured_bytes(&self) -> usize {
        self.state.lock().capture.as_ref().map_or(0, Vec::len)
    }

    pub(crate) fn end_capture(&self) -> Vec<u8> {
        self.state.lock().capture.take().unwrap_or_default()
    }

    fn copy(&self, stream: usize, route: &Route) {
        let mut source = &route.source;
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut lines = LineBuffer::default();
        let mut has_failed = false;
        let mut length = 0;
        loop {
            // Each shared chunk occupies whole pages of the destination, so single lines would soon fill it.
            if length >= ATOMIC_BYTES
                && let Some(shared) = share_chunk(route)
            {
                length = shared;
                if source.read_exact(&mut buffer[..length]).is_err() {
                    break;
                }
                self.write_to_file(&mut lines, &buffer[..length]);
                self.keep_buffer(stream, &mut buffer, length);
                continue;
            }

            length = match source.read(&mut buffer) {
                Ok(0) => break,
                Ok(length) => length,
                Err(error) if error.kind() == Interrupted => continue,
                Err(_) => break,
            };
            self.write_to_file(&mut lines, &buffer[..length]);
            self.keep_copy(stream, &buffer[..length]);
            // Closing the pipe lets the program notice a closed output, as it would without this process. After other
            // errors, such as a full disk, the program goes on.
            let written = write_chunk(route, &buffer[..length]);
            if let Err(error) = &written
                && error.kind() != io::ErrorKind::BrokenPipe
            {
                let mut state = self.state.lock();
                state.failed_writes += 1;
                state.write_error = error.to_string();
            }
            match written {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                Err(error) if !has_failed => {
                    // The program starts before the log does, and a later failure must be reported then.
                    has_failed = tracing::dispatcher::has_been_set();
                    tracing::error!(stream = STREAMS[stream], %error, "output of the program cannot be written, and is lost");
                }
                Err(_) => {}
                Ok(()) => has_failed = false,
            }
        }
        if let Some(log_file) = &self.copies.log_file {
            lines.finish(|line| log_file.push(line));
        }
    }

    fn write_to_file(&self, lines: &mut LineBuffer, chunk: &[u8]) {
        if let Some(log_file) = &self.copies.log_file {
            lines.add(chunk, |lines| log_file.push(lines));
        }
    }

    fn keep_copy(&self, stream: usize, chunk: &[u8]) {
        if self.copies.keeps_lines {
            self.keep(stream, chunk.to_vec());
        }
    }

    /// Reports lost output.
    pub(crate) fn describe(&self, facts: &mut Facts) {
        const LOST: Loss = Loss::trouble(
            "output",
            "writes of the program's output failed",
            "repair the destination of stdout and stderr, such as a full disk",
        );
        let state = self.state.lock();
        facts.count_with_error(LOST, state.failed_writes, &state.write_error);
    }

    /// Keeps the first `length` bytes of a buffer. A full buffer is exchanged for another one, which saves a copy.
    fn keep_buffer(&self, stream: usize, buffer: &mut Vec<u8>, length: usize) {
        if length < CHUNK_BYTES || !self.copies.keeps_lines {
            self.keep_copy(stream, &buffer[..length]);
            return;
        }
        *buffer = self
            .keep(stream, std::mem::take(buffer))
            .filter(|dropped| dropped.len() == CHUNK_BYTES)
            .unwrap_or_else(|| vec![0; CHUNK_BYTES]);
    }

    /// Keeps bytes for the log. Returns the last chunk that was dropped to make room for them.
    fn keep(&self, stream: usize, bytes: Vec<u8>) -> Option<Vec<u8>> {
        let time = SystemTime::now();
        let mut state = self.state.lock();
        if let Some(capture) = &mut state.capture
            && capture.len() < CAPTURE_BYTES_MAX
        {
            capture.extend_from_slice(&bytes);
        }
        if state.waiting.is_empty() {
            self.changed.notify_all();
        }
        state.waiting_bytes += bytes.len() + CHUNK_OVERHEAD;
        state.waiting.push_back(Chunk {
            stream,
            time,
            bytes,
        });

        let mut dropped = None;
        while state.waiting_bytes > WAITING_BYTES_MAX
            && let Some(oldest) = state.waiting.pop_front()
        {
            state.waiting_bytes -= oldest.bytes.len() + CHUNK_OVERHEAD;
            state.dropped[oldest.stream] += oldest.bytes.len() as u64;
            dropped = Some(oldest.bytes);
        }
        dropped
    }

    fn publish(&self, handle: &Handle) {
        let mut lines = [Lines::default(), Lines::default()];
        loop {
            let is_idle = |state: &mut State| state.waiting.is_empty();
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, is_idle);
            let chunks = std::mem::take(&mut state.waiting);
            let dropped = std::mem::take(&mut state.dropped);
            state.waiting_bytes = 0;
            drop(state);

            for (stream, bytes) in dropped.into_iter().enumerate() {
                if bytes == 0 {
                    continue;
                }
                lines[stream].skip_to_next_line();
                let note = format!(
                    "({bytes} bytes are missing here, but not in the output of the container)"
                );
                handle.add_output_line(SystemTime::now(), STREAMS[stream], &note);
            }
            for chunk in chunks {
                let name = STREAMS[chunk.stream];
                lines[chunk.stream].split(&chunk.bytes, |line| {
                    handle.add_output_line(chunk.time, name, line)
                });
            }
            #[expect(clippy::disallowed_methods, reason = "collects output into batches")]
            std::thread::sleep(PUBLISH_PAUSE);
        }
    }
}

/// Gives the destination the next chunk without copying it, and returns its length. The chunk also stays in the source.
///
/// Returns `None` at the end of the stream and after any error. Reading and writing then handle both.
fn share_chunk(route: &Route) -> Option<usize> {
    if route.kind != DestinationKind::Pipe {
        return None;
    }
    fcntl::tee(
        &route.source,
        &route.destination,
        CHUNK_BYTES,
        SpliceFFlags::empty(),
    )
    .ok()
    .filter(|length| *length > 0)
}

/// Writes a chunk so that no line of the log can get into the middle of a short line.
fn write_chunk(route: &Route, mut bytes: &[u8]) -> io::Result<()> {
    while route.kind == DestinationKind::PipeWithLog && bytes.len() > ATOMIC_BYTES {
        let last_line_end = bytes[..ATOMIC_BYTES]
            .iter()
            .rposition(|byte| *byte == b'\n');
        let (lines, rest) = bytes.split_at(last_line_end.map_or(ATOMIC_BYTES, |end| end + 1));
        write_all(&route.destination, lines)?;
        bytes = rest;
    }
    write_all(&route.destination, bytes)
}

/// Writes everything, also to an output that another process has made non-blocking.
fn write_all(mut output: &File, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match output.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(length) => bytes = &bytes[length..],
            Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => {
                // The next write reports an error again.
                let _ = poll(&mut [PollFd::new(output, PollFlags::OUT)], None);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Splits a stream into lines.
#[derive(Default)]
struct Lines {
    unfinished: Vec<u8>,
    /// Whether the beginning of the present line was dropped.
    is_damaged: bool,
}

impl Lines {
    fn skip_to_next_line(&mut self) {
        self.unfinished.clear();
        self.is_damaged = true;
    }

    fn split(&mut self, bytes: &[u8], mut add: impl FnMut(&str)) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished.extend_from_slice(piece);
            if !piece.ends_with(b"\n") && self.unfinished.len() < LINE_BYTES_MAX {
                return;
            }
            if !std::mem::take(&mut self.is_damaged) {
                for part in self.unfinished.chunks(LINE_BYTES_MAX) {
                    add(String::from_utf8_lossy(part).trim_end_matches(['\r', '\n']));
                }
            }
            self.unfinished.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_whole_wherever_the_chunks_end() {
        let text = "één\r\n\ntwee\n".as_bytes();
        for cut in 0..text.len() {
            let mut lines = Lines::default();
            let mut found = Vec::new();
            for chunk in [&text[..cut], &text[cut..]] {
                lines.split(chunk, |line| found.push(line.to_owned()));
            }
            assert_eq!(found, ["één", "", "twee"], "cut at {cut}");
        }
    }
}
