//! Distinguishes the timestamp of a line from dates in its message, by their position in the line.
//!
//! The timestamp of a line begins the line, has a name such as `ts=`, or is a field of its own before the message.

use std::sync::LazyLock;

use memchr::memchr;
use regex::bytes::Regex;

use super::stamp::{Format, Stamp};

/// Pattern of the text before a timestamp that begins a line: nothing, brackets, the priority of syslog, a day of the
/// week, a level such as `INFO` or that of Ruby's logger, or the PID and role of Redis.
const LINE_START_PATTERN: &str = r#"(?x-u) \A
    (?: <\d{1,3}> (?: \d \x20 )? | \d+ : [A-Z] \x20 )?
    (?: [A-Z] , \x20 | [\[(]? (?i: trace|debug|info|notice|warn|warning|error|critical|fatal|severe ) [\])]? :? \x20+ )?
    [\[(<|"']* (?: (?: Mon|Tue|Wed|Thu|Fri|Sat|Sun ) [a-z]* ,? \x20 )?
    \z"#;

/// Pattern of the name of a field that has the time of the line, as in `level=info ts=`.
const TIME_NAME_PATTERN: &str = r#"(?x-u) (?: \A | [\s,;|\[({] ) @?
    (?i: t|ts|time|timestamp|date|datetime|asctime|time_local|time_iso8601 ) = ["'\[]?
    \z"#;

/// Pattern of other names that say when the event of the line happened: `at=`, `start_time=`, `loggedAt=` or
/// `time_utc=`. Names such as `expires_at=` and `from=` are about other events.
const EVENT_NAME_PATTERN: &str = r#"(?xi-u) (?: \A | [\s,;|\[({] ) [@_]*
    (?: (?: t|ts|time|timestamp|date|datetime|dt|at|when|now|utc|gmt|local|iso|iso8601|rfc3339
          | start|started|begin|end|ended|finish|finished|completed|created|occurred|received|sent|generated
          | event|log|logged|record|recorded|msg|message|access|http|req|request|requested|response|server|current
        ) [_.-]? )+ = ["'\[]?
    \z"#;

/// Pattern of the text with which Rails logs a request, up to its time.
const RAILS_PATTERN: &str = r#"(?-u)(?:\A|\s)Started [A-Z]+ ".*" for \S* at \z"#;

/// Pattern of the text before a date that is part of a URL, of a path or of another field's value.
const VALUE_PATTERN: &str = r"(?x-u) [=?/] [^\s\]|,;]* (?: , \x20 )? \z";

/// Pattern of the text before a date that continues a sentence: two plain words.
const SENTENCE_PATTERN: &str = r#"(?x-u) (?: \A | \s ) [A-Za-z][a-z]+ \x20 [a-z]+ :? \x20 ["'(]?
    (?: (?: Mon|Tue|Wed|Thu|Fri|Sat|Sun ) [a-z]* ,? \x20 )?
    \z"#;

static LINE_START: LazyLock<Regex> = LazyLock::new(|| compile(LINE_START_PATTERN));
static TIME_NAME: LazyLock<Regex> = LazyLock::new(|| compile(TIME_NAME_PATTERN));
static EVENT_NAME: LazyLock<Regex> = LazyLock::new(|| compile(EVENT_NAME_PATTERN));
static RAILS: LazyLock<Regex> = LazyLock::new(|| compile(RAILS_PATTERN));
static VALUE: LazyLock<Regex> = LazyLock::new(|| compile(VALUE_PATTERN));
static SENTENCE: LazyLock<Regex> = LazyLock::new(|| compile(SENTENCE_PATTERN));

/// The position of a timestamp in its line.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Position {
    /// At the beginning, after a name such as `ts=`, or in the brackets of an access log.
    Usual,
    /// Between other fields and the message. A date in a message may look the same.
    Possible,
}

/// The position of a timestamp in its line; `None` if the timestamp is part of the message.
pub(super) fn of(stamp: &Stamp, line: &[u8]) -> Option<Position> {
    let before = &line[..stamp.start];
    if LINE_START.is_match(before) {
        return Some(Position::Usual);
    }
    if ends_in_quoted_text(before) {
        return None;
    }
    if TIME_NAME.is_match(before) {
        return Some(Position::Usual);
    }
    if VALUE.is_match(before) {
        return None;
    }
    // Web servers write their timestamp after the address of the client.
    if stamp.format == Format::Common && before.ends_with(b"[") {
        return Some(Position::Usual);
    }
    // Seconds since the epoch are recognised only together with their name.
    if stamp.is_epoch() {
        return Some(Position::Possible);
    }

    let is_before_message = !SENTENCE.is_match(before) && has_text(&line[stamp.end..]);
    is_before_message.then_some(Position::Possible)
}

/// A quick test for the commonest cases in which [`of`] gives [`Position::Usual`], by the text `before` a timestamp.
pub(super) fn is_plainly_usual(before: &[u8], is_common_format: bool) -> bool {
    if matches!(before, b"" | b"[") {
        return true;
    }
    if is_common_format && before.ends_with(b" [") {
        return memchr(b'"', before).is_none();
    }
    if LINE_START.is_match(before) {
        return true;
    }
    let before = before.trim_suffix(b"\"");
    let name = before.rsplit(|byte| *byte == b' ').next();
    matches!(name, Some(b"ts=" | b"time=")) && memchr(b'"', before).is_none()
}

/// The position of a timestamp that [`of`] rejects, if it says when the event of the line happened.
pub(super) fn of_event(stamp: &Stamp, line: &[u8]) -> Option<Position> {
    let before = &line[..stamp.start];
    if RAILS.is_match(before) {
        return Some(Position::Usual);
    }
    (EVENT_NAME.is_match(before) && !ends_in_quoted_text(before)).then_some(Position::Possible)
}

/// Whether a quotation is open at the end of the text. A quote at the very end only encloses the timestamp.
fn ends_in_quoted_text(text: &[u8]) -> bool {
    let text = text.trim_suffix(b"\"");
    let parts = text.split(|byte| *byte == b'"').count();
    parts.is_multiple_of(2)
}

/// Whether the rest of a line has more than spaces and closing punctuation.
fn has_text(rest: &[u8]) -> bool {
    rest.iter()
        .any(|byte| !byte.is_ascii_whitespace() && !br#")]}>"'.,;"#.contains(byte))
}

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap_or_else(|_| unreachable!("a constant"))
}
