//! Runs commands that are persistent. They read a line of JSON for each item, and respond
//! with a line of JSON.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::time::{Duration, Instant};

use queue::Verdict;
use rustix::event::{PollFd, PollFlags};
use rustix::io::ioctl_fionread;
use serde::Deserialize;

use super::memory::MeasuredItem;
use super::{Ended, ExecTarget, Log, NotStarted, Process, Spawn, Stop, poll_until, supervisor};

const READ_BYTES: usize = 16 * 1024;
/// `PIPE_BUF` of Linux: a pipe that is ready takes at least this many bytes at once.
const PIPE_BYTES: usize = 4096;
/// Longest line that a command may send.
const LINE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A command that keeps running.
#[derive(Debug)]
pub(crate) struct Persistent {
    process: Process,
    items: PipeWriter,
    responses: PipeReader,
    log: PipeReader,
    /// The beginning of a response whose line has not ended yet.
    received: Vec<u8>,
    buffer: Box<[u8]>,
    /// The command has responded to each of its items, so it can get the next one.
    pub(crate) ready: bool,
    /// The result in its last response.
    pub(crate) text: Option<String>,
}

/// Response of a command. `{}` means that the item is done.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ItemResponse {
    error: Option<String>,
    /// Whether another attempt may help.
    retry: Option<bool>,
    /// The result.
    text: Option<String>,
}

// === impl ItemResponse ===

impl ItemResponse {
    /// Reads a response: how the item ended, and its result.
    pub(super) fn read(line: &[u8]) -> (Ended, Option<String>) {
        match serde_json::from_slice::<Self>(line) {
            Ok(Self { error, retry, text }) => match error {
                None => (Ended::Exit(0), text),
                Some(error) if retry == Some(false) => (Ended::Refused(error, Verdict::Dead), None),
                Some(error) => (Ended::Refused(error, Verdict::Retry), None),
            },
            Err(_) => {
                let line = String::from_utf8_lossy(line).trim().to_owned();
                let cause = format!("the command responded with invalid JSON: {line:.200}");
                (Ended::Refused(cause, Verdict::Retry), None)
            }
        }
    }
}

// === impl Persistent ===

impl Persistent {
    /// Starts a command. Pipes for items and responses replace the files of its standard input and output.
    pub(crate) fn start(place: &ExecTarget, mut spawn: Spawn) -> io::Result<Self> {
        let [(input, items), (responses, output), (log, errors)] =
            [io::pipe()?, io::pipe()?, io::pipe()?];
        spawn.stdin = Some(supervisor::FORWARDED.into());
        spawn.stdout = None;
        let process = place.start(&spawn, None, [input.into(), output.into(), errors.into()])?;
        Ok(Self {
            process,
            items,
            responses,
            log,
            received: Vec::new(),
            buffer: vec![0; READ_BYTES].into_boxed_slice(),
            ready: true,
            text: None,
        })
    }

    /// Sends an item, and waits for the response.
    pub(crate) fn run_item(
        &mut self,
        item: &serde_json::Value,
        measured: MeasuredItem<'_>,
        timeout: Option<Duration>,
        stop: &Stop,
        log: &mut Log,
    ) -> io::Result<Ended> {
        self.process.measure_for(Some(measured));
        let ended = self.exchange(item, timeout, stop, log);
        self.process.measure_for(None);
        ended
    }

    fn exchange(
        &mut self,
        item: &serde_json::Value,
        timeout: Option<Duration>,
        stop: &Stop,
        log: &mut Log,
    ) -> io::Result<Ended> {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        self.ready = false;
        let mut line = serde_json::to_vec(item)?;
        line.push(b'\n');
        let mut unsent = line.as_slice();
        let mut has_ended = false;
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.received.drain(..=end).collect();
                self.ready = true;
                let (ended, text) = ItemResponse::read(&line);
                self.text = text;
                return Ok(ended);
            }
            if self.received.len() > LINE_BYTES_MAX {
                let cause = "the command sent a line longer than 16 MiB";
                return Ok(Ended::Refused(cause.to_owned(), Verdict::Retry));
            }
            let mut ready = vec![
                PollFd::new(&self.responses, PollFlags::IN),
                PollFd::new(&self.log, PollFlags::IN),
                PollFd::new(&stop.event, PollFlags::IN),
                self.process.end_event(),
            ];
            // The command may write a response before it has read the whole line.
            ready.extend((!unsent.is_empty()).then(|| PollFd::new(&self.items, PollFlags::OUT)));
            poll_until(&mut ready, deadline)?;
            let is_ready = |at: usize| ready.get(at).is_some_and(|it| !it.revents().is_empty());
            let [has_response, has_log, has_event, is_writable] = [0, 1, 3, 4].map(is_ready);
            if has_log {
                let length = self.log.read(&mut self.buffer)?;
                log.push(&self.buffer[..length]);
            }
            if is_writable {
                // The pipe breaks when the command exits. The response pipe then closes too, which is handled below.
                let part = unsent.len().min(PIPE_BYTES);
                let written = self.items.write(&unsent[..part]);
                unsent = written.map_or(&[], |length| &unsent[length..]);
            }
            if has_response {
                match self.responses.read(&mut self.buffer)? {
                    0 => return self.ended(log),
                    length => self.received.extend(&self.buffer[..length]),
                }
            } else if has_ended {
                // A daemon that has escaped the supervisor keeps the response pipe open.
                return self.ended(log);
            } else if has_event {
                // The last response may have come just now, so the pipe is polled once more.
                has_ended = true;
            } else if stop.is_requested() {
                return Ok(Ended::Stopped);
            } else if deadline.is_some_and(|at| at <= Instant::now()) {
                return Ok(Ended::TimedOut);
            }
        }
    }

    /// Reads the last output of a command that has ended without a response.
    fn ended(&mut self, log: &mut Log) -> io::Result<Ended> {
        let ended = self.process.wait();
        // Reading must not block, because a daemon that has escaped the supervisor could keep the pipe open.
        if let Ok(length) = ioctl_fionread(&self.log) {
            let mut last = Vec::new();
            let _ = (&self.log).take(length).read_to_end(&mut last);
            log.push(&last);
        }
        match ended {
            Err(error) if NotStarted::is_cause_of(&error) => Err(error),
            Err(_) | Ok(Ended::Exit(0)) => Ok(Ended::Refused(
                "the command exited without responding for this item".to_owned(),
                Verdict::Retry,
            )),
            Ok(ended) => Ok(ended),
        }
    }

    /// Ends the command. It gets no more items, and is killed if it does not end by itself.
    pub(crate) fn end(mut self) {
        drop(self.items);
        let _ = self.process.wait();
    }
}
