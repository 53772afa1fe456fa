//! Reads requests and replies of the text protocol of memcached, with its classic and meta commands.
//!
//! Source: `doc/protocol.txt` of memcached 1.6.
//!
//! If a server refuses the line of a storage command, it may read the value as commands, and other clients would get
//! the replies to those. Which lines are refused depends on the version: memcached 1.6.40 has a new parser. So the
//! proxy sends a command with a value only if all versions accept its line and read it in the same way.

mod miss;
mod replies;

pub use miss::miss_reply;
pub use replies::{ReplyKind, ReplyScan, is_error};

use crate::{BULK_BYTES_MAX, LINE_BYTES_MAX, ProtocolError, REPLY_LINE_BYTES_MAX};
use crate::{Scan, Span, decimal, is_http};

/// Longest key, in bytes.
pub(crate) const KEY_BYTES_MAX: usize = 250;

/// Longest line of a command other than `get` and `gets`, in bytes. After a longer one, memcached closes the
/// connection, unless the complete line has arrived at once.
const OTHER_LINE_BYTES_MAX: usize = 2048;
/// Maximum number of spaces before a `get` whose line is longer than [`OTHER_LINE_BYTES_MAX`]. With more, memcached may
/// close the connection.
const GET_INDENT_MAX: u32 = 100;

/// Maximum number of flags in a meta command. memcached reads at most 20 words, and the command, the key, the length
/// and the end of the line count as words.
const META_FLAGS_MAX: usize = 16;

/// Maximum number of digits in the length of a value. memcached 1.6.40 refuses a line with more.
const LENGTH_DIGITS_MAX: usize = 10;
/// Longest value that is skipped after a refused line, in bytes. This only keeps additions from overflowing, because
/// `request_max` closes the connection long before.
const SKIPPED_BYTES_MAX: u64 = 1 << 62;

/// First byte of each request in the binary protocol of memcached.
const BINARY_REQUEST: u8 = 0x80;

/// Reply of memcached to a line with wrong arguments.
const BAD_FORMAT: &str = "CLIENT_ERROR bad command line format";

/// The commands of memcached, in groups that are handled in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// `get` and `gets`: all arguments are keys.
    Get,
    /// `gat` and `gats`: an expiry time, and then keys.
    GetAndTouch,
    /// `set`, `add`, `replace`, `append`, `prepend` and `cas`: one key, and a value after the line.
    Store,
    /// `incr`, `decr`, `delete` and `touch`: one key, and a reply of one line.
    Single,
    /// `delete noreply`: deletes the key `noreply`, and gets a reply.
    DeleteNoreply,
    /// `mg`, `ms`, `md`, `ma` and `me`: the meta commands with a key.
    Meta {
        /// Whether the command has the flag `q`, so that the server may not reply.
        quiet: bool,
    },
    /// `mn`: a meta command that does nothing, and gets a reply.
    MetaNop,
    /// `version`: returns the version of the server.
    Version,
    /// `verbosity`: sets the log level of the server.
    Verbosity,
    /// `flush_all`: deletes all keys.
    FlushAll,
    /// `stats`: returns statistics.
    Stats,
    /// `quit`: closes the connection.
    Quit,
    /// A wrong command. The client gets this error.
    Bad(&'static str),
    /// A line of an HTTP request.
    Http,
}

/// The command line of a request. The value may not have arrived yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    /// The command.
    pub verb: Verb,
    /// Whether the client expects no reply.
    pub noreply: bool,
    /// Length of the command line, in bytes. The end of the line is included.
    pub line_bytes: usize,
    /// Length of the value, in bytes. The CR LF after it is included. 0 if there is no value.
    pub body_bytes: usize,
    /// Whether nutcracker 0.5.0 closes the connection after this line.
    pub strict_closes: bool,
    /// Whether the key of a meta command is written in base64 (flag `b`).
    pub base64_key: bool,
}

/// Finds the end of one request.
#[derive(Debug, Default)]
pub struct RequestScan {
    /// There is no end of a line before this place.
    searched: usize,
    /// The command line, when it is complete.
    line: Option<Line>,
    /// The keys in the command line.
    pub keys: Vec<Span>,
}

impl RequestScan {
    /// Looks for the end of the request. `bytes` are all that have arrived of it. When the command line is complete,
    /// [`RequestScan::line`] has its content.
    ///
    /// # Errors
    /// The line is too long, the value has another length than announced, or the client uses the binary protocol.
    #[inline]
    pub fn scan(&mut self, bytes: &[u8]) -> Result<Scan, ProtocolError> {
        // Without this error, a client that uses the binary protocol would wait until its own timeout.
        if self.line.is_none() && bytes.first() == Some(&BINARY_REQUEST) {
            return Err(ProtocolError::BinaryProtocol);
        }
        let line = match self.line {
            Some(line) => line,
            None => match memchr::memchr(b'\n', &bytes[self.searched..]) {
                Some(at) if is_allowed_line(bytes, self.searched + at) => {
                    let line = parse(&bytes[..self.searched + at + 1], &mut self.keys);
                    self.line = Some(line);
                    line
                }
                None if is_allowed_line(bytes, bytes.len()) => {
                    self.searched = bytes.len();
                    return Ok(Scan::longer_than(bytes.len()));
                }
                _ => return Err(ProtocolError::LineTooLong),
            },
        };
        let end = line.line_bytes + line.body_bytes;
        if bytes.len() < end {
            return Ok(Scan::More { need: end });
        }
        if line.body_bytes > 0 && bytes[end - 2..end] != *b"\r\n" {
            return Err(ProtocolError::BadDataChunk);
        }
        Ok(Scan::Done(end))
    }

    /// The command line. `None` if it is not complete.
    pub fn line(&self) -> Option<Line> {
        self.line
    }

    /// Prepares for the next request.
    #[inline]
    pub fn reset(&mut self) {
        self.searched = 0;
        self.line = None;
        self.keys.clear();
        if self.keys.capacity() > 1024 {
            self.keys = Vec::new();
        }
    }
}

/// The words of a line, which are separated by spaces.
struct Tokens<'a> {
    line: &'a [u8],
    place: usize,
}

impl Iterator for Tokens<'_> {
    type Item = Span;

    #[inline]
    fn next(&mut self) -> Option<Span> {
        while self.line.get(self.place) == Some(&b' ') {
            self.place += 1;
        }
        let start = self.place;
        while self.line.get(self.place).is_some_and(|&byte| byte != b' ') {
            self.place += 1;
        }
        (self.place > start).then(|| Span::new(start, self.place))
    }
}

/// Reads a number as memcached does, which uses `strtoull` and `strtoll`. There may be a sign before the number, and
/// white space around it. Returns whether the number is negative, and its absolute value.
#[inline]
fn number(text: &[u8]) -> Option<(bool, u64)> {
    decimal(text)
        .map(|value| (false, value))
        .or_else(|| odd_number(text))
}

/// Reads a number with a sign or white space, as [`number`].
#[cold]
fn odd_number(text: &[u8]) -> Option<(bool, u64)> {
    let is_space = |byte: &u8| matches!(byte, 9..=13);
    let start = text.iter().position(|byte| !is_space(byte))?;
    let text = text[start..].split(is_space).next()?;
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    // `parse` would also accept a second sign.
    let digits = std::str::from_utf8(digits)
        .ok()
        .filter(|_| is_digits(digits))?;
    Some((negative, digits.parse().ok()?))
}

fn is_digits(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(u8::is_ascii_digit)
}

/// Reads a number for which memcached expects no sign. Some negative numbers are accepted all the same, because
/// memcached converts them to unsigned ones.
#[inline]
fn unsigned(text: &[u8]) -> Option<u64> {
    let (negative, value) = number(text)?;
    let value = if negative {
        value.wrapping_neg()
    } else {
        value
    };
    (!negative || value <= i64::MAX as u64).then_some(value)
}

/// Whether memcached accepts the text as a signed number of 64 bits.
#[inline]
fn is_signed(text: &[u8]) -> bool {
    number(text).is_some_and(|(negative, value)| value <= i64::MAX as u64 + u64::from(negative))
}

/// Reads the length of a value. `None` if some version of memcached refuses it. Since version 1.6.40, a sign, white
/// space and long numbers are refused.
#[inline]
fn value_length(text: &[u8]) -> Option<usize> {
    let value = decimal(text).filter(|_| text.len() <= LENGTH_DIGITS_MAX)?;
    (value <= BULK_BYTES_MAX as u64).then_some(value as usize)
}

/// How many bytes to skip after a line whose length is refused. The client will send a value, which must not be read as
/// commands. The CR LF after the value is included.
#[cold]
fn refused_body_bytes(length: &[u8]) -> usize {
    match number(length) {
        Some((negative, value)) if !negative || value == 0 => {
            value.min(SKIPPED_BYTES_MAX) as usize + 2
        }
        _ => 0,
    }
}

/// Reads a complete command line, with its end, and adds its keys to `keys`.
fn parse(with_end: &[u8], keys: &mut Vec<Span>) -> Line {
    let bare = with_end.trim_suffix(b"\n");
    let (line, bare_newline) = match bare.strip_suffix(b"\r") {
        Some(line) => (line, false),
        None => (bare, true),
    };
    // `any` would stop at the first match. Without that, the compiler can check many bytes at once.
    let has_control_byte = line
        .iter()
        .fold(false, |found, &byte| found | (byte == 0) | (byte == b'\r'));
    let mut parsed = Line {
        verb: Verb::Bad("ERROR"),
        noreply: false,
        line_bytes: with_end.len(),
        body_bytes: 0,
        strict_closes: bare_newline || has_control_byte,
        base64_key: false,
    };
    let mut tokens = Tokens { line, place: 0 };
    let Some(name) = tokens.next() else {
        parsed.strict_closes = true;
        return parsed;
    };
    let indent = name.start;
    let name = name.of(line);
    match name {
        b"get" | b"gets" => read_get(&mut parsed, tokens, keys),
        b"set" | b"add" | b"replace" | b"append" | b"prepend" => {
            read_store(&mut parsed, tokens, keys, StoreForm::Plain);
        }
        b"cas" => read_store(&mut parsed, tokens, keys, StoreForm::Cas),
        b"gat" | b"gats" => {
            parsed.strict_closes = true;
            match tokens.next() {
                Some(expiry) if is_signed(expiry.of(line)) => read_get(&mut parsed, tokens, keys),
                Some(_) => parsed.verb = Verb::Bad("CLIENT_ERROR invalid exptime argument"),
                None => {}
            }
            if parsed.verb == Verb::Get {
                parsed.verb = Verb::GetAndTouch;
            }
        }
        b"incr" | b"decr" | b"touch" => read_single(&mut parsed, tokens, keys, 1),
        b"delete" => read_single(&mut parsed, tokens, keys, 0),
        b"mg" | b"ms" | b"md" | b"ma" | b"me" => read_meta(&mut parsed, tokens, keys, name),
        _ => read_keyless(&mut parsed, name, tokens),
    }
    if parsed.verb == Verb::Http {
        return parsed;
    }
    if has_control_byte && line.contains(&0) {
        // memcached ignores everything after a zero byte, so it would execute another command.
        parsed.verb = Verb::Bad("ERROR");
        parsed.noreply = false;
    }
    if indent > 0 && parsed.body_bytes > 0 {
        // Since version 1.6.40, memcached refuses commands that begin with a space.
        parsed.verb = Verb::Bad("ERROR");
    }
    let is_get = matches!(parsed.verb, Verb::Get | Verb::Bad(_)) && indent <= GET_INDENT_MAX;
    if with_end.len() > OTHER_LINE_BYTES_MAX && !is_get {
        parsed.verb = Verb::Bad("CLIENT_ERROR line too long");
        parsed.strict_closes = true;
    }
    parsed
}

/// Whether the line at the beginning of `bytes` may have this length. memcached takes any number of keys in a `get`.
#[inline]
fn is_allowed_line(bytes: &[u8], length: usize) -> bool {
    length < LINE_BYTES_MAX
        || ((bytes.starts_with(b"get ") || bytes.starts_with(b"gets "))
            && length < BULK_BYTES_MAX as usize)
}

/// Reads the keys of a `get`. `tokens` are the words after the command and its other arguments.
#[inline]
fn read_get(parsed: &mut Line, tokens: Tokens<'_>, keys: &mut Vec<Span>) {
    keys.extend(tokens);
    parsed.verb = if keys.is_empty() {
        Verb::Bad("ERROR")
    } else if keys.iter().all(|key| key.len() <= KEY_BYTES_MAX) {
        Verb::Get
    } else {
        Verb::Bad(BAD_FORMAT)
    };
    parsed.strict_closes |= parsed.verb != Verb::Get;
}

/// Whether a storage command has the additional number of `cas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StoreForm {
    Plain,
    Cas,
}

/// Reads a storage command: `set KEY FLAGS EXPIRY BYTES [noreply]`, or `cas` with one more number. memcached accepts
/// any other word in the place of `noreply`, and ignores it.
fn read_store(parsed: &mut Line, mut tokens: Tokens<'_>, keys: &mut Vec<Span>, form: StoreForm) {
    let cas = form == StoreForm::Cas;
    let line = tokens.line;
    let key = tokens.next();
    let mut next = || tokens.next().map(|span| span.of(line));
    let flags = next();
    let expiry = next();
    let bytes = next();
    let unique = if cas { next() } else { Some(&b"0"[..]) };
    let last = next();
    let surplus = next();

    // The value is skipped even if the line is refused. Otherwise it would be read as commands.
    let length = bytes.and_then(value_length);
    parsed.body_bytes = match length {
        Some(length) => length + 2,
        None => bytes.map_or(0, refused_body_bytes),
    };
    let (Some(key), Some(flags), Some(expiry), Some(bytes), Some(unique), None) =
        (key, flags, expiry, bytes, unique, surplus)
    else {
        parsed.strict_closes = true;
        return;
    };
    parsed.noreply = last.or(Some(if cas { unique } else { bytes })) == Some(b"noreply");
    let is_valid = length.is_some()
        && unsigned(flags).is_some()
        && is_signed(expiry)
        && unsigned(unique).is_some()
        && key.len() <= KEY_BYTES_MAX;
    parsed.strict_closes |= key.len() > KEY_BYTES_MAX
        || last.is_some_and(|last| last != b"noreply")
        || ![flags, expiry, bytes, unique].into_iter().all(is_digits);
    parsed.verb = if is_valid {
        Verb::Store
    } else {
        Verb::Bad(BAD_FORMAT)
    };
    keys.push(key);
}

/// Reads a command with one key, `numbers` further arguments, and perhaps `noreply`. The arguments are not checked,
/// because the server replies with one line in any case.
fn read_single(parsed: &mut Line, mut tokens: Tokens<'_>, keys: &mut Vec<Span>, numbers: usize) {
    let line = tokens.line;
    let key = tokens.next();
    let mut next = || tokens.next().map(|span| span.of(line));
    let words = [next(), next(), next()];
    let count = words.iter().flatten().count();
    let Some(key) = key.filter(|_| (numbers..=2).contains(&count)) else {
        parsed.strict_closes = true;
        return;
    };
    parsed.noreply = count > 0 && words[count - 1] == Some(b"noreply");
    let is_number = |text: &[u8]| is_digits(text.trim_prefix(b"-"));
    parsed.strict_closes |= key.len() > KEY_BYTES_MAX
        || count - usize::from(parsed.noreply) != numbers
        || (numbers > 0 && !words[0].is_some_and(is_number));
    parsed.verb = if key.len() > KEY_BYTES_MAX {
        Verb::Bad(BAD_FORMAT)
    } else if count == 0 && key.of(line) == b"noreply" {
        Verb::DeleteNoreply
    } else {
        Verb::Single
    };
    keys.push(key);
}

/// Reads a meta command, such as `mg KEY FLAG…`. `ms` has the length of its value before the flags.
fn read_meta(parsed: &mut Line, mut tokens: Tokens<'_>, keys: &mut Vec<Span>, name: &[u8]) {
    parsed.strict_closes = true;
    let line = tokens.line;
    let Some(key) = tokens.next() else {
        parsed.verb = Verb::Bad(if name == b"me" { BAD_FORMAT } else { "ERROR" });
        return;
    };
    let has_value = name == b"ms";
    if has_value {
        let text = tokens.next().map_or(&b""[..], |text| text.of(line));
        let Some(length) = value_length(text) else {
            // Before version 1.6.10, the length was a flag: `ms key S2`.
            let length = text
                .strip_prefix(b"S")
                .or_else(|| tokens.find_map(|flag| flag.of(line).strip_prefix(b"S")))
                .filter(|_| number(text).is_none());
            parsed.body_bytes = refused_body_bytes(length.unwrap_or(text));
            parsed.verb = Verb::Bad(BAD_FORMAT);
            return;
        };
        parsed.body_bytes = length + 2;
    }
    let mut quiet = false;
    let mut are_letters = true;
    let mut flags = 0;
    for flag in tokens {
        // The first letter is the flag. Anything after it is an argument.
        let letter = flag.of(line)[0];
        quiet |= letter == b'q';
        parsed.base64_key |= letter == b'b';
        are_letters &= letter.is_ascii_alphabetic();
        flags += 1;
    }
    // With more flags, memcached refuses the line of `ms` and reads its value as commands. Since version 1.6.40, the
    // same happens if a flag is not a letter.
    parsed.verb = if key.len() > KEY_BYTES_MAX || flags > META_FLAGS_MAX {
        Verb::Bad(BAD_FORMAT)
    } else if has_value && !are_letters {
        Verb::Bad("CLIENT_ERROR invalid flag")
    } else {
        keys.push(key);
        Verb::Meta { quiet }
    };
}

/// Reads a command without a key.
fn read_keyless(parsed: &mut Line, name: &[u8], mut tokens: Tokens<'_>) {
    let line = tokens.line;
    let mut next = || tokens.next().map(|span| span.of(line));
    let words = [next(), next(), next()];
    let count = words.iter().flatten().count();
    parsed.noreply = matches!(name, b"verbosity" | b"flush_all")
        && (1..=2).contains(&count)
        && words[count - 1] == Some(b"noreply");
    parsed.verb = match (name, count) {
        (b"version", _) => Verb::Version,
        (b"quit", _) => Verb::Quit,
        (b"verbosity", 1..=2) if words[0].and_then(unsigned).is_none() => Verb::Bad(BAD_FORMAT),
        (b"verbosity", 1..=2) => Verb::Verbosity,
        (b"flush_all", 0..=2) => Verb::FlushAll,
        (b"stats", 0) => Verb::Stats,
        (b"mn", _) => Verb::MetaNop,
        _ if is_http(line) => Verb::Http,
        _ => Verb::Bad("ERROR"),
    };
    parsed.strict_closes |= !matches!((parsed.verb, count), (Verb::Version, 0) | (Verb::Quit, _));
}
