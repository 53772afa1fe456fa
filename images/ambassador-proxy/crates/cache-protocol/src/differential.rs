//! Compares the scanners with simple parsers, for property tests and fuzzing.
//!
//! Both must find the same frames and errors, wherever a stream is cut into pieces. The simple parsers begin again at
//! the first byte each time, call themselves and have no memory limit, which a scanner must not do.

use crate::memcache::{self, ReplyKind};
use crate::replies::ReplyScanner;
use crate::resp;
use crate::{BULK_BYTES_MAX, ELEMENTS_MAX, LINE_BYTES_MAX, REPLY_LINE_BYTES_MAX};
use crate::{Protocol, ProtocolError, Scan, Span};

/// The frames of a stream, each with its length and a description of its content, and the error that ends the stream,
/// if there is one.
type Frames = (Vec<(usize, String)>, Option<String>);

/// Result of a simple parser for the first frame of a stream.
enum Found {
    Frame(usize, String),
    More,
    Error(&'static str),
}

/// All kinds of memcached replies.
pub const KINDS: [ReplyKind; 4] = [
    ReplyKind::Line,
    ReplyKind::Values,
    ReplyKind::Meta,
    ReplyKind::MetaQuiet,
];

/// Deepest nesting of a reply that the simple parser reads.
const DEPTH_MAX: usize = 200;

// === The checks ===

/// Checks the scanner for Redis requests.
///
/// # Panics
/// The scanner and the simple parser have different results, or a cut changes the result.
pub fn resp_request(bytes: &[u8], cuts: &[usize]) {
    let new = || {
        let mut scanner = resp::RequestScan::default();
        move |bytes: &[u8]| {
            let scanned = scanner.scan(bytes);
            let mut detail = String::new();
            if let Ok(Scan::Done(_)) = scanned {
                detail = format!("{:?}", scanner.args);
                scanner.reset();
            }
            scanned.map(|scan| (scan, detail))
        }
    };
    assert_eq!(
        however_cut(new, bytes, cuts),
        obviously(bytes, obvious_request)
    );
    resp_tail(bytes, cuts);
}

/// Checks the scanner for Redis replies.
///
/// # Panics
/// As [`resp_request`].
pub fn resp_reply(bytes: &[u8], cuts: &[usize]) {
    // The kind of a reply only matters for memcached.
    let frames = replies(Protocol::Redis, ReplyKind::Line, bytes, cuts);
    if let Some(plain) = obviously_reply(bytes) {
        assert_eq!(frames, plain);
    }
}

/// Checks the scanner for memcached requests.
///
/// # Panics
/// As [`resp_request`].
pub fn memcache_request(bytes: &[u8], cuts: &[usize]) {
    let new = || {
        let mut scanner = memcache::RequestScan::default();
        move |bytes: &[u8]| {
            let scanned = scanner.scan(bytes);
            let mut detail = String::new();
            if let Ok(Scan::Done(length)) = scanned {
                let line = scanner.line().expect("a whole request has a line");
                assert_eq!(length, line.line_bytes + line.body_bytes);
                for key in &scanner.keys {
                    assert!(key.end as usize <= line.line_bytes && !key.is_empty());
                }
                detail = format!("{line:?} {:?}", scanner.keys);
                scanner.reset();
            }
            scanned.map(|scan| (scan, detail))
        }
    };
    let lengths = |frames: Frames| {
        (
            frames.0.iter().map(|frame| frame.0).collect::<Vec<_>>(),
            frames.1,
        )
    };
    let plain = obviously(bytes, obvious_command);
    assert_eq!(lengths(however_cut(new, bytes, cuts)), lengths(plain));
}

/// Checks the scanner for memcached replies of one kind.
///
/// # Panics
/// As [`resp_request`].
pub fn memcache_reply(bytes: &[u8], cuts: &[usize], kind: ReplyKind) {
    let plain = obviously(bytes, |bytes| obvious_memcache_reply(bytes, kind));
    assert_eq!(
        replies(Protocol::Memcache, kind, bytes, cuts),
        plain,
        "{kind:?}"
    );
}

/// Finds the replies of a stream, and checks that cuts do not change them, also if incomplete replies are passed on.
fn replies(protocol: Protocol, kind: ReplyKind, bytes: &[u8], cuts: &[usize]) -> Frames {
    let new = || {
        let mut scanner = ReplyScanner::new(protocol);
        move |bytes: &[u8]| {
            let scanned = scanner.scan(bytes, kind);
            if let Ok(Scan::Done(_)) = scanned {
                scanner.reset();
            }
            scanned.map(|scan| (scan, String::new()))
        }
    };
    let whole = however_cut(new, bytes, cuts);
    for cuts in [cuts, &each(bytes)] {
        pass_on(&whole, bytes, cuts, ReplyScanner::new(protocol), kind);
    }
    whole
}

/// Finds the frames of a stream, and checks that cuts do not change them.
fn however_cut<S>(new: impl Fn() -> S, bytes: &[u8], cuts: &[usize]) -> Frames
where
    S: FnMut(&[u8]) -> Result<(Scan, String), ProtocolError>,
{
    let whole = follow(new(), bytes, &[]);
    assert_eq!(follow(new(), bytes, cuts), whole, "cut at {cuts:?}");
    assert_eq!(follow(new(), bytes, &each(bytes)), whole, "byte by byte");
    whole
}

/// Cuts between all bytes of a stream, or at regular distances if it is long.
fn each(bytes: &[u8]) -> Vec<usize> {
    (0..bytes.len()).step_by(1 + bytes.len() / 4096).collect()
}

/// The ends of the pieces into which the cuts divide a stream.
fn ends(bytes: &[u8], cuts: &[usize]) -> Vec<usize> {
    let mut ends: Vec<usize> = cuts.iter().map(|&cut| cut.min(bytes.len())).collect();
    ends.push(bytes.len());
    ends.sort_unstable();
    ends
}

// === Following a stream ===

/// Gives a scanner a stream in pieces, and collects what it finds.
fn follow(
    mut scan: impl FnMut(&[u8]) -> Result<(Scan, String), ProtocolError>,
    bytes: &[u8],
    cuts: &[usize],
) -> Frames {
    let mut frames = Vec::new();
    let mut at = 0;
    let mut least = 0;
    for end in ends(bytes, cuts) {
        while at < end {
            match scan(&bytes[at..end]) {
                Ok((Scan::Done(length), detail)) => {
                    assert!(
                        length > 0 && at + length <= end,
                        "a frame of bytes not shown"
                    );
                    assert!(least <= length, "claimed to need {least}, has {length}");
                    frames.push((length, detail));
                    at += length;
                    least = 0;
                }
                Ok((Scan::More { need }, _)) => {
                    assert!(need > end - at, "needs {need} and has {}", end - at);
                    least = need;
                    break;
                }
                Err(error) => return (frames, Some(error.to_string())),
            }
        }
    }
    (frames, None)
}

/// Finds the frames of a stream with a simple parser.
fn obviously(bytes: &[u8], parse: impl Fn(&[u8]) -> Found) -> Frames {
    let mut frames = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        match parse(&bytes[at..]) {
            Found::Frame(length, detail) => {
                frames.push((length, detail));
                at += length;
            }
            Found::More => break,
            Found::Error(error) => return (frames, Some(error.to_owned())),
        }
    }
    (frames, None)
}

/// Passes on incomplete replies while they arrive, and checks that the pieces add up to the frames in `whole`.
fn pass_on(
    whole: &Frames,
    bytes: &[u8],
    cuts: &[usize],
    mut scanner: ReplyScanner,
    kind: ReplyKind,
) {
    let (mut at, mut passed, mut frame) = (0, 0, 0);
    for end in ends(bytes, cuts) {
        while at < end {
            match scanner.scan(&bytes[at..end], kind) {
                Ok(Scan::Done(length)) => {
                    let expected = whole.0.get(frame).map(|frame| frame.0);
                    assert_eq!(Some(passed + length), expected, "frame {frame} in pieces");
                    at += length;
                    (passed, frame) = (0, frame + 1);
                    scanner.reset();
                }
                Ok(Scan::More { .. }) => {
                    let length = scanner.passable(end - at);
                    assert!(length <= end - at);
                    scanner.took(length);
                    at += length;
                    passed += length;
                    if length == 0 {
                        break;
                    }
                }
                Err(error) => {
                    assert_eq!(
                        (frame, Some(error.to_string())),
                        (whole.0.len(), whole.1.clone()),
                        "in pieces"
                    );
                    return;
                }
            }
        }
    }
    assert_eq!((frame, None), (whole.0.len(), whole.1.clone()), "in pieces");
}

/// Reads a request as a large one that is passed on while it arrives, and checks that its end is where the scanner has
/// found it.
fn resp_tail(bytes: &[u8], cuts: &[usize]) {
    let mut scanner = resp::RequestScan::default();
    if bytes.first() != Some(&b'*') {
        return;
    }
    let Ok(Scan::Done(length)) = scanner.scan(bytes) else {
        return;
    };
    let mut start = bytes
        .iter()
        .position(|&byte| byte == b'\n')
        .map_or(0, |at| at + 1);
    for done in 0..scanner.args.len() {
        let mut tail = resp::RequestTail::new((scanner.args.len() - done) as u32);
        let mut at = start;
        for end in ends(bytes, cuts) {
            at += tail
                .pass(&bytes[at..end.max(start)])
                .expect("the scanner has accepted it");
        }
        assert!(
            tail.is_done() && at == length,
            "from argument {done}: {at} of {length}"
        );
        start = scanner.args[done].end as usize + 2;
    }
}

// === Simple parsers ===

/// A value with its length in bytes. `Ok(None)` means that it is not complete, `Err` that it is not valid.
type Parsed<T> = Result<Option<(T, usize)>, &'static str>;

/// Reads the number in the first line of a RESP value.
fn number(bytes: &[u8]) -> Parsed<i64> {
    const WRONG: &str = "invalid length";
    let end = bytes
        .iter()
        .position(|&byte| !(byte.is_ascii_digit() || byte == b'-'));
    let text = &bytes[..end.unwrap_or(bytes.len())];
    let digits = text.trim_prefix(b"-");
    if digits.contains(&b'-') || digits.len() > 18 || digits.len() > 1 && digits[0] == b'0' {
        return Err(WRONG);
    }
    match end.map(|end| &bytes[end..]) {
        None | Some([b'\r']) => Ok(None),
        Some([b'\r', b'\n', ..]) => {
            let text = std::str::from_utf8(text).map_err(|_| WRONG)?;
            Ok(Some((text.parse().map_err(|_| WRONG)?, text.len() + 2)))
        }
        Some(_) => Err(WRONG),
    }
}

fn obvious_request(bytes: &[u8]) -> Found {
    if bytes[0] != b'*' {
        let line = &bytes[..bytes.len().min(LINE_BYTES_MAX + 1)];
        return match line.iter().position(|&byte| byte == b'\n') {
            Some(at) => Found::Frame(at + 1, "[]".to_owned()),
            None if bytes.len() <= LINE_BYTES_MAX => Found::More,
            None => Found::Error("too big inline request"),
        };
    }
    match request_array(bytes) {
        Ok(Some((args, length))) => Found::Frame(length, format!("{args:?}")),
        Ok(None) => Found::More,
        Err(error) => Found::Error(error),
    }
}

fn request_array(bytes: &[u8]) -> Parsed<Vec<Span>> {
    let Some((count, length)) = number(&bytes[1..])? else {
        return Ok(None);
    };
    if count > ELEMENTS_MAX {
        return Err("invalid multibulk length");
    }
    let mut at = 1 + length;
    let mut args = Vec::new();
    for _ in 0..count.max(0) {
        match bytes.get(at) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(_) => return Err("expected '$'"),
        }
        let Some((length, header)) = number(&bytes[at + 1..])? else {
            return Ok(None);
        };
        if !(0..=BULK_BYTES_MAX).contains(&length) {
            return Err("invalid bulk length");
        }
        let start = at + 1 + header;
        let end = start + length as usize;
        match (bytes.get(end), bytes.get(end + 1)) {
            (Some(b'\r'), Some(b'\n')) => {}
            (None, _) | (Some(b'\r'), None) => return Ok(None),
            _ => return Err("a bulk string does not end with CRLF"),
        }
        args.push(Span::new(start, end));
        at = end + 2;
    }
    Ok(Some((args, at)))
}

/// Finds the replies of a stream with the simple parser. `None` if they are nested too deeply for it.
fn obviously_reply(bytes: &[u8]) -> Option<Frames> {
    let mut frames = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        match reply(&bytes[at..], 0) {
            Ok(Some(((), length))) => {
                if !bytes[at..at + length].ends_with(b"\r\n") {
                    return Some((frames, Some("a reply does not end with CRLF".to_owned())));
                }
                frames.push((length, String::new()));
                at += length;
            }
            Ok(None) => break,
            Err("too deep") => return None,
            Err(error) => return Some((frames, Some(error.to_owned()))),
        }
    }
    Some((frames, None))
}

fn reply(bytes: &[u8], depth: usize) -> Parsed<()> {
    if depth > DEPTH_MAX {
        return Err("too deep");
    }
    let Some(&kind) = bytes.first() else {
        return Ok(None);
    };
    if b"+-:_#,(".contains(&kind) {
        let line = &bytes[..bytes.len().min(REPLY_LINE_BYTES_MAX + 1)];
        return match line.iter().position(|&byte| byte == b'\n') {
            Some(at) => Ok(Some(((), at + 1))),
            None if bytes.len() <= REPLY_LINE_BYTES_MAX => Ok(None),
            None => Err("a line of a reply is too long"),
        };
    }
    let Some((count, header)) = number(&bytes[1..])? else {
        return Ok(None);
    };
    let mut at = 1 + header;
    let mut elements = match kind {
        b'$' | b'=' | b'!' => {
            let end = if count < 0 {
                at
            } else {
                at + count as usize + 2
            };
            return Ok((bytes.len() >= end).then_some(((), end)));
        }
        b'*' | b'~' | b'>' => count.max(0),
        b'%' => 2 * count.max(0),
        b'|' => 2 * count.max(0) + 1,
        _ => return Err("a reply has an unknown type"),
    };
    while elements > 0 {
        let Some(rest) = bytes.get(at..) else {
            return Ok(None);
        };
        let Some(((), length)) = reply(rest, depth + 1)? else {
            return Ok(None);
        };
        at += length;
        elements -= 1;
    }
    Ok(Some(((), at)))
}

fn obvious_command(bytes: &[u8]) -> Found {
    if bytes.first() == Some(&0x80) {
        return Found::Error("the binary protocol is not supported");
    }
    let is_get = bytes.starts_with(b"get ") || bytes.starts_with(b"gets ");
    let limit = if is_get { usize::MAX } else { LINE_BYTES_MAX };
    let shown = &bytes[..bytes.len().min(limit)];
    let Some(end) = shown.iter().position(|&byte| byte == b'\n') else {
        return match bytes.len() < limit {
            true => Found::More,
            false => Found::Error("line too long"),
        };
    };
    let line = bytes[..end].strip_suffix(b"\r").unwrap_or(&bytes[..end]);
    let words: Vec<&[u8]> = line
        .split(|&byte| byte == b' ')
        .filter(|word| !word.is_empty())
        .collect();
    let length_at = match words.first().copied().unwrap_or_default() {
        b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas" => 4,
        b"ms" => 2,
        _ => usize::MAX,
    };
    let mut body = words.get(length_at).and_then(|word| stored_length(word));
    if length_at == 2 && body.is_none() {
        // Early versions of memcached have the length as a flag, such as `S2`. The first one counts.
        let flag = words
            .iter()
            .skip(length_at)
            .find_map(|word| word.strip_prefix(b"S"));
        body = flag.and_then(stored_length);
    }
    let body = body.map_or(0, |body| body + 2);
    let total = end + 1 + body;
    if bytes.len() < total {
        return Found::More;
    }
    if body > 0 && !bytes[..total].ends_with(b"\r\n") {
        return Found::Error("bad data chunk");
    }
    Found::Frame(total, String::new())
}

/// The length of a value in a request. Signs and white space are allowed, because old versions of memcached accept
/// them.
fn stored_length(text: &[u8]) -> Option<usize> {
    let is_space = |byte: &u8| (9..=13).contains(byte);
    let number = text.split(is_space).find(|word| !word.is_empty())?;
    let number = std::str::from_utf8(number).ok()?.parse::<i128>().ok()?;
    (0..=i128::from(u64::MAX))
        .contains(&number)
        .then_some(number.min(1 << 62) as usize)
}

/// The length of a value in a reply. `None` if the text is no valid length.
fn length_of(text: &[u8]) -> Option<usize> {
    let digits = !text.is_empty() && text.len() <= 19 && text.iter().all(u8::is_ascii_digit);
    let number = std::str::from_utf8(text)
        .ok()
        .filter(|_| digits)?
        .parse::<u64>()
        .ok()?;
    (number <= BULK_BYTES_MAX as u64).then_some(number as usize)
}

fn obvious_memcache_reply(bytes: &[u8], kind: ReplyKind) -> Found {
    let mut at = 0;
    loop {
        let Some(rest) = bytes.get(at..) else {
            return Found::More;
        };
        let shown = &rest[..rest.len().min(REPLY_LINE_BYTES_MAX + 1)];
        let Some(end) = shown.iter().position(|&byte| byte == b'\n') else {
            return match rest.len() <= REPLY_LINE_BYTES_MAX {
                true => Found::More,
                false => Found::Error("a line of a reply is too long"),
            };
        };
        let line = &rest[..=end];
        at += end + 1;
        let (head, length_at) = match kind {
            ReplyKind::Line => return Found::Frame(at, String::new()),
            ReplyKind::Values => (b"VALUE ".as_slice(), 3),
            ReplyKind::Meta | ReplyKind::MetaQuiet => (b"VA ".as_slice(), 1),
        };
        if !line.starts_with(head) {
            if kind == ReplyKind::MetaQuiet && line != b"MN\r\n" {
                continue;
            }
            return Found::Frame(at, String::new());
        }
        let line = line.trim_ascii_end();
        let Some(length) = line
            .split(|&byte| byte == b' ')
            .filter(|word| !word.is_empty())
            .nth(length_at)
            .and_then(length_of)
        else {
            return Found::Error("a value has no valid length");
        };
        at += length + 2;
        if bytes.len() < at {
            return Found::More;
        }
        if kind == ReplyKind::Meta {
            return Found::Frame(at, String::new());
        }
    }
}
