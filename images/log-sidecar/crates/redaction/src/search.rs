//! Searches the text that an application wrote, line by line.
//!
//! Each line is searched as it is, and again without colour codes and with its escapes undone. So the rules
//! know only plain text, and each further notation works for all of them.

use memchr::{memchr, memchr_iter};

use crate::blocks::Block;
use crate::colours::Visible;
use crate::edit::{Edit, add_uncovered};
use crate::encoding::{BYTE_ORDER_MARK, Encoding};
use crate::presets::EMAIL;
use crate::suspects::Suspicion;
use crate::{Redaction, baseline, document, fields, json};

/// How many levels of nested encodings are decoded, such as JSON within a JSON string.
const DEPTH_MAX: u32 = 6;

impl Redaction {
    /// Returns the replacements for the decoded text of a string or a line.
    pub(crate) fn edits_of_text(&self, text: &[u8], suspicion: Suspicion, depth: u32) -> Vec<Edit> {
        let mut edits = Vec::new();
        self.find_in_lines(text, suspicion, depth, &mut None, &mut edits);
        let may_have_token = suspicion.token || suspicion.has_escapes;
        if may_have_token && self.has_token() && memchr(b'\n', text).is_some() {
            baseline::add_tokens_below_names(text, self.token_rule(), &mut edits);
        }
        edits
    }

    /// Adds the replacements for some lines. On entry, `block` is the multi-line secret that continues from the
    /// previous line. On return, `block` is the one that continues in the next line.
    pub(crate) fn find_in_lines(
        &self,
        text: &[u8],
        suspicion: Suspicion,
        depth: u32,
        block: &mut Option<Block>,
        edits: &mut Vec<Edit>,
    ) {
        let suspicion = self.rescanned(text, suspicion);
        let mut start = 0;
        for end in memchr_iter(b'\n', text).chain([text.len()]) {
            if start == text.len() {
                break;
            }
            let found = self.edits_with_colours(&text[start..end], suspicion, depth, block);
            edits.extend(found.into_iter().map(|edit| edit.moved(start)));
            start = end + 1;
        }
    }

    /// Repeats the quick scan for decoded text, in which it may find words that the encoding had hidden.
    fn rescanned(&self, text: &[u8], suspicion: Suspicion) -> Suspicion {
        if !suspicion.has_escapes {
            return suspicion;
        }
        suspicion.with_decoded(self.suspects(text).of(&(0..text.len())))
    }

    /// Returns the replacements for a line that may have colour codes.
    fn edits_with_colours(
        &self,
        line: &[u8],
        suspicion: Suspicion,
        depth: u32,
        block: &mut Option<Block>,
    ) -> Vec<Edit> {
        let visible = suspicion.has_escapes.then(|| Visible::of(line));
        let Some(visible) = visible.flatten() else {
            return self.edits_with_block(line, suspicion, depth, block);
        };

        let visible_suspicion = self.rescanned(&visible.text, suspicion);
        let mut edits = self
            .edits_with_block(&visible.text, visible_suspicion, depth, block)
            .into_iter()
            .filter_map(|edit| visible.in_line(edit))
            .collect();

        // A code may be all that separates a secret from the next word, and custom patterns may expect codes.
        let suspicion = Suspicion {
            has_escapes: false,
            ..suspicion
        };
        let mut further = Vec::new();
        self.find_in_line(line, suspicion, depth, &mut further);
        let further = further
            .into_iter()
            .map(|edit| visible.without_outer_codes(edit));
        add_uncovered(&mut edits, further.collect());
        edits
    }

    /// Returns the replacements for a line that may continue the multi-line secret `block`.
    fn edits_with_block(
        &self,
        line: &[u8],
        suspicion: Suspicion,
        depth: u32,
        block: &mut Option<Block>,
    ) -> Vec<Edit> {
        let mut edits = Vec::new();
        let mut block_length = 0;
        if let Some(open_block) = block {
            let block_end = open_block.next(line, &mut edits);
            self.mark_as_token(&mut edits);
            if block_end.is_some() {
                *block = None;
            }
            block_length = block_end.unwrap_or(line.len());
        }

        let mark_length = line.len() - line.trim_prefix(BYTE_ORDER_MARK).len();
        let rest_start = block_length.max(mark_length);
        if rest_start < line.len() {
            let mut found = Vec::new();
            *block = self.find_in_line(&line[rest_start..], suspicion, depth, &mut found);
            edits.extend(found.into_iter().map(|edit| edit.moved(rest_start)));
        }

        // A block keeps the names of its members, which may be secrets themselves, such as mail addresses.
        if block_length > 0 {
            add_uncovered(&mut edits, self.edits_by_patterns(line, suspicion));
            self.add_baseline(line, suspicion, &mut edits);
        }
        edits
    }

    /// Adds the replacements for one line. Returns the multi-line secret that continues in the next line, if
    /// any.
    pub(crate) fn find_in_line(
        &self,
        line: &[u8],
        suspicion: Suspicion,
        depth: u32,
        edits: &mut Vec<Edit>,
    ) -> Option<Block> {
        let suspicion = suspicion.of_part(line);
        if suspicion.is_none() && !self.has_custom_rules() {
            return None;
        }
        if depth < DEPTH_MAX && json::is_json(line) {
            document::find(line, None, self, suspicion, depth, edits);
            return None;
        }

        edits.append(&mut self.edits_by_patterns(line, suspicion));
        let mut block = None;
        if self.has_token() && suspicion.token {
            let mut found = Vec::new();
            let value_at = fields::find(line, &mut found);
            block = Block::begun_by(line, value_at, &mut found);
            self.mark_as_token(&mut found);
            edits.append(&mut found);
        }
        self.add_baseline(line, suspicion, edits);

        if depth < DEPTH_MAX && !suspicion.is_none() {
            for encoding in Encoding::within(line) {
                let decoded = encoding.decode(line);
                let found = self
                    .edits_of_text(&decoded.text, suspicion, depth + 1)
                    .into_iter()
                    .map(|edit| decoded.encoded(edit));
                add_uncovered(edits, found.collect());
            }
        }
        block
    }

    /// Adds the tokens and mail addresses of the baseline that `edits` lack. The other rules come first, because they
    /// know better where a value ends and which kind of secret it is.
    fn add_baseline(&self, line: &[u8], suspicion: Suspicion, edits: &mut Vec<Edit>) {
        for (rule_index, rule) in self.rules.iter().enumerate() {
            if !rule.is_preset || !rule.may_match(suspicion) {
                continue;
            }
            if rule.is_token() {
                baseline::add_tokens(line, rule_index, edits);
            } else if rule.name == EMAIL {
                let emails = baseline::emails(line).into_iter();
                add_uncovered(
                    edits,
                    emails.map(|part| rule.edit(rule_index, part)).collect(),
                );
            }
        }
    }

    /// Returns the replacements for the secrets that are recognised by their format.
    fn edits_by_patterns(&self, line: &[u8], suspicion: Suspicion) -> Vec<Edit> {
        let mut edits = Vec::new();
        for (rule_index, rule) in self.rules.iter().enumerate() {
            if rule.may_match(suspicion) {
                rule.find(rule_index, line, &mut edits);
            }
        }
        json::quote_numbers(line, &mut edits);
        edits
    }
}
