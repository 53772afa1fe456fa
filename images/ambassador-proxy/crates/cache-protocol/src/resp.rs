//! Reads and writes RESP, the protocol of Redis.
//!
//! Requests are arrays of bulk strings, or inline commands. Replies are read in both versions, RESP2 and RESP3.
//!
//! Source: <https://redis.io/docs/latest/develop/reference/protocol-spec/>.

use crate::{BULK_BYTES_MAX, ELEMENTS_MAX, LINE_BYTES_MAX, ProtocolError, REPLY_LINE_BYTES_MAX};
use crate::{Scan, Span};

/// Longest line such as `*3\r\n` or `$5\r\n`, in bytes: a type, a sign, 19 digits, CR LF.
const HEADER_BYTES_MAX: usize = 23;

/// The version of the Redis protocol that a connection speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RespVersion {
    /// RESP2, with which each connection begins.
    #[default]
    Two,
    /// RESP3, after `HELLO 3`.
    Three,
}

/// Reads the number in a line such as `*3\r\n`, which begins at `at`. Also returns where the next line begins.
/// `None` if the line is not complete.
#[inline]
fn read_header(bytes: &[u8], at: usize) -> Result<Option<(i64, usize)>, ProtocolError> {
    let mut place = at + 1;
    let negative = bytes.get(place) == Some(&b'-');
    place += usize::from(negative);
    let first = place;
    let mut value = 0i64;
    while let Some(&byte) = bytes.get(place) {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            break;
        }
        if place - first >= 18 {
            return Err(ProtocolError::InvalidLength);
        }
        value = value * 10 + i64::from(digit);
        place += 1;
    }
    if place - first > 1 && bytes[first] == b'0' {
        // Redis closes the connection after such a number. On a shared connection, this would affect all clients.
        return Err(ProtocolError::InvalidLength);
    }
    match (bytes.get(place), bytes.get(place + 1)) {
        (Some(b'\r'), Some(b'\n')) if place > first => {
            Ok(Some((if negative { -value } else { value }, place + 2)))
        }
        (None, _) | (Some(b'\r'), None) if place - at < HEADER_BYTES_MAX => Ok(None),
        _ => Err(ProtocolError::InvalidLength),
    }
}

/// Finds the end of one request.
#[derive(Debug, Default)]
pub struct RequestScan {
    /// Where the next argument begins, or where the search for the end of an inline command goes on.
    place: usize,
    /// How many arguments were not found yet. Valid if `has_header`.
    args_left: u32,
    /// Whether the first line of an array was read, which has the number of arguments.
    has_header: bool,
    /// The arguments that were found, beginning with the name of the command.
    pub args: Vec<Span>,
}

impl RequestScan {
    /// Looks for the end of the request. `bytes` are all that have arrived of it.
    ///
    /// # Errors
    /// The bytes are not a valid Redis request.
    #[inline]
    pub fn scan(&mut self, bytes: &[u8]) -> Result<Scan, ProtocolError> {
        if !self.has_header {
            match bytes.first() {
                None => return Ok(Scan::More { need: 1 }),
                Some(b'*') => {}
                Some(_) => return self.scan_inline(bytes),
            }
            let Some((count, next)) = read_header(bytes, 0)? else {
                return Ok(Scan::longer_than(bytes.len()));
            };
            if count > ELEMENTS_MAX {
                return Err(ProtocolError::InvalidArrayLength);
            }
            self.has_header = true;
            self.args_left = count.max(0) as u32;
            self.place = next;
        }
        while self.args_left > 0 {
            match bytes.get(self.place) {
                None => {
                    return Ok(Scan::longer_than(self.place));
                }
                Some(b'$') => {}
                Some(_) => return Err(ProtocolError::ExpectedBulk),
            }
            let Some((length, body)) = read_header(bytes, self.place)? else {
                return Ok(Scan::longer_than(bytes.len()));
            };
            if !(0..=BULK_BYTES_MAX).contains(&length) {
                return Err(ProtocolError::InvalidBulkLength);
            }
            let end = body + length as usize;
            match (bytes.get(end), bytes.get(end + 1)) {
                (Some(b'\r'), Some(b'\n')) => {}
                (None, _) | (Some(b'\r'), None) => return Ok(Scan::More { need: end + 2 }),
                _ => return Err(ProtocolError::UnterminatedBulk),
            }
            self.args.push(Span::new(body, end));
            self.args_left -= 1;
            self.place = end + 2;
        }
        Ok(Scan::Done(self.place))
    }

    /// Looks for the end of an inline command, which is a single line.
    fn scan_inline(&mut self, bytes: &[u8]) -> Result<Scan, ProtocolError> {
        match memchr::memchr(b'\n', &bytes[self.place..]) {
            Some(at) if self.place + at <= LINE_BYTES_MAX => Ok(Scan::Done(self.place + at + 1)),
            None if bytes.len() <= LINE_BYTES_MAX => {
                self.place = bytes.len();
                Ok(Scan::longer_than(bytes.len()))
            }
            _ => Err(ProtocolError::InlineTooLong),
        }
    }

    /// How many arguments will follow after those in [`RequestScan::args`].
    pub fn args_left(&self) -> u32 {
        self.args_left
    }

    /// Offset in the request at which the next argument begins.
    pub fn place(&self) -> usize {
        self.place
    }

    /// Prepares for the next request, and frees the memory of unusually long lists of arguments.
    #[inline]
    pub fn reset(&mut self) {
        self.place = 0;
        self.has_header = false;
        self.args.clear();
        if self.args.capacity() > 1024 {
            self.args = Vec::new();
        }
    }
}

/// Finds the end of a large request that is passed on while it arrives.
#[derive(Clone, Copy, Debug)]
pub struct RequestTail {
    /// How many arguments have not begun.
    args_left: u32,
    /// How many bytes of the present argument are missing, its CR LF included.
    body_bytes_left: usize,
}

impl RequestTail {
    /// Begins where the first of `args_left` arguments begins.
    pub fn new(args_left: u32) -> RequestTail {
        RequestTail {
            args_left,
            body_bytes_left: 0,
        }
    }

    /// Returns how many of the `bytes` belong to the request and can be passed on now.
    ///
    /// # Errors
    /// The bytes are not a valid Redis request.
    pub fn pass(&mut self, bytes: &[u8]) -> Result<usize, ProtocolError> {
        let mut place = 0;
        loop {
            let step = self.body_bytes_left.min(bytes.len() - place);
            self.body_bytes_left -= step;
            place += step;
            if self.args_left == 0 || self.body_bytes_left > 0 || place == bytes.len() {
                return Ok(place);
            }
            if bytes[place] != b'$' {
                return Err(ProtocolError::ExpectedBulk);
            }
            let Some((length, body)) = read_header(bytes, place)? else {
                return Ok(place);
            };
            if !(0..=BULK_BYTES_MAX).contains(&length) {
                return Err(ProtocolError::InvalidBulkLength);
            }
            self.args_left -= 1;
            self.body_bytes_left = length as usize + 2;
            place = body;
        }
    }

    /// Whether the end of the request was found.
    pub fn is_done(&self) -> bool {
        self.args_left == 0 && self.body_bytes_left == 0
    }
}

/// Splits an inline command into its arguments. Quotes and escapes have the same meaning as in `redis-cli`.
///
/// # Errors
/// A quote is missing, or stands in the middle of an argument.
pub fn split_inline(line: &[u8]) -> Result<Vec<Vec<u8>>, ProtocolError> {
    let mut args = Vec::new();
    let mut rest = line.trim_ascii();
    while !rest.is_empty() {
        let (arg, after) = inline_argument(rest)?;
        args.push(arg);
        rest = after.trim_ascii_start();
    }
    Ok(args)
}

/// Reads the first argument of an inline command. Also returns the rest of the line.
fn inline_argument(text: &[u8]) -> Result<(Vec<u8>, &[u8]), ProtocolError> {
    let mut arg = Vec::new();
    let mut quote = None;
    let mut at = 0;
    while at < text.len() {
        let byte = text[at];
        at += 1;
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some(byte),
            (None, _) if byte.is_ascii_whitespace() => break,
            (Some(open), _) if byte == open => {
                if text.get(at).is_some_and(|next| !next.is_ascii_whitespace()) {
                    return Err(ProtocolError::UnbalancedQuotes);
                }
                quote = None;
            }
            (Some(b'"'), b'\\') => {
                let escape = *text.get(at).ok_or(ProtocolError::UnbalancedQuotes)?;
                at += 1;
                let hex = text
                    .get(at..at + 2)
                    .filter(|pair| pair.iter().all(u8::is_ascii_hexdigit))
                    .and_then(|pair| std::str::from_utf8(pair).ok())
                    .and_then(|pair| u8::from_str_radix(pair, 16).ok());
                arg.push(match (escape, hex) {
                    (b'x', Some(value)) => {
                        at += 2;
                        value
                    }
                    (b'n', _) => b'\n',
                    (b'r', _) => b'\r',
                    (b't', _) => b'\t',
                    (b'b', _) => 8,
                    (b'a', _) => 7,
                    (other, _) => other,
                });
            }
            (Some(b'\''), b'\\') if text.get(at) == Some(&b'\'') => {
                arg.push(b'\'');
                at += 1;
            }
            _ => arg.push(byte),
        }
    }
    if quote.is_some() {
        Err(ProtocolError::UnbalancedQuotes)
    } else {
        Ok((arg, &text[at..]))
    }
}

/// Appends an array of bulk strings, which is the form of every request.
pub fn push_request(out: &mut Vec<u8>, args: &[&[u8]]) {
    push_header(out, b'*', args.len() as u64);
    for arg in args {
        push_bulk(out, arg);
    }
}

/// Appends a line with a type and a number, such as `*3\r\n`.
pub fn push_header(out: &mut Vec<u8>, kind: u8, number: u64) {
    out.push(kind);
    crate::push_decimal(out, number);
    out.extend_from_slice(b"\r\n");
}

/// Appends a bulk string.
pub fn push_bulk(out: &mut Vec<u8>, text: &[u8]) {
    push_header(out, b'$', text.len() as u64);
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}

/// Finds the end of one reply.
///
/// Arrays in arrays need no stack. Only the number of elements that will follow matters, at whatever depth.
#[derive(Debug)]
pub struct ReplyScan {
    /// Where the next element begins. May be behind the bytes that have arrived.
    place: usize,
    /// There is no end of a line between `place` and this place.
    searched: usize,
    /// How many elements have not begun. The reply itself is the first one.
    elements_left: u64,
}

impl Default for ReplyScan {
    fn default() -> Self {
        ReplyScan {
            place: 0,
            searched: 0,
            elements_left: 1,
        }
    }
}

impl ReplyScan {
    /// Looks for the end of the reply. `bytes` are all that have arrived of it, without those that were passed on
    /// (see [`ReplyScan::took`]).
    ///
    /// # Errors
    /// The bytes are not a valid Redis reply.
    #[inline]
    pub fn scan(&mut self, bytes: &[u8]) -> Result<Scan, ProtocolError> {
        while self.elements_left > 0 {
            let Some(&kind) = bytes.get(self.place) else {
                return Ok(Scan::longer_than(self.place));
            };
            match kind {
                b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => {
                    let Some(end) = self.line_end(bytes)? else {
                        return Ok(Scan::longer_than(bytes.len()));
                    };
                    self.place = end;
                    self.elements_left -= 1;
                }
                _ => {
                    let Some((number, next)) = read_header(bytes, self.place)? else {
                        return Ok(Scan::longer_than(bytes.len()));
                    };
                    self.take_header(kind, number, next)?;
                }
            }
            self.searched = self.place;
        }
        if self.place > bytes.len() {
            return Ok(Scan::More { need: self.place });
        }
        // If the length of a string is wrong, the client would misunderstand all later replies.
        if !bytes[..self.place].ends_with(b"\r\n") {
            return Err(ProtocolError::UnterminatedReply);
        }
        Ok(Scan::Done(self.place))
    }

    /// Takes the first line of an element that has the length of a string, or the number of elements inside. `next` is
    /// where the next line begins.
    #[inline]
    fn take_header(&mut self, kind: u8, number: i64, next: usize) -> Result<(), ProtocolError> {
        let elements = match kind {
            b'$' | b'=' | b'!' => {
                self.place = next + if number < 0 { 0 } else { number as usize + 2 };
                self.elements_left -= 1;
                return Ok(());
            }
            b'*' | b'~' | b'>' => number.max(0) as u64,
            b'%' => 2 * number.max(0) as u64,
            // The element that an attribute describes follows after the attribute.
            b'|' => 2 * number.max(0) as u64 + 1,
            _ => return Err(ProtocolError::UnknownReplyType),
        };
        self.place = next;
        self.elements_left = (self.elements_left - 1).saturating_add(elements);
        Ok(())
    }

    /// Finds the end of the line that begins at `place`. `None` if it has not arrived.
    #[inline]
    fn line_end(&mut self, bytes: &[u8]) -> Result<Option<usize>, ProtocolError> {
        let from = self.searched.max(self.place);
        match memchr::memchr(b'\n', &bytes[from..]) {
            Some(at) if from + at - self.place <= REPLY_LINE_BYTES_MAX => Ok(Some(from + at + 1)),
            None if bytes.len() - self.place <= REPLY_LINE_BYTES_MAX => {
                self.searched = bytes.len();
                Ok(None)
            }
            _ => Err(ProtocolError::ReplyLineTooLong),
        }
    }

    /// Records that the caller has passed on the first `taken` bytes. The next scan begins behind them.
    pub fn took(&mut self, taken: usize) {
        self.place -= taken;
        self.searched = self.searched.saturating_sub(taken);
    }

    /// How many of the `available` bytes the scanner does not need again, so that the caller can pass them on.
    pub fn passable(&self, available: usize) -> usize {
        // `scan` checks that the reply ends with CR LF, so the last two bytes are needed again.
        let held_back = if self.elements_left == 0 { 2 } else { 0 };
        self.place.saturating_sub(held_back).min(available)
    }

    /// Prepares for the next reply.
    #[inline]
    pub fn reset(&mut self) {
        *self = ReplyScan::default();
    }
}
