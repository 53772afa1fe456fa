//! Replaces secrets in log lines before they are uploaded.
//!
//! Begin with [`Redaction`], which holds the rules. They search the text that the application wrote (`search`), in
//! any of these forms: a plain line, a JSON document (`document`, `json`), text with colour codes (`colours`) or with
//! escapes (`encoding`), or several lines of the log file into which the container runtime has split it (`split`).
//! A quick scan (`suspects`) skips the lines that cannot have a secret. Secrets are recognised by their format
//! (`presets`, `cards`, `ipv6`) or by the name of their field (`names`, `fields`), and may span several lines
//! (`blocks`). No exception of these rules applies to the `baseline`. Only the secrets are replaced (`edit`); all
//! other bytes stay as they are, so JSON stays valid.
//!
//! Rules search whole lines. A line that is longer than a piece is cut at an offset that splits no match. Equal
//! content gives equal results. No digest of the secrets is kept, because an attacker could guess them from it.
//! After a change of the rules, `compare` therefore decides whether a file matches the saved content.

mod baseline;
mod blocks;
mod cards;
mod colours;
mod compare;
mod document;
mod edit;
mod encoding;
mod fields;
mod ipv6;
mod json;
mod names;
mod presets;
mod search;
mod split;
mod suspects;

use std::borrow::Cow;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::digest::{SHA256, digest};
use memchr::{memchr, memchr_iter, memrchr};
use regex::bytes::Regex;

use blocks::Block;
use edit::{Edit, merged};
use encoding::Encoding;
use presets::{ADDRESS, CARD, EMAIL, PRESETS, Parts, TOKEN};
use suspects::{Suspects, Suspicion};

pub use blocks::BLOCK_BYTES_MAX as CONTEXT_BYTES;
pub use compare::Comparison;

/// Longest match that is never split when a long line is cut into pieces.
const MATCH_BYTES_MAX: usize = 64 * 1024;
/// Version of the redaction logic. Raise it whenever the same configuration gives a different result. The
/// version is part of the fingerprint of an object, which determines whether its digests can be compared with those
/// of a file.
const VERSION: u32 = 5;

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

/// Facts about earlier lines of a log file that the next ones need, such as a value that is still open.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// For each source, the multi-line secret that continues in its next line.
    blocks: [Option<Block>; split::Source::COUNT],
    /// The byte order if the file is in UTF-16, otherwise `None`.
    encoding: Option<Encoding>,
}

/// A rule was rejected. The text describes the expected value to the user.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRule(String);

// === impl Redaction ===

impl Redaction {
    /// Adds the preset called `name`, or a custom `pattern` whose matches are replaced by `[name]`.
    ///
    /// # Errors
    /// The preset is unknown, or the pattern is invalid or matches empty text. The error describes the expected value.
    pub fn add(&mut self, name: &str, pattern: Option<&str>) -> Result<(), InvalidRule> {
        let preset = PRESETS.iter().find(|(preset, ..)| *preset == name);
        let (text, parts) = match (pattern, preset) {
            (Some(pattern), _) => (pattern, presets::whole as Parts),
            (None, Some((_, pattern, parts))) => (*pattern, *parts),
            (None, None) => {
                let names = PRESETS.map(|(name, ..)| name).join(", ");
                return Err(InvalidRule(format!(
                    "one of {names}, or a rule of your own: {{name: NAME, pattern: REGEX}}"
                )));
            }
        };
        let regex = Regex::new(text)
            .map_err(|error| InvalidRule(format!("a regular expression: {error}")))?;
        if regex.is_match(b"") {
            return Err(InvalidRule(
                "a pattern that does not match empty text".to_owned(),
            ));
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
        if self.is_none() {
            return None;
        }
        let rule = |rule: &Rule| format!("{}\0{}\0", rule.name, rule.pattern);
        let rules: String = self.rules.iter().map(rule).collect();
        let text = format!("{VERSION}\0{rules}");

        let hash = digest(&SHA256, text.as_bytes());
        let first_bytes = hash.as_ref().first_chunk()?;
        Some(format!("{:016x}", u64::from_be_bytes(*first_bytes)))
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
            let is_safe = |end: &&usize| split_secret_start(**end).is_none();
            let earlier_end = ends.iter().rev().filter(|end| **end <= cut).find(is_safe);
            let later_end = ends.iter().filter(|end| **end > cut).find(is_safe);
            return *earlier_end.or(later_end).or(ends.last()).unwrap_or(&cut);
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
                    return edits
                        .iter()
                        .filter(|edit| edit.found_at == 0)
                        .map(|edit| edit.end)
                        .max()
                        .unwrap_or(cut);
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
            if block.is_none() && suspicion.is_none() && !self.has_custom_rules() {
                continue;
            }

            let mut found = line.edits(text, |application_text, edits| {
                self.find_in_lines(application_text, suspicion, 0, block, edits);
            });
            for part in line.wrapped() {
                self.find_around(text, part, suspicion, &mut found);
            }
            edits.append(&mut found);
        }
        edits
    }

    /// Adds the replacements outside the application's own text, for example in the labels of a container.
    /// `edits` has those of the same line.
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
            for (rule_index, rule) in self.custom_rules() {
                rule.find(rule_index, line, &mut found);
            }
        } else if json::is_json(line) {
            let text_start = part.text.start - part.line.start;
            document::find(line, Some(text_start), self, suspicion, 0, &mut found);
            // A match in the decoded text is more exact than the same match with its escapes.
            found.retain(|edit| {
                let range = found_at + edit.start..found_at + edit.end;
                let is_same = |known: &Edit| known.rule == edit.rule && known.overlaps(&range);
                range == part.text || !edits.iter().any(is_same)
            });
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
        suspects.add_escapes(text);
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

    /// Adds the matches of the presets in a JSON number.
    fn presets(&self, number: &[u8], suspicion: Suspicion, edits: &mut Vec<Edit>) {
        for (rule_index, rule) in self.rules.iter().enumerate() {
            if rule.is_preset && rule.may_match(suspicion) {
                rule.find(rule_index, number, edits);
            }
        }
    }

    /// The custom rules, each with its index among all rules.
    fn custom_rules(&self) -> impl Iterator<Item = (usize, &Rule)> {
        self.rules
            .iter()
            .enumerate()
            .filter(|(_, rule)| !rule.is_preset)
    }

    fn has_custom_rules(&self) -> bool {
        self.custom_rules().next().is_some()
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
        // The pattern of `address` is that of IPv6, which is slow to search.
        if !self.is_preset || self.name != ADDRESS || memchr(b':', text).is_some() {
            self.find_by_pattern(text, &mut parts);
        }
        if self.is_preset {
            baseline::find(&self.name, text, &mut parts);
            self.find_beside_underscores(text, &mut parts);
        }
        edits.extend(parts.into_iter().map(|part| self.edit(rule_index, part)));
    }

    fn find_by_pattern(&self, text: &[u8], parts: &mut Vec<Range<usize>>) {
        for found in self.pattern.find_iter(text) {
            (self.parts)(text, found.range(), parts);
        }
    }

    /// Adds the cards and IPv4 addresses in names such as `limit_10.0.0.1`. Patterns take `_` for a letter, so they
    /// search a copy that has another sign in its place.
    fn find_beside_underscores(&self, text: &[u8], parts: &mut Vec<Range<usize>>) {
        if !matches!(self.name.as_str(), ADDRESS | CARD) || memchr(b'_', text).is_none() {
            return;
        }
        let separate = |byte: &u8| if *byte == b'_' { b'/' } else { *byte };
        let separated: Vec<u8> = text.iter().map(separate).collect();
        baseline::find(&self.name, &separated, parts);
        if self.name == CARD {
            self.find_by_pattern(&separated, parts);
        }
    }

    /// The replacement of a range by the name of this rule.
    fn edit(&self, rule_index: usize, range: Range<usize>) -> Edit {
        let text = [b"[", self.name.as_bytes(), b"]"].concat();
        Edit::new(range.start, range, text, rule_index)
    }
}

#[cfg(test)]
mod tests;
