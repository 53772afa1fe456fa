//! `time-format`: how the user says that the first line of each record begins.

use regex::bytes::Regex;
use tailing::timeline::FormatId;

use super::stamp::{self, Stamp};

/// The pattern of each directive, with the groups that [`stamp::read`] knows.
const DIRECTIVES: [(&str, &str); 16] = [
    ("Y", r"(?P<iso_year>\d{4})"),
    ("y", r"(?P<year_of_century>\d\d)"),
    ("m", r"(?P<iso_month>\d\d?)"),
    ("bB", "(?P<iso_month>[A-Za-z]{3})[A-Za-z]*"),
    ("de", r" ?(?P<iso_day>\d\d?)"),
    ("aA", "[A-Za-z]+"),
    ("HI", r" ?(?P<hour>\d\d?)"),
    ("p", "(?P<half>[AaPp][Mm])"),
    ("M", r"(?P<minute>\d\d)"),
    ("S", r"(?P<second>\d\d)"),
    ("fL", r"(?P<fraction>\d{1,9})\d*"),
    ("z", r"(?:(?P<offset>[+-]\d\d(?::?\d\d)?)|(?P<zone>Z))"),
    ("Z", "(?P<zone>[A-Z]+)"),
    ("s", r"(?P<epoch>\d{10,19})"),
    ("%", "%"),
    ("*", r"\*"),
];

#[derive(Clone, Debug)]
pub(crate) struct LineFormat {
    pattern: Regex,
    pub(super) id: FormatId,
    /// Whether only seconds follow the minute, so that lines which are equal up to there have the same minute.
    pub(super) ends_with_seconds: bool,
}

/// The texts continue the word "expected".
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidFormat {
    #[error("one of %Y %y %m %b %d %a %H %I %p %M %S %f %z %Z %s %F %T in place of %{0}")]
    Unknown(char),
    #[error("a month, a day, an hour and a minute, or %s, as in \"%Y-%m-%d %H:%M:%S\"")]
    Incomplete,
    #[error("%p together with %I")]
    LacksHalf,
    #[error("each field of the time only once")]
    Repeated,
}

impl LineFormat {
    pub(crate) fn new(text: &str) -> Result<Self, InvalidFormat> {
        let mut directives = String::new();
        let pattern = translate(text, &mut directives)?;
        let has = |letters: &str| directives.contains(|letter| letters.contains(letter));
        if !has("s") && !["mbB", "de", "HI", "M"].into_iter().all(has) {
            return Err(InvalidFormat::Incomplete);
        }
        if has("I") && !has("p") {
            return Err(InvalidFormat::LacksHalf);
        }

        let mut checksum = flate2::Crc::new();
        checksum.update(text.as_bytes());
        // A file may begin with a byte order mark, and a line with a colour.
        let pattern = format!(r"(?-u)\A(?:\xef\xbb\xbf)?(?:\x1b\[[\d;]*m)*{pattern}");
        Ok(Self {
            pattern: Regex::new(&pattern).map_err(|_| InvalidFormat::Repeated)?,
            id: FormatId(checksum.sum()),
            ends_with_seconds: directives.trim_end_matches(['S', 'f', 'L']).ends_with('M'),
        })
    }

    /// The timestamp of a line that begins a record.
    pub(super) fn stamp(&self, line: &[u8]) -> Option<Stamp> {
        stamp::read(line, &self.pattern.captures(line)?)
    }
}

impl PartialEq for LineFormat {
    fn eq(&self, other: &Self) -> bool {
        self.pattern.as_str() == other.pattern.as_str()
    }
}

/// Returns the regular expression for a format, and adds the letters of its directives to `directives`.
fn translate(text: &str, directives: &mut String) -> Result<String, InvalidFormat> {
    let mut pattern = String::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        pattern += &match character {
            '*' => ".*?".to_owned(),
            ' ' if characters.peek() == Some(&' ') => continue,
            ' ' => r"[ \t]+".to_owned(),
            '%' => match characters.next().unwrap_or(' ') {
                'F' => translate("%Y-%m-%d", directives)?,
                'T' => translate("%H:%M:%S", directives)?,
                letter => {
                    directives.push(letter);
                    let known = DIRECTIVES
                        .iter()
                        .find(|(letters, _)| letters.contains(letter));
                    known.ok_or(InvalidFormat::Unknown(letter))?.1.to_owned()
                }
            },
            literal => format!("(?u:{})", regex::escape(&literal.to_string())),
        };
    }
    Ok(pattern)
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::LineFormat;
    use crate::times::{Description, LineTimes, TimeFormat};

    #[test]
    fn every_directive_is_read() {
        for (format, line, expected) in [
            (
                "[%a %e-%b-%y %I.%M %p]",
                "\u{feff}[Sat  3-JAN-26 7.05 PM] x",
                "19:05:00",
            ),
            (
                "*|%F %T.%f%z|",
                "a|b|2026-01-03 12:00:01.25+02:00|x",
                "10:00:01.25",
            ),
            (
                "%Y年%m月%d日 %T %Z",
                "2026年1月3日\t12:00:00 CET",
                "11:00:00",
            ),
            ("%*%% %s.%f", "*% 1767398400.5", "00:00:00.5"),
        ] {
            let description = Description {
                zone: None,
                format: Some(LineFormat::new(format).unwrap()),
            };
            let mut times = LineTimes::described(TimeFormat::Auto, &TimeZone::UTC, &description);
            assert_eq!(
                times.of(line.as_bytes()).unwrap().to_string(),
                format!("2026-01-03T{expected}Z")
            );
        }
    }

    #[test]
    fn formats_that_cannot_name_a_time_are_refused() {
        for format in [
            "",
            "yyyy-MM-dd HH:mm:ss",
            "%T",
            "%F %I:%M",
            "%F %T %Q",
            "%F %T %",
            "%F %T %Y",
        ] {
            assert!(LineFormat::new(format).is_err(), "{format}");
        }
    }
}
