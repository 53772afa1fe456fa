//! Finds the lines that applications wrote in a log file, which may have them in JSON, in parts, or in UTF-16.
//!
//! The container runtime splits a line at 16 KiB and writes the parts as lines of their own, each with a
//! time and the name of its stream. With CRI, the tags `P` (partial) and `F` (full) mark where the line
//! ends. In Docker's json-file, only the last part ends with `\n`. Lines of the two streams may come in
//! between.

use std::ops::Range;

use memchr::{memchr, memmem};

use crate::encoding::{Decoded, Encoding};
use crate::{Edit, json, merged};

/// Maximum number of other lines between two parts of a split line. After that, the line is treated as ended.
const LINES_BETWEEN_MAX: usize = 100;

/// The lines that applications wrote, found in some lines of a log file.
pub(crate) struct Lines {
    /// The application's lines, in the order in which they ended.
    pub(crate) all: Vec<Line>,
    /// The byte order if the last line that the application wrote directly to the file is in UTF-16.
    pub(crate) encoding: Option<Encoding>,
    /// The last line end in the text at which no split line is incomplete.
    pub(crate) whole_end: Option<usize>,
}

/// One line of an application: where its parts are in the file.
pub(crate) struct Line {
    /// The stream that the line belongs to. A container has two in one file: standard output and standard
    /// error. Only lines of the same source continue each other.
    pub(crate) source: Source,
    parts: Vec<Part>,
}

/// The part of an application's line that is in one line of the file.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// The byte range of the whole line of the file.
    pub(crate) line: Range<usize>,
    /// The byte range of the application's text within that line.
    pub(crate) text: Range<usize>,
    encoding: Option<Encoding>,
}

/// The stream through which a line reached the file.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Source {
    /// The application itself wrote the file.
    File,
    Stdout,
    Stderr,
}

impl Source {
    pub(crate) const COUNT: usize = 3;
}

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Cri,
    JsonFile,
}

/// A line of a log file that the container runtime wrote.
struct Entry {
    format: Format,
    source: Source,
    is_last: bool,
    text: Range<usize>,
}

/// A line whose last part has not come yet.
struct Open {
    format: Format,
    line: Line,
    lines_since: usize,
}

/// Where the text of an application begins in a line that a container runtime wrote.
pub(crate) fn text_start(line: &[u8]) -> Option<usize> {
    Entry::of(line).map(|entry| entry.text.start)
}

// === impl Lines ===

impl Lines {
    /// Finds the application's lines in `text`. `encoding` is the encoding of the preceding lines.
    pub(crate) fn of(text: &[u8], encoding: Option<Encoding>) -> Self {
        let mut lines = Self {
            all: Vec::new(),
            encoding,
            whole_end: None,
        };
        let mut open_lines = Vec::<Open>::new();
        let mut start = 0;
        while start < text.len() {
            let line_end = memchr(b'\n', &text[start..]).map(|length| start + length);
            let end = line_end.unwrap_or(text.len());
            lines.add(&text[start..end], start, text.get(end + 1), &mut open_lines);
            for abandoned_line in
                open_lines.extract_if(.., |open_line| open_line.lines_since > LINES_BETWEEN_MAX)
            {
                lines.all.push(abandoned_line.line);
            }

            start = end + 1;
            // Skip the second byte of a UTF-16 line end.
            if lines.encoding == Some(Encoding::Utf16Little) && text.get(start) == Some(&0) {
                start += 1;
            }
            if line_end.is_some() && open_lines.is_empty() {
                lines.whole_end = Some(start);
            }
        }
        lines
            .all
            .extend(open_lines.into_iter().map(|open| open.line));
        lines
    }

    /// Adds a line of the file. `next` is the byte after its end.
    fn add(&mut self, line: &[u8], start: usize, next: Option<&u8>, open_lines: &mut Vec<Open>) {
        let whole = start..start + line.len();
        open_lines
            .iter_mut()
            .for_each(|open_line| open_line.lines_since += 1);
        let Some(entry) = Entry::of(line) else {
            // A UTF-16 line without a space or a digit may have no zero byte. Such a line is recognised by the
            // encoding of the previous line and by the second byte of its line end.
            let has_wide_end = match self.encoding {
                Some(Encoding::Utf16Little) => next.is_none_or(|next| *next == 0),
                _ => line.ends_with(&[0]),
            };
            let previous_encoding = self.encoding.filter(|_| has_wide_end);
            let encoding = Encoding::of_line(line).or(previous_encoding);
            self.encoding = encoding;
            self.all.push(Line {
                source: Source::File,
                parts: vec![Part {
                    line: whole.clone(),
                    text: whole,
                    encoding,
                }],
            });
            return;
        };

        let part = Part {
            line: whole,
            text: start + entry.text.start..start + entry.text.end,
            encoding: (entry.format == Format::JsonFile).then_some(Encoding::JsonString),
        };
        let is_same = |open: &Open| open.format == entry.format && open.line.source == entry.source;
        if let Some(index) = open_lines.iter().position(is_same) {
            open_lines[index].line.parts.push(part);
            open_lines[index].lines_since = 0;
            if entry.is_last {
                self.all.push(open_lines.remove(index).line);
            }
            return;
        }

        let line = Line {
            source: entry.source,
            parts: vec![part],
        };
        if entry.is_last {
            self.all.push(line);
        } else {
            open_lines.push(Open {
                format: entry.format,
                line,
                lines_since: 0,
            });
        }
    }
}

// === impl Line ===

impl Line {
    /// Returns the byte range of the line in the file, if the quick scan can search it without decoding or
    /// joining parts.
    pub(crate) fn searchable(&self) -> Option<Range<usize>> {
        match &self.parts[..] {
            [part] if matches!(part.encoding, None | Some(Encoding::JsonString)) => {
                Some(part.line.clone())
            }
            _ => None,
        }
    }

    /// The parts that a container runtime has wrapped in text of its own, such as a timestamp.
    pub(crate) fn wrapped(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.line != part.text)
    }

    /// Calls `find` with the application's joined and decoded text, and translates the replacements to offsets
    /// in the file.
    pub(crate) fn edits(&self, file: &[u8], find: impl FnOnce(&[u8], &mut Vec<Edit>)) -> Vec<Edit> {
        let mut found = Vec::new();
        if let [part] = &self.parts[..]
            && part.encoding.is_none()
        {
            find(&file[part.text.clone()], &mut found);
            return found
                .into_iter()
                .map(|edit| edit.moved(part.text.start))
                .collect();
        }

        let mut line = Vec::new();
        let mut parts = Vec::new();
        for part in &self.parts {
            let text = &file[part.text.clone()];
            let decoded = part.encoding.map(|encoding| encoding.decode(text));
            let start = line.len();
            line.extend_from_slice(decoded.as_ref().map_or(text, |decoded| &decoded.text));
            parts.push((part, start..line.len(), decoded));
        }
        find(&line, &mut found);

        let mut edits = Vec::new();
        for edit in merged(found) {
            // The part in which a secret is named may be an earlier one.
            let found_at = parts
                .iter()
                .find(|(_, range, _)| range.contains(&edit.found_at))
                .map_or(self.parts[0].line.start, |(part, range, decoded)| {
                    place(part, range, decoded.as_ref(), edit.found_at)
                });
            for (part, range, decoded) in &parts {
                edits.extend(edit_of_part(&edit, found_at, part, range, decoded.as_ref()));
            }
        }
        edits
    }
}

/// Translates an offset in the joined line to an offset in the file. An offset outside this part is clamped to
/// the nearer end of the part.
fn place(part: &Part, range: &Range<usize>, decoded: Option<&Decoded>, at: usize) -> usize {
    let at = at.clamp(range.start, range.end) - range.start;
    part.text.start + decoded.map_or(at, |decoded| decoded.place(at))
}

/// Translates a replacement in the joined line to a replacement in one part. `range` is the position of that
/// part in the joined line.
fn edit_of_part(
    edit: &Edit,
    found_at: usize,
    part: &Part,
    range: &Range<usize>,
    decoded: Option<&Decoded>,
) -> Option<Edit> {
    // The part in which a secret begins gets the replacement text. In later parts, the secret is only removed.
    let begins_here = range.contains(&edit.start);
    if !begins_here && (edit.end <= range.start || edit.start >= range.end) {
        return None;
    }

    let text = match part.encoding {
        _ if !begins_here => Vec::new(),
        Some(encoding) => encoding.encode(&edit.text),
        None => edit.text.clone(),
    };
    Some(Edit {
        found_at,
        start: place(part, range, decoded, edit.start),
        end: place(part, range, decoded, edit.end),
        text,
        rule: edit.rule,
    })
}

// === impl Part ===

impl Part {
    /// Whether the line is a JSON document that has the text as a string.
    pub(crate) fn is_in_json(&self) -> bool {
        self.encoding == Some(Encoding::JsonString)
    }
}

// === impl Entry ===

impl Entry {
    fn of(line: &[u8]) -> Option<Self> {
        Self::of_json_file(line).or_else(|| Self::of_cri(line))
    }

    /// `2026-01-31T12:00:00.123456789Z stdout F text`
    fn of_cri(line: &[u8]) -> Option<Self> {
        if !line.first()?.is_ascii_digit() || *line.get(10)? != b'T' {
            return None;
        }
        let mut words = line.splitn(4, |byte| *byte == b' ');
        let time = words.next()?;
        let stream = words.next()?;
        let tags = words.next()?;
        let text = words.next().unwrap_or_default();
        let is_time = time.len() >= 20;
        let source = match stream {
            b"stdout" => Source::Stdout,
            b"stderr" => Source::Stderr,
            _ => return None,
        };
        let is_last = match tags.split(|byte| *byte == b':').next()? {
            b"F" => true,
            b"P" => false,
            _ => return None,
        };
        is_time.then_some(Self {
            format: Format::Cri,
            source,
            is_last,
            text: line.len() - text.len()..line.len(),
        })
    }

    /// `{"log":"text\n","stream":"stdout","time":"2026-01-31T12:00:00.123456789Z"}`
    fn of_json_file(line: &[u8]) -> Option<Self> {
        let text = line.strip_prefix(br#"{"log":""#)?;
        let length = json::string_length(text)?;
        let (text, rest) = text.split_at(length);
        let source = if memmem::find(rest, br#""stream":"stderr""#).is_some() {
            Source::Stderr
        } else {
            memmem::find(rest, br#""stream":"stdout""#).map(|_| Source::Stdout)?
        };

        // The last part ends with the escape `\n`, which must not be confused with the end of `\\n`.
        let is_last = text.strip_suffix(b"n").is_some_and(|text| {
            let backslashes = text.iter().rev().take_while(|byte| **byte == b'\\');
            backslashes.count() % 2 == 1
        });
        let start = line.len() - rest.len() - length;
        Some(Self {
            format: Format::JsonFile,
            source,
            is_last,
            text: start..start + length,
        })
    }
}
