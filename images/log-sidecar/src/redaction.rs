//! Replaces secrets in log lines before they are uploaded.
//!
//! Rules search the text that the application wrote, in any of these forms: a plain line, a JSON string
//! (`json`), the query of a URL or UTF-16 (`encoding`), or several lines of the log file into which the
//! container runtime has split it (`split`). Secrets are recognised by their format (`presets`) or by the name
//! of their field (`names`, `fields`), and may span several lines (`blocks`). Only the secrets are replaced;
//! all other bytes stay as they are, so JSON stays valid.
//!
//! Rules search whole lines. A line that is longer than a piece is cut at an offset that splits no match. Equal
//! content gives equal results. No digest of the secrets is kept, because an attacker could guess them from it.
//! After a change of the rules, `compare` therefore decides whether a file matches the saved content.

mod blocks;
mod compare;
mod encoding;
mod fields;
mod json;
mod names;
mod presets;
mod split;
mod suspects;

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use memchr::{memchr_iter, memrchr};
use regex::bytes::Regex;

use crate::digest::Digest;
use blocks::Block;
use encoding::Encoding;
use presets::{ADDRESS, CARD, EMAIL, PRESETS, Parts, TOKEN};
use suspects::{Suspects, Suspicion};

pub use blocks::BLOCK_BYTES_MAX as CONTEXT_BYTES;
pub use compare::Comparison;

/// Longest match that is never split when a long line is cut into pieces.
pub const MATCH_BYTES_MAX: usize = 64 * 1024;
/// Version of the redaction logic. Raise it whenever the same configuration gives a different result. The
/// version is part of the fingerprint of an object, which says whether its digests can be compared with those
/// of a file.
const VERSION: u32 = 4;
/// How many levels of nested encodings are decoded, such as JSON within a JSON string.
const DEPTH_MAX: u32 = 6;
/// Marks the beginning of a file in UTF-8 or, when decoded, in UTF-16.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The configured rules that replace secrets in log lines.
#[derive(Debug, Default)]
pub struct Redaction {
    rules: Vec<Rule>,
}

/// One kind of secret.
#[derive(Debug)]
struct Rule {
    name: String,
    pattern: Regex,
    parts: Parts,
    is_preset: bool,
    replaced: AtomicU64,
}

/// The replacement of one byte range of a text.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Edit {
    /// Offset of the text that identified the secret, such as the name of its field.
    found_at: usize,
    start: usize,
    end: usize,
    text: Vec<u8>,
    /// Index of the rule in [`Redaction::rules`].
    rule: usize,
}

/// Facts about earlier lines of a log file that the next ones need, such as a value that is still open.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// For each source, the multi-line secret that continues in its next line.
    blocks: [Option<Block>; split::Source::COUNT],
    /// The byte order if the file is in UTF-16, otherwise `None`.
    encoding: Option<Encoding>,
}

// === impl Redaction ===

impl Redaction {
    /// Adds the preset called `name`, or a custom `pattern` whose matches are replaced by `[name]`.
    ///
    /// # Errors
    /// The preset is unknown, or the pattern is invalid or matches empty text. The error says what was
    /// expected.
    pub fn add(&mut self, name: &str, pattern: Option<&str>) -> Result<(), String> {
        let preset = PRESETS.iter().find(|(preset, ..)| *preset == name);
        let (text, parts) = match (pattern, preset) {
            (Some(pattern), _) => (pattern, presets::whole as Parts),
            (None, Some((_, pattern, parts))) => (*pattern, *parts),
            (None, None) => {
                let names = PRESETS.map(|(name, ..)| name).join(", ");
                return Err(format!(
                    "one of {names}, or a rule of your own: {{name: NAME, pattern: REGEX}}"
                ));
            }
        };
        let regex = Regex::new(text).map_err(|error| format!("a regular expression: {error}"))?;
        if regex.is_match(b"") {
            return Err("a pattern that does not match empty text".to_owned());
        }

        self.rules.push(Rule {
            name: name.to_owned(),
            pattern: regex,
            parts,
            is_preset: pattern.is_none(),
            replaced: AtomicU64::new(0),
        });
        Ok(())
    }

    /// Whether no rules are configured.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.rules.is_empty()
    }

    /// A hash of the rules and the version of their logic; `None` if there are no rules.
    #[must_use]
    pub fn fingerprint(&self) -> Option<String> {
        let rule = |rule: &Rule| format!("{}\0{}\0", rule.name, rule.pattern);
        let rules: String = self.rules.iter().map(rule).collect();
        let text = format!("{VERSION}\0{rules}");
        (!self.is_none()).then(|| format!("{:016x}", Digest::of(text.as_bytes()).short()))
    }

    /// Returns whole lines with their secrets replaced. The result does not depend on how lines are grouped
    /// into calls, because `context` carries the state of earlier lines. Only the parts of a line that the
    /// container runtime has split must be passed together.
    pub fn apply<'t>(&self, text: &'t [u8], context: &mut Context) -> Cow<'t, [u8]> {
        if self.is_none() {
            return Cow::Borrowed(text);
        }
        let edits = merged(self.edits(text, context));
        if edits.is_empty() {
            return Cow::Borrowed(text);
        }

        let mut redacted = Vec::with_capacity(text.len());
        let mut copied_end = 0;
        for edit in edits {
            redacted.extend_from_slice(&text[copied_end..edit.start]);
            redacted.extend_from_slice(&edit.text);
            copied_end = edit.end;
            if let Some(rule) = self.rules.get(edit.rule) {
                rule.replaced.fetch_add(1, Ordering::Relaxed);
            }
        }
        redacted.extend_from_slice(&text[copied_end..]);
        Cow::Owned(redacted)
    }

    /// Returns the context for the lines that follow `text`. The last [`CONTEXT_BYTES`] before them are enough.
    #[must_use]
    pub fn context_after(&self, text: &[u8]) -> Context {
        let mut context = Context::default();
        self.edits(text, &mut context);
        context
    }

    /// Returns the last line end at which no split line is incomplete; `None` if `text` has no such line end.
    #[must_use]
    pub fn whole_lines(&self, text: &[u8], context: &Context) -> Option<usize> {
        if self.is_none() {
            return memrchr(b'\n', text).map(|at| at + 1);
        }
        split::Lines::of(text, context.encoding).whole_end
    }

    /// Returns the offset at which to cut `part`, an incomplete long line, so that no secret is split. If the
    /// container runtime has split the line, the offset is the end of one of the runtime's lines.
    #[must_use]
    pub fn cut(&self, part: &[u8], context: &Context) -> usize {
        if self.is_none() {
            return part.len();
        }
        let edits = self.edits(part, &mut context.clone());
        let split_secret_start = |cut: usize| {
            edits
                .iter()
                .filter(|edit| edit.found_at < cut && cut < edit.end)
                .map(|edit| edit.found_at)
                .min()
        };
        let margin = part.len().saturating_sub(MATCH_BYTES_MAX);
        let mut cut = margin.max(part.len() / 2);
        if memrchr(b'\n', part).is_some() {
            let ends: Vec<usize> = memchr_iter(b'\n', part).map(|at| at + 1).collect();
            let earlier_end = ends
                .iter()
                .rev()
                .find(|end| **end <= cut && split_secret_start(**end).is_none());
            let later_end = ends
                .iter()
                .find(|end| **end > cut && split_secret_start(**end).is_none());
            return earlier_end
                .or(later_end)
                .or(ends.last())
                .copied()
                .unwrap_or(cut);
        }

        loop {
            // A backslash must stay with the character that it escapes.
            while cut > 1 && part[cut - 1] == b'\\' {
                cut -= 1;
            }
            match split_secret_start(cut) {
                None => return cut,
                // The secret begins at offset 0, so the only safe cut is after its end.
                Some(0) => {
                    let ends = edits.iter().filter(|edit| edit.found_at == 0);
                    return ends.map(|edit| edit.end).max().unwrap_or(cut);
                }
                Some(found_at) => cut = found_at,
            }
        }
    }

    /// How often each rule has matched.
    pub fn counts(&self) -> impl Iterator<Item = (&str, u64)> {
        self.rules
            .iter()
            .map(|rule| (rule.name.as_str(), rule.replaced.load(Ordering::Relaxed)))
    }

    /// Returns the replacements for some lines of a log file.
    fn edits(&self, text: &[u8], context: &mut Context) -> Vec<Edit> {
        let mut edits = Vec::new();
        let suspects = self.suspects(text);
        let lines = split::Lines::of(text, context.encoding);
        context.encoding = lines.encoding;
        for line in lines.all {
            let block = &mut context.blocks[line.source as usize];
            let suspicion = match line.searchable() {
                Some(line) => suspects.of(&line),
                None => Suspicion::ALL,
            };
            if block.is_none() && suspicion.is_none() && !self.has_own_rules() {
                continue;
            }

            edits.extend(line.edits(text, |application_text, edits| {
                self.find_in_lines(application_text, suspicion, 0, block, edits);
            }));
            for part in line.wrapped() {
                self.find_around(text, part, suspicion, &mut edits);
            }
        }
        edits
    }

    /// Adds the replacements outside the application's own text, for example in the labels of a container.
    fn find_around(
        &self,
        file: &[u8],
        part: &split::Part,
        suspicion: Suspicion,
        edits: &mut Vec<Edit>,
    ) {
        let line = &file[part.line.clone()];
        let mut found = Vec::new();
        let mut found_at = part.line.start;
        if !part.is_in_json() {
            // Custom patterns may match the tags that the container runtime puts before a line.
            for (rule_index, rule) in self.own_rules() {
                rule.find(rule_index, line, &mut found);
            }
        } else if json::is_json(line) {
            let text_start = part.text.start - part.line.start;
            json::find(line, Some(text_start), self, suspicion, 0, &mut found);
        } else {
            // The end of the document is missing, or damaged.
            found_at = part.text.end;
            self.find_in_line(&file[found_at..part.line.end], suspicion, 0, &mut found);
        }
        edits.extend(found.into_iter().map(|edit| edit.moved(found_at)));
    }

    /// Scans some lines quickly for possible matches of the presets. Custom patterns are not searched here.
    fn suspects(&self, text: &[u8]) -> Suspects {
        let mut suspects = Suspects::default();
        for rule in self.rules.iter().filter(|rule| rule.is_preset) {
            match rule.name.as_str() {
                TOKEN => suspects.add_tokens(text),
                EMAIL => suspects.add_emails(text),
                ADDRESS => suspects.add_addresses(text),
                CARD => suspects.add_cards(text),
                _ => {}
            }
        }
        suspects
    }

    /// Returns the replacements for a text that an application wrote.
    fn edits_of_text(&self, text: &[u8], suspicion: Suspicion, depth: u32) -> Vec<Edit> {
        let mut edits = Vec::new();
        self.find_in_lines(text, suspicion, depth, &mut None, &mut edits);
        edits
    }

    /// Adds the replacements for some lines. On entry, `block` is the multi-line secret that continues from the
    /// previous line. On return, `block` is the one that continues in the next line.
    fn find_in_lines(
        &self,
        text: &[u8],
        suspicion: Suspicion,
        depth: u32,
        block: &mut Option<Block>,
        edits: &mut Vec<Edit>,
    ) {
        let mut start = 0;
        for end in memchr_iter(b'\n', text).chain([text.len()]) {
            if start == text.len() {
                break;
            }
            let mut found = Vec::new();
            let line = &text[start..end];
            let mut rest_start =
                line.len() - line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line).len();
            if let Some(open_block) = block {
                let block_end = open_block.next(line, &mut found);
                self.mark_as_token(&mut found);
                if block_end.is_some() {
                    *block = None;
                }
                rest_start = rest_start.max(block_end.unwrap_or(line.len()));
            }
            if rest_start < line.len() {
                let mut found_in_rest = Vec::new();
                *block =
                    self.find_in_line(&line[rest_start..], suspicion, depth, &mut found_in_rest);
                found.extend(found_in_rest.into_iter().map(|edit| edit.moved(rest_start)));
            }
            edits.extend(found.into_iter().map(|edit| edit.moved(start)));
            start = end + 1;
        }
    }

    /// Adds the replacements for one line. Returns the multi-line secret that continues in the next line, if
    /// any.
    fn find_in_line(
        &self,
        line: &[u8],
        suspicion: Suspicion,
        depth: u32,
        edits: &mut Vec<Edit>,
    ) -> Option<Block> {
        let suspicion = suspicion.of_part(line);
        if suspicion.is_none() && !self.has_own_rules() {
            return None;
        }
        if depth < DEPTH_MAX && json::is_json(line) {
            json::find(line, None, self, suspicion, depth, edits);
            return None;
        }

        for (rule_index, rule) in self.rules.iter().enumerate() {
            if rule.may_match(suspicion) {
                rule.find(rule_index, line, edits);
            }
        }
        json::quote_numbers(line, edits);
        let mut block = None;
        if self.has_token() && suspicion.token {
            let mut found = Vec::new();
            let value_at = fields::find(line, &mut found);
            block = Block::begun_by(line, value_at, &mut found);
            self.mark_as_token(&mut found);
            edits.append(&mut found);
        }

        // IP addresses look the same in these encodings, so they need no decoding.
        let may_be_encoded = suspicion.token || suspicion.email || suspicion.card;
        if depth < DEPTH_MAX && may_be_encoded {
            for encoding in Encoding::within(line) {
                let decoded = encoding.decode(line);
                let mut found = Vec::new();
                self.find_in_line(&decoded.text, suspicion, depth + 1, &mut found);
                edits.extend(found.into_iter().map(|edit| decoded.encoded(edit)));
            }
        }
        block
    }

    /// Adds the matches of the presets in a JSON number.
    fn presets(&self, number: &[u8], suspicion: Suspicion, edits: &mut Vec<Edit>) {
        let presets = self
            .rules
            .iter()
            .enumerate()
            .filter(|(_, rule)| rule.is_preset && rule.may_match(suspicion));
        presets.for_each(|(rule_index, rule)| rule.find(rule_index, number, edits));
    }

    /// The custom rules, each with its index among all rules.
    fn own_rules(&self) -> impl Iterator<Item = (usize, &Rule)> {
        self.rules
            .iter()
            .enumerate()
            .filter(|(_, rule)| !rule.is_preset)
    }

    fn has_own_rules(&self) -> bool {
        self.own_rules().next().is_some()
    }

    /// Whether the preset `token` is configured, which replaces values by the names of their fields.
    fn has_token(&self) -> bool {
        self.rules.iter().any(Rule::is_token)
    }

    fn token_rule(&self) -> usize {
        self.rules
            .iter()
            .position(Rule::is_token)
            .unwrap_or_default()
    }

    fn mark_as_token(&self, edits: &mut [Edit]) {
        let rule = self.token_rule();
        edits.iter_mut().for_each(|edit| edit.rule = rule);
    }
}

// === impl Rule ===

impl Rule {
    fn is_token(&self) -> bool {
        self.is_preset && self.name == TOKEN
    }

    /// Whether this rule can match a line, given the result of the quick scan.
    fn may_match(&self, suspicion: Suspicion) -> bool {
        match self.name.as_str() {
            _ if !self.is_preset => true,
            TOKEN => suspicion.token,
            EMAIL => suspicion.email,
            ADDRESS => suspicion.address,
            _ => suspicion.card,
        }
    }

    /// Adds a replacement for each match in `text`. `rule_index` is the index of this rule among all rules.
    fn find(&self, rule_index: usize, text: &[u8], edits: &mut Vec<Edit>) {
        let mut parts = Vec::new();
        for found in self.pattern.find_iter(text) {
            (self.parts)(text, found.range(), &mut parts);
        }
        edits.extend(parts.into_iter().map(|part| Edit {
            found_at: part.start,
            start: part.start,
            end: part.end,
            text: format!("[{}]", self.name).into_bytes(),
            rule: rule_index,
        }));
    }
}

// === impl Edit ===

impl Edit {
    /// Returns this edit with `by` added to all its offsets.
    fn moved(self, by: usize) -> Self {
        Self {
            found_at: self.found_at + by,
            start: self.start + by,
            end: self.end + by,
            ..self
        }
    }
}

/// Sorts edits by offset and merges those that overlap. A merged edit keeps the replacement text of the first.
fn merged(mut edits: Vec<Edit>) -> Vec<Edit> {
    edits.sort_by_key(|edit| (edit.start, edit.end));
    let mut merged = Vec::<Edit>::with_capacity(edits.len());
    for edit in edits {
        match merged.last_mut().filter(|last| edit.start < last.end) {
            Some(last) => {
                last.end = last.end.max(edit.end);
                last.found_at = last.found_at.min(edit.found_at);
            }
            None => merged.push(edit),
        }
    }
    merged
}

#[cfg(test)]
mod tests;
