//! Reads the lines that container runtimes write: those of CRI (containerd, CRI-O, Podman) and of Docker's
//! driver `json-file`.
//!
//! Runtimes split a line that is longer than 16 KiB. Each part is a line of its own in the log, and
//! [`Entry::is_complete`] marks the last one.

use std::borrow::Cow;
use std::sync::LazyLock;

use clap::ValueEnum;
use jiff::Timestamp;
use memchr::memmem::Finder;
use memchr::memrchr;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// Where a container wrote a line to.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, PartialEq, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Output {
    /// Standard output
    Stdout,
    /// Standard error
    Stderr,
}

/// A line of a container, or a part of it.
#[derive(Debug, Eq, PartialEq)]
pub(crate) struct Entry<'l> {
    pub(crate) output: Output,
    /// The text that the container wrote, without a line break.
    pub(crate) text: Cow<'l, [u8]>,
    /// Whether the line ends here. Otherwise its next part is in a later entry of the same output.
    pub(crate) is_complete: bool,
}

/// An entry of `json-file`. Its text ends with a line break unless the line was split.
#[derive(Deserialize)]
struct DockerEntry<'l> {
    #[serde(borrow)]
    log: Cow<'l, str>,
    stream: Output,
    #[serde(borrow, rename = "time")]
    _time: Cow<'l, str>,
}

/// An entry of `json-file` whose text is skipped, so the text need not be valid UTF-8.
#[derive(Deserialize)]
struct DockerTime<'l> {
    #[serde(rename = "log")]
    _log: IgnoredAny,
    #[serde(rename = "stream")]
    _stream: Output,
    time: &'l str,
}

/// The time that a container runtime has added to a line; `None` if no runtime wrote the line.
pub(crate) fn time(line: &[u8]) -> Option<Timestamp> {
    if line.starts_with(b"{") {
        let entry: DockerTime<'_> = serde_json::from_slice(line).ok()?;
        return entry.time.parse().ok();
    }

    Entry::parse_cri(line)?;
    let first_field = line.split(|byte| *byte == b' ').next()?;
    std::str::from_utf8(first_field).ok()?.parse().ok()
}

/// The offset from which to search for a line's time: that of the last member in an entry of `json-file`, or else 0.
pub(crate) fn time_offset(line: &[u8]) -> usize {
    if !line.starts_with(br#"{"log":""#) {
        return 0;
    }
    memrchr(b',', line)
        .filter(|comma| line[*comma..].starts_with(br#","time":""#))
        .unwrap_or_default()
}

/// Whether a line is an entry of `json-file` that lacks its end, as after a crash. The time is in that end.
pub(crate) fn is_cut_off(line: &[u8]) -> bool {
    line.starts_with(br#"{"log":""#) && serde_json::from_slice::<IgnoredAny>(line).is_err()
}

// === impl Entry ===

impl<'l> Entry<'l> {
    /// Reads a line of a log; `None` if no container runtime wrote it.
    pub(crate) fn parse(line: &'l [u8]) -> Option<Self> {
        if line.starts_with(b"{") {
            return Self::parse_docker(line);
        }
        Self::parse_cri(line)
    }

    /// Reads `2026-12-22T07:00:00.123456789Z stdout F text`.
    fn parse_cri(line: &'l [u8]) -> Option<Self> {
        let line = line.trim_suffix(b"\n");
        let mut fields = line.splitn(4, |byte| *byte == b' ');
        let time = fields.next()?;
        let has_time = time.first().is_some_and(u8::is_ascii_digit) && time.get(10) == Some(&b'T');
        if !has_time {
            return None;
        }

        let output = match fields.next()? {
            b"stdout" => Output::Stdout,
            b"stderr" => Output::Stderr,
            _ => return None,
        };
        // Runtimes may add more tags after the first one.
        let is_complete = match fields.next()?.split(|byte| *byte == b':').next()? {
            b"F" => true,
            b"P" => false,
            _ => return None,
        };
        Some(Self {
            output,
            text: fields.next().unwrap_or_default().into(),
            is_complete,
        })
    }

    /// Reads `{"log":"text\n","stream":"stdout","time":"2026-12-22T07:00:00.123456789Z"}`.
    fn parse_docker(line: &'l [u8]) -> Option<Self> {
        // Most JSON lines are an application's own, and searching them is cheaper than parsing them.
        static STREAM: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(br#""stream""#));
        STREAM.find(line)?;

        let entry: DockerEntry<'_> = serde_json::from_slice(line).ok()?;
        let is_complete = entry.log.ends_with('\n');
        let text = match entry.log {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(mut text) => {
                text.truncate(text.len() - usize::from(is_complete));
                Cow::Owned(text.into_bytes())
            }
        };
        Some(Self {
            output: entry.stream,
            text,
            is_complete,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Entry, Output};

    #[test]
    fn entries_of_container_runtimes_are_read() {
        let cases: [(&[u8], Output, &[u8], bool); 7] = [
            (b"2026-12-22T07:00:00.123456789Z stdout F hello world\n", Output::Stdout, b"hello world", true),
            (b"2026-12-22T07:00:00.1+01:00 stderr P first half\n", Output::Stderr, b"first half", false),
            (b"2026-12-22T07:00:00Z stdout F:more \xff\n", Output::Stdout, b"\xff", true),
            (b"2026-12-22T07:00:00Z stdout F \n", Output::Stdout, b"", true),
            (b"2026-12-22T07:00:00Z stdout F\n", Output::Stdout, b"", true),
            (br#"{"log":"a \"b\"\n","stream":"stderr","time":"2026-12-22T07:00:00Z"}"#, Output::Stderr, b"a \"b\"", true),
            (br#"{"log":"half","stream":"stdout","attrs":{"a":"b"},"time":"2026-12-22T07:00:00Z"}"#, Output::Stdout, b"half", false),
        ];
        for (line, output, text, is_complete) in cases {
            let expected = Entry {
                output,
                text: text.into(),
                is_complete,
            };
            assert_eq!(
                Entry::parse(line),
                Some(expected),
                "{}",
                line.escape_ascii()
            );
        }
    }

    #[test]
    fn lines_of_applications_are_not_entries() {
        for line in [
            "2026-12-22T07:00:00Z INFO F hello",
            "2026-12-22 07:00:00 stdout F hello",
            "plain",
            "",
            r#"{"log":"hello","time":"2026-12-22T07:00:00Z"}"#,
            r#"{"msg":"hello","stream":"stdout","time":"2026-12-22T07:00:00Z"}"#,
        ] {
            assert_eq!(Entry::parse(line.as_bytes()), None, "{line}");
        }
    }
}
