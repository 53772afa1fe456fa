//! Reads a page in steps, between which the caller can do other work or give up.

use std::sync::Arc;

use metrics_text::SyntaxError;

use super::Source;
use super::parse::{Options, Parser};

/// So many lines take less than a millisecond.
const STEP_LINES: usize = 2048;

/// Why a page cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPage {
    /// The line with this number is invalid.
    #[error("line {0} is not in Prometheus' text format: {1}")]
    Line(usize, SyntaxError),
    /// An OpenMetrics page lacks its end marker.
    #[error("the page is cut short: it does not end with `# EOF`")]
    CutShort,
}

/// A page that is being read.
pub struct Reader<'a> {
    text: &'a str,
    options: Options<'a>,
    parser: Parser<'a>,
    /// The first pass over a page with quoted names. Without quotes, different names can become equal, so a second pass
    /// sorts the page into families again.
    with_quotes: Option<Parser<'a>>,
    rest: &'a str,
    lines: usize,
}

impl<'a> Reader<'a> {
    /// Reads nothing yet.
    ///
    /// # Errors
    /// An OpenMetrics page is truncated.
    pub fn new(text: &'a str, options: Options<'a>) -> Result<Self, InvalidPage> {
        let text = text.trim_start_matches('\u{feff}');
        if options.is_open_metrics && text.trim_end().lines().next_back() != Some("# EOF") {
            return Err(InvalidPage::CutShort);
        }
        Ok(Self {
            text,
            options,
            parser: Parser::new(options, true),
            with_quotes: None,
            rest: text,
            lines: 0,
        })
    }

    /// Reads some lines. Returns false if none was left.
    ///
    /// # Errors
    /// A line is invalid.
    pub fn step(&mut self) -> Result<bool, InvalidPage> {
        if self.rest.is_empty() {
            if self.with_quotes.is_some() || !self.parser.has_met_quotes() {
                return Ok(false);
            }
            let plain = Parser::new(self.options, false);
            self.with_quotes = Some(std::mem::replace(&mut self.parser, plain));
            self.rest = self.text;
        }

        let text = self.rest;
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', text.as_bytes())
            .chain([text.len()])
            .take(STEP_LINES)
        {
            self.lines += 1;
            self.parser
                .line(&text[start..end])
                .map_err(|error| InvalidPage::Line(self.lines, error))?;
            start = end + 1;
        }
        self.rest = text.get(start..).unwrap_or_default();
        Ok(true)
    }

    /// Estimates the memory that the lines so far need, to be stored and to be written once.
    pub fn memory_bytes(&self) -> usize {
        match &self.with_quotes {
            Some(first) => {
                first.stored_bytes() + first.writing_bytes() + self.parser.stored_bytes()
            }
            None => self.parser.stored_bytes() + self.parser.writing_bytes(),
        }
    }

    /// The part of [`Self::memory_bytes`] for writing.
    pub fn writing_bytes(&self) -> usize {
        self.with_quotes
            .as_ref()
            .unwrap_or(&self.parser)
            .writing_bytes()
    }

    /// Returns the page, after the last step.
    pub fn finish(self) -> Source {
        let source = self.parser.finish();
        match self.with_quotes {
            Some(first) => Source {
                with_plain_names: Some(Arc::new(source)),
                ..first.finish()
            },
            None => source,
        }
    }
}

impl Source {
    /// Reads a whole page.
    ///
    /// # Errors
    /// A line is invalid, or an OpenMetrics page is truncated.
    pub fn parse(text: &str, options: Options<'_>) -> Result<Self, InvalidPage> {
        let mut reader = Reader::new(text, options)?;
        while reader.step()? {}
        Ok(reader.finish())
    }
}
