//! Generates statsd load: prepared datagrams, at a steady rate or in a burst. A burst has a thousand
//! datagrams in each system call. Sending then costs less CPU than reading, so that the program that
//! reads is the bottleneck.

use std::io::IoSlice;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::net::{MMsgHdr, SendAncillaryBuffer, SendFlags, sendmmsg};

use super::socket;
use crate::machine::pause;
use crate::until;

/// Number of datagrams in a batch.
const BATCH: usize = 1_000;
/// Time limit for a program to read everything that was sent. The slowest needs a tenth of it.
const READ_WITHIN: Duration = Duration::from_secs(120);

/// Datagrams that are sent again and again.
pub(super) struct Batch {
    datagrams: Vec<Vec<u8>>,
    /// Number of lines in each datagram.
    lines_per_datagram: usize,
}

/// The result of a burst.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) lines: u64,
    /// Lines in datagrams that the kernel dropped.
    pub(super) dropped: u64,
}

// === impl Batch ===

impl Batch {
    /// Creates a thousand datagrams of `lines_per_datagram` lines each. `line` returns the line with the given
    /// number.
    pub(super) fn new(lines_per_datagram: usize, line: impl Fn(usize) -> String) -> Self {
        let mut datagrams = Vec::new();
        for number in 0..BATCH {
            let first = number * lines_per_datagram;
            let lines: Vec<String> = (first..first + lines_per_datagram).map(&line).collect();
            datagrams.push(lines.join("\n").into_bytes());
        }
        Self {
            datagrams,
            lines_per_datagram,
        }
    }

    /// Sends `lines` lines at a steady rate, and waits until all of them have been read.
    pub(super) fn pace(&self, port: u16, lines: usize, lines_per_second: usize) -> Result<()> {
        /// Number of datagrams between two pauses. A pause for each would be too short for the kernel.
        const DATAGRAMS_AT_ONCE: usize = 50;

        let socket = connected(port)?;
        let count = lines / self.lines_per_datagram;
        let start = Instant::now();
        for (index, datagram) in self.datagrams.iter().cycle().take(count).enumerate() {
            socket
                .send(datagram)
                .with_context(|| format!("cannot send statsd lines to UDP port {port}"))?;
            if index.is_multiple_of(DATAGRAMS_AT_ONCE) {
                let lines_sent = index * self.lines_per_datagram;
                let due = Duration::from_secs_f64(lines_sent as f64 / lines_per_second as f64);
                pause(due.saturating_sub(start.elapsed()));
            }
        }
        await_read(port)
    }

    /// Sends at least `lines` lines, in whole batches and without waiting for the reader. Then
    /// waits until all of them have been read.
    pub(super) fn burst(&self, port: u16, lines: usize) -> Result<Sent> {
        let drops_before = socket::state(port)?.drops;
        let socket = connected(port)?;
        let slices: Vec<[IoSlice<'_>; 1]> =
            self.datagrams.iter().map(|it| [IoSlice::new(it)]).collect();
        let mut controls: Vec<SendAncillaryBuffer<'_, '_, '_>> = slices
            .iter()
            .map(|_| SendAncillaryBuffer::default())
            .collect();
        let mut headers: Vec<MMsgHdr<'_>> = slices
            .iter()
            .zip(&mut controls)
            .map(|(it, control)| MMsgHdr::new(it, control))
            .collect();
        let batches = lines.div_ceil(self.lines_per_datagram * BATCH);

        for _ in 0..batches {
            let mut sent = 0;
            while sent < headers.len() {
                sent += sendmmsg(&socket, &mut headers[sent..], SendFlags::empty())
                    .with_context(|| format!("cannot send statsd lines to UDP port {port}"))?;
            }
        }

        await_read(port)?;
        let dropped = (socket::state(port)?.drops - drops_before) * self.lines_per_datagram as u64;
        Ok(Sent {
            lines: (batches * BATCH * self.lines_per_datagram) as u64,
            dropped,
        })
    }
}

/// Sends each line once, slowly enough that no buffer overflows, and waits until all lines have
/// been read.
pub(super) fn send_once(port: u16, lines: impl Iterator<Item = String>) -> Result<()> {
    const LINES_PER_DATAGRAM: usize = 20;
    /// Number of datagrams for which every program's receive buffer has room.
    const DATAGRAMS_AT_ONCE: usize = 50;

    let socket = connected(port)?;
    let lines: Vec<String> = lines.collect();
    for datagrams in lines.chunks(LINES_PER_DATAGRAM * DATAGRAMS_AT_ONCE) {
        for datagram in datagrams.chunks(LINES_PER_DATAGRAM) {
            socket
                .send(datagram.join("\n").as_bytes())
                .with_context(|| format!("cannot send statsd lines to UDP port {port}"))?;
        }
        await_read(port)?;
    }

    Ok(())
}

/// Waits until the program has read everything from its socket.
fn await_read(port: u16) -> Result<()> {
    until("statsd lines to be read", READ_WITHIN, || {
        Ok((socket::state(port)?.queued == 0).then_some(()))
    })
}

/// Creates a UDP socket that sends to a loopback port.
fn connected(port: u16) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))
        .context("cannot bind a UDP socket on loopback to send statsd lines")?;
    socket
        .connect((Ipv4Addr::LOCALHOST, port))
        .with_context(|| format!("cannot connect to UDP port {port}"))?;
    Ok(socket)
}
