//! Finds the end of each reply of a memcached server.

use super::{BULK_BYTES_MAX, ProtocolError, REPLY_LINE_BYTES_MAX, Scan, decimal};

/// How a reply ends. This depends on the command of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyKind {
    /// The reply is one line.
    Line,
    /// The reply is any number of values, and a line such as `END`.
    Values,
    /// The reply is one line, and a value if the line begins with `VA`.
    Meta,
    /// The reply ends with the line `MN`. The server sends it because the proxy has added the command `mn`.
    MetaQuiet,
}

/// Finds the end of one reply.
#[derive(Debug, Default)]
pub struct ReplyScan {
    /// Where the next line begins, or the end of the reply if `is_last`. May be behind the bytes that have arrived.
    next_line: usize,
    /// There is no end of a line before this place.
    searched: usize,
    /// Whether the last line of the reply was found. Its value may not have arrived completely.
    is_last: bool,
}

impl ReplyScan {
    /// Looks for the end of the reply. `bytes` are all that have arrived of it, without those that were passed on
    /// (see [`ReplyScan::took`]).
    ///
    /// # Errors
    /// The bytes are not a valid memcached reply.
    #[inline]
    pub fn scan(&mut self, bytes: &[u8], kind: ReplyKind) -> Result<Scan, ProtocolError> {
        loop {
            if self.next_line > bytes.len() {
                return Ok(Scan::More {
                    need: self.next_line,
                });
            }
            if self.is_last {
                return Ok(Scan::Done(self.next_line));
            }
            let from = self.searched.max(self.next_line);
            let found = memchr::memchr(b'\n', &bytes[from..]);
            let end = found.map_or(bytes.len(), |at| from + at);
            if end - self.next_line > REPLY_LINE_BYTES_MAX {
                return Err(ProtocolError::ReplyLineTooLong);
            }
            let Some(at) = found else {
                self.searched = bytes.len();
                return Ok(Scan::longer_than(bytes.len()));
            };
            let line = &bytes[self.next_line..from + at + 1];
            self.next_line = from + at + 1;
            let (value_bytes, is_last) = read_line(line, kind)?;
            self.next_line += value_bytes;
            self.is_last = is_last;
        }
    }

    /// Records that the caller has passed on the first `taken` bytes. The next scan begins behind them.
    pub fn took(&mut self, taken: usize) {
        self.next_line -= taken;
        self.searched = self.searched.saturating_sub(taken);
    }

    /// How many of the `available` bytes the scanner does not need again, so that the caller can pass them on.
    pub fn passable(&self, available: usize) -> usize {
        self.next_line.min(available)
    }

    /// Prepares for the next reply.
    #[inline]
    pub fn reset(&mut self) {
        *self = ReplyScan::default();
    }
}

/// Reads a line of a reply. Returns how many bytes of a value follow, its CR LF included, and whether the reply ends
/// after that.
#[inline]
fn read_line(line: &[u8], kind: ReplyKind) -> Result<(usize, bool), ProtocolError> {
    let length_at = match kind {
        ReplyKind::Line => return Ok((0, true)),
        ReplyKind::Values if line.starts_with(b"VALUE ") => 3,
        ReplyKind::Meta | ReplyKind::MetaQuiet if line.starts_with(b"VA ") => 1,
        ReplyKind::MetaQuiet => return Ok((0, line == b"MN\r\n")),
        ReplyKind::Values | ReplyKind::Meta => return Ok((0, true)),
    };
    let length = line
        .trim_ascii_end()
        .split(|&byte| byte == b' ')
        .filter(|token| !token.is_empty())
        .nth(length_at)
        .and_then(decimal)
        .filter(|&length| length <= BULK_BYTES_MAX as u64)
        .ok_or(ProtocolError::InvalidValueLength)?;
    Ok((length as usize + 2, kind == ReplyKind::Meta))
}

/// Whether a reply line reports an error.
pub fn is_error(line: &[u8]) -> bool {
    line.starts_with(b"ERROR")
        || line.starts_with(b"CLIENT_ERROR")
        || line.starts_with(b"SERVER_ERROR")
}
