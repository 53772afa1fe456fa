//! Receives many datagrams with one system call.

use std::io::IoSliceMut;
use std::os::fd::RawFd;

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, MultiHeaders, recvmmsg};

/// Maximum number of datagrams that one system call receives.
pub(super) const BATCH: usize = 64;
/// Longest datagram. Only unix sockets carry longer ones, and `statsd_exporter` truncates those at this length too.
pub(super) const DATAGRAM_BYTES_MAX: usize = 65_535;
/// Distance between the buffers of two datagrams. With a power of two, all buffers would compete for the same few lines
/// of the CPU's cache.
const STRIDE: usize = 65_536 + 1_536;

/// Buffers for a batch of datagrams. Most of their pages are never touched, so they only need address space.
pub(super) struct RecvBatch {
    buffers: Vec<u8>,
    datagrams: [Datagram; BATCH],
    headers: MultiHeaders<()>,
}

/// Where the content of a received datagram ends.
#[derive(Clone, Copy, Default)]
struct Datagram {
    bytes: usize,
    /// End of the last complete line. Less than `bytes` if the datagram was truncated.
    lines_end: usize,
}

/// The result of a system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Received {
    /// Number of datagrams. If it is less than [`BATCH`], the socket is empty.
    pub(super) count: usize,
    /// How many of them were longer than [`DATAGRAM_BYTES_MAX`].
    pub(super) truncated: u64,
}

// === impl RecvBatch ===

impl RecvBatch {
    pub(super) fn new() -> Self {
        Self {
            buffers: vec![0; STRIDE * BATCH],
            datagrams: [Datagram::default(); BATCH],
            headers: MultiHeaders::preallocate(BATCH, None),
        }
    }

    /// Receives the datagrams that are in a socket, at most [`BATCH`].
    ///
    /// # Errors
    /// An error of the system call. [`Errno::EAGAIN`] means that the socket is empty.
    pub(super) fn receive(&mut self, fd: RawFd) -> Result<Received, Errno> {
        let mut buffers = self.buffers.as_chunks_mut::<STRIDE>().0.iter_mut();
        let mut slices: [[IoSliceMut<'_>; 1]; BATCH] = std::array::from_fn(|_| {
            let buffer = buffers.next().expect("there is a buffer for each datagram");
            [IoSliceMut::new(&mut buffer[..DATAGRAM_BYTES_MAX])]
        });
        let flags = MsgFlags::MSG_DONTWAIT;
        let messages = recvmmsg(fd, &mut self.headers, &mut slices, flags, None)?;

        let mut received = Received {
            count: 0,
            truncated: 0,
        };
        let mut is_truncated = [false; BATCH];
        for message in messages {
            self.datagrams[received.count] = Datagram {
                bytes: message.bytes,
                lines_end: message.bytes,
            };
            if message.flags.contains(MsgFlags::MSG_TRUNC) {
                is_truncated[received.count] = true;
                received.truncated += 1;
            }
            received.count += 1;
        }

        for (index, is_truncated) in is_truncated.into_iter().enumerate() {
            if is_truncated {
                self.drop_last_line(index);
            }
        }
        Ok(received)
    }

    /// Leaves out the last line of a truncated datagram: a number that lacks digits would be another number.
    fn drop_last_line(&mut self, index: usize) {
        let datagram = &mut self.datagrams[index];
        let content = &self.buffers[index * STRIDE..][..datagram.bytes];
        datagram.lines_end = memchr::memrchr(b'\n', content).unwrap_or(0);
    }

    /// Returns the complete lines of a datagram of the last batch, and the number of bytes that were read of it.
    #[inline]
    pub(super) fn get(&self, index: usize) -> (&[u8], usize) {
        let datagram = self.datagrams[index];
        let lines = &self.buffers[index * STRIDE..][..datagram.lines_end];
        (lines, datagram.bytes)
    }
}
