//! The load generator: one thread with many connections. Every reply is checked.
//!
//! In a closed loop, each connection sends a batch, waits for its replies and sends the next
//! batch. In an open loop, batches are sent on a schedule, so a stall delays all that are due in it.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec};

use crate::address::{Address, Stream};

/// A run fails if no reply arrives for this long.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// Maximum size of one read, in bytes.
const CHUNK: usize = 64 * 1024;

/// Requests that are sent together, and how their replies are checked.
pub(crate) trait Batch {
    /// The bytes to send.
    fn requests(&self) -> &[u8];

    /// Checks received bytes; `accepted` bytes of this batch's replies were accepted earlier. Returns
    /// how many bytes are accepted in this call and, once all replies are complete, the number of
    /// completed requests. Fails on a wrong reply.
    fn check(&self, accepted: usize, bytes: &[u8]) -> Result<(usize, Option<u64>)>;
}

/// Warm-up and measuring time.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    /// Time with load before anything is counted.
    pub(crate) warm: Duration,
    pub(crate) measured: Duration,
}

/// The result of a run.
#[derive(Default)]
pub(crate) struct Outcome {
    requests: u64,
    elapsed: Duration,
    /// CPU time of the program under test.
    cpu: Duration,
    batches: u32,
    /// Sum of the times from sending a batch to its last reply.
    waited: Duration,
}

/// A connection to the program under test, with its batches.
struct Connection<'b, B> {
    stream: Box<dyn Stream>,
    /// Batches that the connection sends, again and again.
    batches: &'b [B],
    /// Index of the next batch to send.
    next: usize,
    /// The batches that wait for replies, oldest first: the index of each, and when it was sent.
    pending: VecDeque<(usize, Instant)>,
    /// Accepted bytes of the replies to the oldest pending batch.
    accepted: usize,
    /// Received bytes of an incomplete reply.
    incomplete: Vec<u8>,
}

/// All connections of a run.
struct Connections<'b, B> {
    poll: OwnedFd,
    all: Vec<Connection<'b, B>>,
    chunk: Vec<u8>,
    /// Indexes of the connections that have something to read.
    ready: Vec<usize>,
}

/// Runs a closed loop with one connection for each item of `batches`. `read_cpu` returns the CPU
/// time that the program under test has used so far.
pub(crate) fn closed<B: Batch>(
    address: &Address,
    batches: &[&[B]],
    window: Window,
    read_cpu: impl Fn() -> Result<Duration>,
) -> Result<Outcome> {
    let mut connections = Connections::open(address, batches)?;
    let mut outcome = Outcome::default();
    let mut begin = Instant::now() + window.warm;
    let mut end = None;
    let mut cpu_at_begin = Duration::ZERO;
    for connection in &mut connections.all {
        connection.send()?;
    }
    loop {
        connections.wait(STALLED_AFTER)?;
        ensure!(
            !connections.ready.is_empty(),
            "the program at {address} has sent no reply for {STALLED_AFTER:?}"
        );
        connections.receive(|connection, sent_at, requests| {
            outcome.requests += requests;
            outcome.batches += 1;
            outcome.waited += sent_at.elapsed();
            connection.send()
        })?;

        let now = Instant::now();
        match end {
            None if now >= begin => {
                cpu_at_begin = read_cpu()?;
                outcome = Outcome::default();
                begin = Instant::now();
                end = Some(begin + window.measured);
            }
            Some(end) if now >= end => {
                outcome.elapsed = now - begin;
                outcome.cpu = read_cpu()?.saturating_sub(cpu_at_begin);
                return Ok(outcome);
            }
            _ => {}
        }
    }
}

/// Runs an open loop, in which the connections take turns to send a batch after each `interval`.
/// Returns the time from sending to the last reply for each batch after the warm-up.
pub(crate) fn open<B: Batch>(
    address: &Address,
    batches: &[&[B]],
    window: Window,
    interval: Duration,
) -> Result<Vec<Duration>> {
    let mut connections = Connections::open(address, batches)?;
    let mut due = Instant::now();
    let begin = due + window.warm;
    let end = begin + window.measured;
    let mut latencies = Vec::new();
    let mut sent = 0;
    let mut completed = 0;
    while due < end || completed < sent {
        if due < end && due <= Instant::now() {
            connections.all[sent % batches.len()].send()?;
            sent += 1;
            due += interval;
        }

        if due < end {
            connections.wait_until(due)?;
        } else {
            connections.wait(STALLED_AFTER)?;
            ensure!(
                !connections.ready.is_empty(),
                "the program at {address} has sent no reply for {STALLED_AFTER:?}"
            );
        }
        connections.receive(|_, sent_at, _| {
            completed += 1;
            if sent_at >= begin {
                latencies.push(sent_at.elapsed());
            }
            Ok(())
        })?;
    }

    Ok(latencies)
}

// === impl Outcome ===

impl Outcome {
    /// Mean time from sending a batch to its last reply, in milliseconds.
    pub(crate) fn latency_ms(&self) -> f64 {
        self.waited.as_secs_f64() * 1e3 / f64::from(self.batches)
    }

    /// CPU time of the program under test per completed request, in microseconds.
    pub(crate) fn cpu_us(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.requests as f64
    }

    /// Throughput: completed requests per second.
    pub(crate) fn rate(&self) -> f64 {
        self.requests as f64 / self.elapsed.as_secs_f64()
    }
}

// === impl Connections ===

impl<'b, B: Batch> Connections<'b, B> {
    fn open(address: &Address, batches: &[&'b [B]]) -> Result<Self> {
        let poll = epoll::create(CreateFlags::CLOEXEC)?;
        let mut all = Vec::with_capacity(batches.len());
        for (index, own) in batches.iter().enumerate() {
            let stream = address
                .connect()
                .with_context(|| format!("cannot connect to the program at {address}"))?;
            epoll::add(
                &poll,
                &stream,
                EventData::new_u64(index as u64),
                EventFlags::IN,
            )?;
            // Connections begin at different batches, so that they do not send the same requests at
            // the same time.
            let next = index * own.len() / batches.len();
            all.push(Connection {
                stream,
                batches: own,
                next,
                pending: VecDeque::new(),
                accepted: 0,
                incomplete: Vec::new(),
            });
        }

        Ok(Self {
            poll,
            all,
            chunk: vec![0; CHUNK],
            ready: Vec::new(),
        })
    }

    /// Waits for replies until a precise time. The timeout of epoll has only whole milliseconds.
    fn wait_until(&mut self, deadline: Instant) -> Result<()> {
        let limit = Timespec::try_from(deadline.saturating_duration_since(Instant::now()))?;
        let mut descriptors = [PollFd::new(&self.poll, PollFlags::IN)];
        match rustix::event::poll(&mut descriptors, Some(&limit)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => self.wait(Duration::ZERO),
            Err(error) => Err(error).context("cannot wait for replies with poll"),
        }
    }

    fn wait(&mut self, limit: Duration) -> Result<()> {
        let limit = Timespec::try_from(limit)?;
        let mut events: Vec<Event> = Vec::with_capacity(self.all.len());
        match epoll::wait(
            &self.poll,
            rustix::buffer::spare_capacity(&mut events),
            Some(&limit),
        ) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("cannot wait for replies with epoll"),
        }
        self.ready.clear();
        self.ready
            .extend(events.iter().map(|event| event.data.u64() as usize));
        Ok(())
    }

    /// Reads from all ready connections. Calls `on_complete` for each complete batch, with the time
    /// when the batch was sent and its number of requests.
    fn receive(
        &mut self,
        mut on_complete: impl FnMut(&mut Connection<'b, B>, Instant, u64) -> Result<()>,
    ) -> Result<()> {
        for &index in &self.ready {
            let connection = &mut self.all[index];
            let read = match connection.stream.read(&mut self.chunk) {
                Ok(0) => bail!("the program under test has closed connection {index} of the load"),
                Ok(read) => read,
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => {
                    return Err(error).context("cannot read the replies of the program under test");
                }
            };
            let mut bytes = &self.chunk[..read];
            let joined;
            if !connection.incomplete.is_empty() {
                connection.incomplete.extend_from_slice(bytes);
                joined = std::mem::take(&mut connection.incomplete);
                bytes = &joined;
            }
            while !bytes.is_empty() {
                let Some(&(batch, sent_at)) = connection.pending.front() else {
                    bail!(
                        "the program under test has sent a reply without a request: {}",
                        quote(bytes)
                    );
                };
                let (length, done) = connection.batches[batch].check(connection.accepted, bytes)?;
                bytes = &bytes[length..];
                connection.accepted += length;
                if let Some(requests) = done {
                    connection.accepted = 0;
                    connection.pending.pop_front();
                    on_complete(connection, sent_at, requests)?;
                } else if length == 0 {
                    connection.incomplete.extend_from_slice(bytes);
                    break;
                }
            }
        }

        Ok(())
    }
}

// === impl Connection ===

impl<B: Batch> Connection<'_, B> {
    /// Sends the next batch.
    fn send(&mut self) -> Result<()> {
        let batch = self.next;
        self.next = (batch + 1) % self.batches.len();
        self.pending.push_back((batch, Instant::now()));
        // A batch has only some kilobytes, and the server reads all the time, so the socket's
        // buffer has room for the whole batch.
        self.stream
            .write_all(self.batches[batch].requests())
            .context("cannot send requests to the program under test")
    }
}

/// Quotes the first 200 bytes of a reply for an error message.
pub(crate) fn quote(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes[..bytes.len().min(200)].escape_ascii())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    struct Ping;

    impl Batch for Ping {
        fn requests(&self) -> &[u8] {
            b"?"
        }

        fn check(&self, _: usize, bytes: &[u8]) -> Result<(usize, Option<u64>)> {
            ensure!(bytes[0] == b'!', "wrong reply");
            Ok((1, Some(1)))
        }
    }

    /// Sends four requests to a server that replies only when it has all of them.
    fn open_loop(replies: &'static [u8]) -> Result<Vec<Duration>> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            stream.read_exact(&mut [0; 4])?;
            stream.write_all(replies)
        });
        let interval = Duration::from_millis(1);
        let window = Window {
            warm: Duration::ZERO,
            measured: 4 * interval,
        };
        open(&Address::Port(port), &[&[Ping]], window, interval)
    }

    #[test]
    fn open_loop_sends_during_a_stall_and_checks_every_reply() {
        assert_eq!(open_loop(b"!!!!").unwrap().len(), 4);
        assert_eq!(open_loop(b"!!!x").unwrap_err().to_string(), "wrong reply");
        assert!(open_loop(b"!!!").is_err());
    }
}
