//! Input that was read only so that its client can finish writing. It extends the receive buffer of the kernel.

use std::collections::VecDeque;

/// Short reads are joined up to this length, so that each piece holds much more than it costs.
const JOINED_BYTES_MAX: usize = 16 * 1024;

/// The bytes that follow `Client::remainder`, in the pieces in which they will be handled.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pieces: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Whether the stream ends after these bytes.
    pub(crate) has_eof: bool,
}

impl Backlog {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len();
        match self.pieces.back_mut() {
            Some(last) if last.len() + bytes.len() <= JOINED_BYTES_MAX => {
                last.extend_from_slice(bytes)
            }
            _ => self.pieces.push_back(bytes.to_vec()),
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let piece = self.pieces.pop_front()?;
        self.bytes -= piece.len();
        Some(piece)
    }
}
