//! Removes the codes for colours and links that programs write for terminals, so that the rules see the text as a
//! reader does. The codes around a secret stay in the saved line.

use std::sync::LazyLock;

use regex::bytes::Regex;

use crate::Edit;

static CODE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = concat!(
        // A control sequence of ECMA-48, or the choice of the usual characters that `tput sgr0` makes.
        r"(?-u)\x1b(?:\[[0-9;:?]*[A-Za-z]|\(B)",
        // The usual ones, with ESC as JSON, nginx, shells, Rust, rsyslog and `cat -v` write it.
        r"|(?:\\+(?:x1[bB]|u001[bB]|u\{1b\}|033|[eE])|#033|\^\[)(?:\[[0-9;:?]+[A-Za-z]|\[[mA-K]|\(B)",
        // The beginning or the end of a link.
        r"|\x1b\]8;[^\x07\x1b]*(?:\x07|\x1b\\)",
    );
    Regex::new(pattern).expect("a constant pattern, which the tests use")
});

/// A line without its codes.
pub(crate) struct Visible {
    pub(crate) text: Vec<u8>,
    /// The offset in the line of each byte of `text`.
    places: Vec<usize>,
}

impl Visible {
    /// Removes the codes from a line. `None` if the line has none.
    pub(crate) fn of(line: &[u8]) -> Option<Self> {
        let mut codes = CODE.find_iter(line).map(|code| code.range()).peekable();
        codes.peek()?;

        let mut text = Vec::with_capacity(line.len());
        let mut places = Vec::with_capacity(line.len());
        let mut start = 0;
        for code in codes.chain(std::iter::once(line.len()..line.len())) {
            text.extend_from_slice(&line[start..code.start]);
            places.extend(start..code.start);
            start = code.end;
        }
        Some(Self { text, places })
    }

    /// Translates a replacement in the visible text to a replacement in the line.
    pub(crate) fn in_line(&self, edit: Edit) -> Option<Edit> {
        let places = self.places.get(edit.start..edit.end)?;
        Some(Edit {
            found_at: *self.places.get(edit.found_at)?,
            start: *places.first()?,
            end: places.last()? + 1,
            ..edit
        })
    }

    /// Shortens a replacement in the line so that it neither begins nor ends within a code. A replacement within a
    /// single code, such as a password in the address of a link, stays as it is.
    pub(crate) fn without_outer_codes(&self, edit: Edit) -> Edit {
        let first = self.places.partition_point(|place| *place < edit.start);
        let end = self.places.partition_point(|place| *place < edit.end);
        if first == end {
            return edit;
        }
        Edit {
            start: self.places[first],
            end: self.places[end - 1] + 1,
            ..edit
        }
    }
}
